import { duration, oneOf } from '../kinds.ts';
import { path } from '../paths.ts';
import { DAY, key, optional, section, together } from './builders.ts';

/** The configuration keys `tls.*`. */
export function tlsSection() {
  return section('TLS for the gRPC and HTTP ports. Without a certificate they use plaintext.', {
    certFile: optional(path, 'Certificate chain, PEM.'),
    keyFile: optional(path, 'Private key of the certificate, PEM.'),
    clientCaFile: optional(path, 'CA certificates that verify clients (mutual TLS), PEM.'),
    clientCertificates: key(
      oneOf('require', 'request'),
      'require',
      'With `clientCaFile`: whether a client certificate is required or optional for gRPC and the HTTP API. For the other HTTP routes it is always optional.',
    ),
    reloadMs: key(
      duration(50, DAY),
      '10s',
      'How often to check the files for changes. New connections get the new certificate; existing connections stay open.',
    ),
  }).superRefine((tls, check) => {
    together(check, tls, 'certFile', 'keyFile');
    if (tls.clientCaFile !== undefined) together(check, tls, 'clientCaFile', 'certFile');
  });
}
