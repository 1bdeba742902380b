import { count, flag, name, oneOf, secret, size, text, UNBOUNDED } from '../kinds.ts';
import { path } from '../paths.ts';
import { natsServers, natsServersProblem } from '../nats-servers.ts';
import { key, optional, section, together } from './builders.ts';

/** The configuration keys `nats.*`. */
export function natsSection() {
  return section('Where tasks are stored if `data.log` is `jetstream`.', {
    servers: key(
      natsServers,
      'localhost:4222',
      'NATS servers: `host:port`, or a `nats://` or `tls://` URL, which may have percent-encoded credentials. `tls://` requires TLS. One reachable server is enough.',
    ),
    credentialsFile: optional(
      path,
      'File with user credentials, as `nsc` writes it. Like the other files with credentials, it is reloaded when it changes, and used as soon as NATS accepts it.',
    ),
    nkeyFile: optional(path, 'File with the NKey seed of a user.'),
    token: optional(secret, 'Token, if the servers need one.'),
    tokenFile: optional(path, 'File with `nats.token`.'),
    user: optional(text, 'User, if the servers need one.'),
    password: optional(secret, 'Password of the user.'),
    userFile: optional(path, 'File with the name of the user.'),
    passwordFile: optional(path, 'File with the password of the user.'),
    tls: key(
      flag,
      'false',
      'Whether to require TLS. Implied by `tlsFirst`, `caFile`, `certFile` and `keyFile`.',
    ),
    tlsFirst: key(
      flag,
      'false',
      'Whether the servers expect the TLS handshake before they send INFO (`handshake_first` in their configuration).',
    ),
    caFile: optional(path, 'CA certificates that verify the servers, PEM.'),
    certFile: optional(path, 'Client certificate of the broker, PEM.'),
    keyFile: optional(path, 'Private key of that certificate, PEM.'),
    streamPrefix: key(
      name,
      'agenthub',
      'Prefix of all streams and subjects. Brokers with the same prefix form a cluster; another prefix is another cluster.',
    ),
    replicas: optional(
      count(1, 5),
      'Replicas of each stream: 3 tolerate the loss of one server. Can be raised later, not lowered. Default: as many as the existing streams have; for new streams, 3 if NATS is clustered, otherwise 1.',
    ),
    storage: key(
      oneOf('file', 'memory'),
      'file',
      "Where the servers store the streams. Can't be changed once they exist.",
    ),
    maxBytesPerShard: key(
      size(0, UNBOUNDED),
      '0',
      'Largest size of one shard, with its offloaded tasks, and of all large payloads together. 0: the limit of the NATS account. Tasks are refused before it is reached, so that accepted tasks can still finish. A lowered limit applies to a stream once the stream has shrunk to half of the new limit.',
    ),
    sync: optional(
      oneOf('interval', 'always'),
      "The `sync_interval` of the servers, which they don't report. A broker needs it, unless `storage` is `memory`. With `always`, acknowledgements promise to survive a power failure, so set it only if it is true. With `interval`, a power failure loses acknowledged tasks.",
    ),
    acceptLoss: optional(
      text,
      'Accepts the loss of data with this id, which the error about the loss names. Remove it once a broker has started with it.',
    ),
  }).superRefine((nats, check) => {
    const problem = natsServersProblem(nats.servers);
    if (problem !== undefined)
      check.addIssue({ code: 'custom', path: ['servers'], message: `is not accepted; ${problem}` });
    together(check, nats, 'user', 'password');
    together(check, nats, 'userFile', 'passwordFile');
    together(check, nats, 'certFile', 'keyFile');
  });
}
