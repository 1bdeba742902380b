import { z } from 'zod';
import {
  advice,
  count,
  countOrCores,
  duration,
  flag,
  httpAddress,
  logLevel,
  name,
  oneOf,
  poolName,
  port,
  secret,
  share,
  size,
  sizeOrShare,
  text,
  texts,
  token,
  tokens,
  UNBOUNDED,
} from './kinds.ts';
import { natsServers, natsServersProblem } from './nats-servers.ts';
import { requiredClaims } from './required-claims.ts';
import { throttles } from './throttle.ts';
import { formatDuration, formatSize } from './units.ts';
import type { AnyKind, Kind } from './kinds.ts';

declare module 'zod' {
  interface GlobalMeta {
    /** How the values of a configuration key are read and printed. */
    kind?: AnyKind;
  }
}

const KIB = 2 ** 10;
const MIB = 2 ** 20;
const GIB = 2 ** 30;
const SECOND = 1000;
const HOUR = 3600 * SECOND;
const DAY = 24 * HOUR;
const YEAR = 365 * DAY;

/** Room for everything in a message besides its largest task. */
const ENVELOPE = 64 * KIB;

/** With more processes than this, use several machines. */
const MAX_WORKERS = 64;

/** The configuration of a broker and its clients, validated, in base units. */
export type Config = z.output<ReturnType<typeof configSchema>>;

/**
 * The schema of the configuration. Durations are in milliseconds, sizes in bytes.
 *
 * @param memoryBytes memory that this process may use; the default limits are a share of it
 * @param cores cores that it may use, for `workers: auto`
 */
export function configSchema(memoryBytes: number, cores = 1) {
  return z
    .strictObject({
      service: section('How this broker is named.', {
        name: optional(text, 'Name of this broker in logs, metrics and `/capacity`. Default: the host name.'),
        version: optional(text, 'Version that health checks report. Default: that of the package.'),
        environment: key(
          text,
          'development',
          'Environment named in logs, such as `development` or `production`.',
        ),
      }),
      grpc: section('The gRPC services.', {
        host: key(
          text,
          '127.0.0.1',
          'Address to listen on. Other than loopback needs tokens, or `insecure`.',
        ),
        port: key(port, '50051', 'Port to listen on.'),
        maxMessageBytes: key(
          size(64 * KIB, 64 * MIB),
          '8MiB',
          'Largest message accepted, which may be a batch.',
        ),
        keepaliveMs: key(duration(SECOND, DAY), '30s', 'Silence after which a connection is pinged.'),
        keepaliveTimeoutMs: key(
          duration(100, HOUR),
          '10s',
          'Time to answer a ping before the connection counts as lost.',
        ),
        maxConnectionAgeMs: key(
          duration(SECOND, YEAR),
          '30m',
          'Age at which a connection takes no new calls, so that clients spread over brokers (± 10 % at random).',
        ),
        maxConnectionAgeGraceMs: key(
          duration(0, YEAR),
          '0',
          'Time that running calls have after that. 0: no limit.',
        ),
        maxConcurrentStreams: key(count(1, 1_000_000), '1000', 'Concurrent calls on one connection.'),
        maxConnections: key(
          count(1, 1_000_000),
          '10000',
          'Open connections, at most half as many as the process may have open files. At nine tenths of it, the oldest ones without calls are closed.',
        ),
        idleTimeoutMs: key(
          duration(SECOND, YEAR),
          '10m',
          'Time after which a connection without calls is closed.',
        ),
        requestTimeoutMs: key(
          duration(50, DAY),
          '30s',
          'Time for a request, or the first message of a stream, to arrive completely, and for a client to read an answer.',
        ),
        maxConnectionBytes: key(
          size(MIB, UNBOUNDED),
          '64MiB',
          'Memory for incomplete requests and unread answers of one connection, which is closed beyond it.',
        ),
        maxBufferBytes: key(
          sizeOrShare(16 * MIB, memoryBytes),
          '20%',
          'The same for all connections together, including their own overhead. Beyond it the largest connection is closed.',
        ),
        maxResetsPerSecond: key(
          count(1, 1_000_000),
          '200',
          'Calls a second on one connection that are reset (cancelled, for example) or refused as unauthenticated. Bursts of ten seconds are allowed.',
        ),
        maxPingsPerSecond: key(
          count(1, 1_000_000),
          '1000',
          'Pings and settings a second from one connection, without pings that follow a message to it. Bursts of ten seconds are allowed.',
        ),
        penaltyMs: key(
          duration(0, 60 * SECOND),
          '1s',
          'Time between new connections from an address, for a minute after one of them was closed for abuse. 0: none.',
        ),
        handshakeTimeoutMs: key(
          duration(50, HOUR),
          '10s',
          'Time for a new connection to complete its TLS handshake and start HTTP/2.',
        ),
      }),
      http: section('Health, metrics, capacity and drain over HTTP.', {
        host: key(
          text,
          '127.0.0.1',
          'Address to listen on. Other than loopback needs tokens, or `insecure`.',
        ),
        port: key(port, '8080', 'Port to listen on.'),
        privateHost: key(
          text,
          '127.0.0.1',
          'Address of `privatePort`. Other than loopback needs tokens, or `insecure`.',
        ),
        privatePort: optional(
          port,
          'Port for everything except health, which is then all that `port` answers. Default: `port` answers everything.',
        ),
        maxConnections: key(count(1, 100_000), '1000', 'Open connections.'),
        maxBodyBytes: key(size(0, MIB), '64KiB', 'Largest request body.'),
        requestTimeoutMs: key(duration(100, HOUR), '10s', 'Time for a request to arrive completely.'),
        idleTimeoutMs: key(duration(100, HOUR), '5s', 'Time that a connection stays open between requests.'),
      }),
      tls: section('Encryption of both ports. Without a certificate they speak plain text.', {
        certFile: optional(text, 'Certificate chain, PEM.'),
        keyFile: optional(text, 'Private key of the certificate, PEM.'),
        clientCaFile: optional(text, 'Authorities that sign the certificates of gRPC clients, PEM.'),
        clientCertificates: key(
          oneOf('require', 'request'),
          'require',
          'With `clientCaFile`: whether gRPC clients must present a certificate, or may. On the HTTP port they always may.',
        ),
        reloadMs: key(
          duration(50, DAY),
          '10s',
          'How often to check the files for changes. New connections get the new certificate; existing ones stay.',
        ),
      }).superRefine((tls, check) => {
        together(check, tls, 'certFile', 'keyFile');
        if (tls.clientCaFile !== undefined) together(check, tls, 'clientCaFile', 'certFile');
      }),
      auth: section(
        'Who may connect, and what they may do. By default only clients on this machine may connect.',
        {
          tokens: key(tokens, '', 'Bearer tokens of agents.'),
          tokensFile: optional(
            text,
            'File with more of them, one a line: the token or its `sha256:` hash, then optionally a name and groups. Reloaded when it changes.',
          ),
          adminTokens: key(
            tokens,
            '',
            'Bearer tokens of administrators. Without any, clients that connect from 127.0.0.1 or ::1 are administrators.',
          ),
          adminTokensFile: optional(text, 'File with more of them, in the format of `auth.tokensFile`.'),
          certificates: key(
            oneOf('none', 'cn', 'dns', 'uri'),
            'none',
            'Which part of a client certificate (`tls.clientCaFile`) names the principal: the common name, or the first alternative name of that kind.',
          ),
          policyFile: optional(
            text,
            'File with rules for who may do what. Without one, agents may do everything except administer. Reloaded when it changes.',
          ),
          namespacesFile: optional(
            text,
            'File with namespaces: their members, limits and weights. Reloaded when it changes.',
          ),
        },
      ),
      jwt: section(
        'Agents that authenticate with a JWT as their bearer token. Claims may be nested: `realm_access.roles`.',
        {
          issuer: optional(text, 'Issuer (`iss`) of the tokens. Without it JWTs are not accepted.'),
          audience: key(texts, 'agenthub', 'Accepted audiences (`aud`).'),
          jwks: optional(text, 'Keys of the issuer: a URL, or a file, which is reloaded when it changes.'),
          caFile: optional(text, 'Authorities that sign the certificate of that URL, PEM.'),
          clockSkewMs: key(
            duration(0, HOUR),
            '30s',
            'Tolerated difference between the clocks of issuer and broker.',
          ),
          requiredClaims: key(
            requiredClaims,
            '',
            'Claims that a token must have, each with one of its accepted values. With a public issuer, set this or `auth.policyFile`.',
          ),
          nameClaim: key(text, 'sub', 'Claim with the name of the agent.'),
          groupsClaim: key(text, 'groups', 'Claim with its groups: a string, or a list of strings.'),
          namespaceClaim: optional(
            text,
            'Claim with its namespace. Without it `auth.namespacesFile` decides.',
          ),
        },
      ).superRefine((jwt, check) => {
        together(check, jwt, 'issuer', 'jwks');
      }),
      serviceAccounts: section(
        'Agents in Kubernetes that authenticate with the token of their service account.',
        {
          issuer: optional(
            text,
            'Issuer of the tokens, as in `kubectl get --raw /.well-known/openid-configuration`. Without it they are not accepted.',
          ),
          audience: key(texts, 'agenthub', 'Accepted audiences, one of which pods must request.'),
          namespaced: key(
            flag,
            'false',
            'Whether the Kubernetes namespace of an agent is also its namespace here. `default` is the default one.',
          ),
          jwks: optional(
            text,
            'Keys of the issuer: a URL or a file. Default: the API server of the cluster that the broker runs in.',
          ),
          caFile: optional(text, 'Authorities that sign the certificate of that URL, PEM.'),
          clockSkewMs: key(
            duration(0, HOUR),
            '30s',
            'Tolerated difference between the clocks of API server and broker.',
          ),
        },
      ),
      insecure: key(flag, 'false', 'Whether to accept agents without any credentials, from anywhere.'),
      log: section('What the broker logs to standard error.', {
        level: key(logLevel, 'info', 'Least important level to log.'),
        format: key(oneOf('auto', 'json', 'pretty'), 'auto', '`auto`: pretty on a terminal, otherwise JSON.'),
      }),
      data: section('Where tasks are stored.', {
        log: key(
          oneOf('file', 'memory', 'jetstream'),
          'file',
          '`file`: in `dir`. `jetstream`: in NATS, see `nats`. `memory`: nowhere; tasks are lost when the process ends.',
        ),
        dir: key(text, './agenthub-data', 'Folder of the log.'),
        sync: key(
          oneOf('always', 'interval', 'none'),
          'always',
          'When to flush the log to the device: before every acknowledgement, at an interval, or never.',
        ),
        syncIntervalMs: key(
          duration(1, 60 * SECOND),
          '100ms',
          'Time between flushes if `sync` is `interval`.',
        ),
        segmentBytes: key(size(MIB, GIB), '64MiB', 'Size of one file of the log.'),
        maxBytes: key(size(0, UNBOUNDED), '0', 'Largest size of the log. 0: two thirds of the disk.'),
      }),
      nats: section('Where tasks are stored if `data.log` is `jetstream`.', {
        servers: key(
          natsServers,
          'localhost:4222',
          'NATS servers: `host:port`, or a `nats://` or `tls://` URL, which may have percent-encoded credentials. `tls://` requires TLS. One reachable server is enough.',
        ),
        credentialsFile: optional(
          text,
          'File with user credentials, as `nsc` writes it. Like the other files with credentials, it is reloaded when it changes, and used as soon as NATS accepts it.',
        ),
        nkeyFile: optional(text, 'File with the seed of the nkey of a user.'),
        token: optional(secret, 'Token, if the servers need one.'),
        tokenFile: optional(text, 'File with that token.'),
        user: optional(text, 'User, if the servers need one.'),
        password: optional(secret, 'Password of the user.'),
        userFile: optional(text, 'File with the name of the user.'),
        passwordFile: optional(text, 'File with the password of the user.'),
        tls: key(flag, 'false', 'Whether to require TLS. Implied by the next four.'),
        tlsFirst: key(
          flag,
          'false',
          'Whether the servers expect TLS before they say anything (`handshake_first` in their configuration).',
        ),
        caFile: optional(text, 'Authorities that sign the certificates of the servers, PEM.'),
        certFile: optional(text, 'Certificate of the broker, PEM.'),
        keyFile: optional(text, 'Private key of that certificate, PEM.'),
        streamPrefix: key(
          name,
          'agenthub',
          'Prefix of all streams and subjects. Brokers with the same prefix form a cluster; another prefix is another cluster.',
        ),
        replicas: key(
          count(1, 5),
          '1',
          'Copies of each record: with 3, the loss of a server is survived. Can be raised later, not lowered.',
        ),
        storage: key(
          oneOf('file', 'memory'),
          'file',
          "Where the servers store the streams. Can't be changed once they exist.",
        ),
        maxBytesPerShard: key(
          size(0, UNBOUNDED),
          '0',
          'Largest size of one stream. 0: the limit of the NATS account. Tasks are refused before it is reached, so that there is room to finish others. A lower one holds for a stream once it has shrunk to half of that.',
        ),
        sync: key(
          oneOf('interval', 'always'),
          'interval',
          "The `sync_interval` of the servers, which they don't report. With `always`, acknowledgements promise to survive a power failure, so set it only if it is true.",
        ),
      }).superRefine((nats, check) => {
        const problem = natsServersProblem(nats.servers);
        if (problem !== undefined)
          check.addIssue({ code: 'custom', path: ['servers'], message: `is not accepted; ${problem}` });
        together(check, nats, 'user', 'password');
        together(check, nats, 'userFile', 'passwordFile');
        together(check, nats, 'certFile', 'keyFile');
      }),
      cluster: section('How brokers work together, if `data.log` is `jetstream`.', {
        address: optional(
          text,
          '`host:port` at which clients reach this particular broker. Without it, sessions are never directed to it.',
        ),
        sessions: key(
          oneOf('owner', 'capacity', 'round-robin', 'stay'),
          'owner',
          'Where to direct SDK sessions, if brokers have addresses: `owner`: to the broker that owns most of their mailboxes. `capacity`: to the least loaded one. `round-robin`: evenly to all. `stay`: nowhere.',
        ),
        pool: key(poolName, 'default', 'Pool of this broker. Placement rules assign mailboxes to pools.'),
        poolShards: key(
          count(1, 1024),
          '16',
          'Shards of that pool, if this is its first broker. For the default pool it is `shards`.',
        ),
        pulseMs: key(duration(50, 60 * SECOND), '500ms', 'Interval of signs of life to the other brokers.'),
        deadAfterMs: key(
          duration(150, 10 * 60 * SECOND),
          '1750ms',
          'Silence after which a broker counts as dead, and others take over its shards. At least three pulses.',
        ),
      }).superRefine((cluster, check) => {
        if (cluster.deadAfterMs >= 3 * cluster.pulseMs) return;
        check.addIssue({
          code: 'custom',
          path: ['deadAfterMs'],
          message: 'must be at least 3 × cluster.pulseMs',
        });
      }),
      workers: key(
        countOrCores(MAX_WORKERS, cores),
        '1',
        'Number of broker processes behind these ports, to use more cores; `auto`: one for each. They form a cluster, so `data.log` must be `jetstream`. If `cluster.address` is set, worker n also listens on `grpc.port` + n.',
      ),
      shards: key(
        count(1, 1024),
        '16',
        "Shards that mailboxes are spread over, and so the most brokers that can share the work. Can't be changed once the log exists.",
      ),
      limits: section('Beyond a limit, clients get RESOURCE_EXHAUSTED with its name and when to try again.', {
        taskBytes: key(
          size(KIB, 6 * MIB),
          '4MiB',
          'Largest task, result or progress report. At most a quarter of `data.maxBytes` or `nats.maxBytesPerShard`.',
        ),
        batchTasks: key(count(1, 100_000), '10000', 'Tasks in one batch.'),
        sessions: key(count(1, 1_000_000), '20000', 'Client sessions.'),
        agentsPerSession: key(count(1, 1_000_000), '10000', 'Agents in one session.'),
        sessionsPerPrincipal: key(
          count(0, 1_000_000),
          '0',
          'Sessions and event bus streams of one principal at this broker. 0: no limit. This and the next two do not apply to administrators.',
        ),
        agentsPerPrincipal: key(
          count(0, 100_000_000),
          '0',
          'Agents of one principal at this broker. 0: no limit.',
        ),
        queuedBytesPerPrincipal: key(
          size(0, UNBOUNDED),
          '0',
          'Bytes of unacknowledged tasks of one principal. 0: no limit.',
        ),
        attachmentsPerSession: key(
          count(1, 1_000_000),
          '20000',
          'Mailboxes that one session works on or listens to.',
        ),
        window: key(count(1, 65_536), '4096', 'Unfinished tasks that a worker may hold in one mailbox.'),
        mailboxes: key(
          count(1, 100_000_000),
          '1000000',
          'Mailboxes that are not empty, or have workers or listeners.',
        ),
        mailboxDepth: key(count(1, 100_000_000), '1000000', 'Tasks queued in one mailbox.'),
        mailboxBytes: key(size(MIB, UNBOUNDED), '1GiB', 'Bytes queued in one mailbox.'),
        memoryHighWaterBytes: key(
          sizeOrShare(64 * MIB, memoryBytes),
          '70%',
          'Memory above which publishes are refused; in a cluster it includes room for the shards of a broker that dies. A percentage is of the container, or the machine.',
        ),
      }),
      session: section('How client sessions are kept alive.', {
        heartbeatMs: key(duration(50, HOUR), '3s', 'Interval of heartbeats, which renew all leases.'),
        timeoutMs: key(duration(100, DAY), '10s', 'Silence after which a session counts as disconnected.'),
        graceMs: key(
          duration(0, DAY),
          '10s',
          'Time for a disconnected session to resume before its tasks go to others.',
        ),
      }).superRefine((session, check) => {
        ordered(check, 'session', session, 'heartbeatMs', 'timeoutMs');
      }),
      delivery: section('How tasks reach workers.', {
        maxAttempts: key(count(1, 255), '5', 'Attempts after which a task becomes a dead letter.'),
        backoffInitialMs: key(
          duration(0, DAY),
          '1s',
          'Pause before the second attempt, less up to a half of it at random. It doubles each time.',
        ),
        backoffMaxMs: key(duration(0, DAY), '1m', 'Longest pause between two attempts.'),
        maxRunMs: key(
          duration(0, YEAR),
          '0',
          'Time limit for an attempt, unless the task has its own (`max_run_ms`). Then the worker is told to stop, and the task is retried. 0: no limit.',
        ),
        balance: key(
          oneOf('round-robin', 'capacity'),
          'round-robin',
          'Which competing worker gets the next task: each in turn, or the one with the most free capacity.',
        ),
        throttles: key(
          throttles,
          '',
          'Limits for mailboxes in the whole cluster: tasks that run at a time (`type:gpt-*=5`), or start in a period (`type:crawl=60/1m`). All that match a mailbox apply.',
        ),
        throttlesFile: optional(text, 'File with more of them, one a line. Reloaded when it changes.'),
      }).superRefine((delivery, check) => {
        ordered(check, 'delivery', delivery, 'backoffInitialMs', 'backoffMaxMs');
      }),
      retention: section('How long to keep what nobody takes.', {
        taskMs: key(
          duration(SECOND, YEAR),
          '7d',
          'A task that no worker takes. Then it becomes a dead letter.',
        ),
        resultMs: key(
          duration(SECOND, YEAR),
          '24h',
          'A result that its requester does not take, or that is kept for who asks again.',
        ),
        deadLetterMs: key(duration(SECOND, YEAR), '14d', 'A dead letter.'),
        deadPerMailbox: key(
          count(0, 100_000_000),
          '10000',
          'Dead letters of one mailbox. The oldest are deleted first.',
        ),
        resultsPerMailbox: key(
          count(1, 100_000_000),
          '100000',
          'Waiting results of one agent, and kept results of one mailbox. The oldest are deleted first.',
        ),
      }),
      stop: section('How the broker stops.', {
        deadlineMs: key(
          duration(0, HOUR),
          '20s',
          'Time for workers to finish their tasks before the broker exits. They keep the others, and continue when it is back.',
        ),
      }),
      metrics: section('What `/metrics` shows.', {
        taskTypes: key(
          count(1, 10_000),
          '200',
          'Task types with metrics of their own. Further ones count as `other`.',
        ),
        namespaces: key(
          count(1, 1000),
          '100',
          'Namespaces with metrics of their own. Further ones count as `other`.',
        ),
        public: key(flag, 'false', 'Whether `/metrics` and `/capacity` answer without a token.'),
      }),
      tracing: section('Traces of tasks, for OpenTelemetry.', {
        endpoint: optional(
          httpAddress,
          'OTLP collector over HTTP: `host:port` or a URL; the default path is `/v1/traces`. Port 4317, which is for gRPC, is taken as 4318. Without it nothing is traced, unless `OTEL_TRACES_EXPORTER` is `otlp`.',
        ),
        ratio: optional(
          share,
          'Share of traces to keep, of those that begin at this broker. For others the decision of the client counts. Default: as `OTEL_TRACES_SAMPLER` says, or else 1.',
        ),
      }),
      client: section('How the command line and the SDK reach a broker.', {
        host: key(
          text,
          'localhost',
          'Address of the broker: `host`, `host:port`, `grpc://host:port` or a gRPC target. Separate several by commas.',
        ),
        port: key(port, '50051', 'Port of its gRPC services, if the address has none.'),
        token: optional(token, 'Bearer token sent with every call.'),
        tokenFile: optional(text, 'File with that token, read again for each connection.'),
        namespace: optional(text, 'Namespace to work in, for administrators of the default namespace.'),
        tls: key(flag, 'false', 'Whether to use TLS. Implied by the next four.'),
        caFile: optional(text, 'Authorities that sign the certificate of the broker, PEM.'),
        certFile: optional(text, 'Certificate of the client, PEM, if the broker wants one.'),
        keyFile: optional(text, 'Private key of that certificate, PEM.'),
        serverName: optional(text, 'Name in the certificate of the broker, if it differs from the host.'),
      }).superRefine((client, check) => together(check, client, 'certFile', 'keyFile')),
    })
    .superRefine(({ grpc }, check) => {
      if (grpc.maxConnectionBytes >= 2 * grpc.maxMessageBytes) return;
      check.addIssue({
        code: 'custom',
        path: ['grpc', 'maxConnectionBytes'],
        message: `must be at least 2 × grpc.maxMessageBytes, which is ${formatSize(grpc.maxMessageBytes)}`,
      });
    })
    .superRefine(({ auth, tls }, check) => {
      if (auth.certificates === 'none' || tls.clientCaFile !== undefined) return;
      const message = 'is missing; auth.certificates needs it: without, nobody shows a certificate';
      check.addIssue({ code: 'custom', path: ['tls', 'clientCaFile'], message });
    })
    .superRefine(({ workers, data, grpc, cluster }, check) => {
      const wrong = (path: [string, string] | [string], message: string): void =>
        check.addIssue({ code: 'custom', path, message });
      if (workers === 1) return;
      if (data.log !== 'jetstream') {
        wrong(
          ['workers'],
          `must be 1 with data.log ${data.log}: several workers are brokers of one cluster, which share a log in NATS; ` +
            'set data.log to jetstream, and nats.servers',
        );
      } else if (cluster.address !== undefined && grpc.port === 0) {
        wrong(
          ['grpc', 'port'],
          `can't be 0 with workers and cluster.address: they listen at the ports after it`,
        );
      } else if (cluster.address !== undefined && portOf(cluster.address) === undefined) {
        wrong(['cluster', 'address'], 'must end with a port: workers are at the ports after it');
      }
    })
    .superRefine((config, check) => {
      if (config.grpc.maxMessageBytes >= config.limits.taskBytes + ENVELOPE) return;
      check.addIssue({
        code: 'custom',
        path: ['grpc', 'maxMessageBytes'],
        message: `must be at least limits.taskBytes + ${formatSize(ENVELOPE)}`,
      });
    });
}

/** A key with a default, which is written as a person would write it. */
function key<T>(kind: Kind<T>, fallback: string, description: string) {
  return parsed(kind).prefault(fallback).describe(description).meta({ kind });
}

/** An optional key. */
function optional<T>(kind: Kind<T>, description: string) {
  return parsed(kind).optional().describe(description).meta({ kind });
}

function parsed<T>(kind: Kind<T>) {
  return z.unknown().transform((input, check): T => {
    const value = kind.parse(input);
    if (value !== undefined) return value;
    check.addIssue(`is not accepted; ${advice(kind)}`);
    return z.NEVER;
  });
}

function section<S extends z.core.$ZodShape>(description: string, shape: S) {
  return z
    .strictObject(shape)
    .prefault({} as z.input<z.ZodObject<S>>)
    .describe(description);
}

/** The port at the end of `host:port`. */
export function portOf(address: string): number | undefined {
  const digits = /:(\d{1,5})$/.exec(address)?.[1];
  return digits === undefined ? undefined : Number(digits);
}

function together<K extends string>(
  check: z.RefinementCtx,
  values: Readonly<Partial<Record<K, unknown>>>,
  one: K,
  other: K,
): void {
  if ((values[one] === undefined) === (values[other] === undefined)) return;
  const [missing, given] = values[one] === undefined ? [one, other] : [other, one];
  check.addIssue({ code: 'custom', path: [missing], message: `is missing; ${given} needs it` });
}

function ordered<K extends string>(
  check: z.RefinementCtx,
  name: string,
  values: Readonly<Record<K, number>>,
  less: K,
  more: K,
): void {
  if (values[less] <= values[more]) return;
  check.addIssue({
    code: 'custom',
    path: [more],
    message: `must be at least ${name}.${less}, which is ${formatDuration(values[less])}`,
  });
}
