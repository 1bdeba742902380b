import { flag, port, text, token } from '../kinds.ts';
import { path } from '../paths.ts';
import { key, optional, section, together } from './builders.ts';

/** The configuration keys `client.*`. */
export function clientSection() {
  return section('How the command line and the SDK reach a broker.', {
    host: key(
      text,
      'localhost',
      'Address of the broker: `host`, `host:port`, `grpc://host:port` or a gRPC target. Separate several by commas.',
    ),
    port: key(port, '50051', 'Port of its gRPC services, if the address has none.'),
    token: optional(token, 'Bearer token sent with every call.'),
    tokenFile: optional(path, 'File with that token, read again for each connection.'),
    namespace: optional(text, 'Namespace to work in, for administrators of the default namespace.'),
    tls: key(
      flag,
      'false',
      'Whether to use TLS. Implied by `caFile`, `certFile`, `keyFile` and `serverName`.',
    ),
    caFile: optional(path, 'CA certificates that verify the broker, PEM.'),
    certFile: optional(path, 'Certificate of the client, PEM, if the broker requires one.'),
    keyFile: optional(path, 'Private key of that certificate, PEM.'),
    serverName: optional(text, 'Name in the certificate of the broker, if it differs from the host.'),
  }).superRefine((client, check) => together(check, client, 'certFile', 'keyFile'));
}
