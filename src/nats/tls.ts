import type { TlsOptions } from 'nats';
import { NodeTransport } from 'nats/lib/src/node_transport.js';
import { readPem } from './files.ts';

/** How connections to NATS are encrypted. */
export interface NatsTls {
  /** Whether to require TLS. Each of the following requires it, too. */
  readonly tls?: boolean | undefined;
  /** Whether the servers expect the TLS handshake before they send INFO (`handshake_first`). */
  readonly tlsFirst?: boolean | undefined;
  readonly caFile?: string | undefined;
  readonly certFile?: string | undefined;
  readonly keyFile?: string | undefined;
}

const PEM_OPTIONS = { caFile: 'ca', certFile: 'cert', keyFile: 'key' } as const;

/**
 * The client's options that require TLS of every server, or `undefined` if TLS is not required. Each handshake reads
 * the files again, so that renewed certificates are used.
 *
 * @throws HubError `invalid` if a file can't be read now, or is not PEM.
 */
export function tlsOptions(settings: NatsTls): TlsOptions | undefined {
  const { tls = false, tlsFirst = false } = settings;
  const options: TlsOptions = { handshakeFirst: tlsFirst };
  let required = tls || tlsFirst;
  for (const field of ['caFile', 'certFile', 'keyFile'] as const) {
    const path = settings[field];
    if (path === undefined) continue;
    required = true;
    readPem(field, path);
    Object.defineProperty(options, PEM_OPTIONS[field], { enumerable: true, get: () => readPem(field, path) });
  }
  return required ? options : undefined;
}

// The client upgrades a socket to TLS without naming its host. Node then verifies the certificate against the socket's
// `_host`, which only a DNS lookup sets, and otherwise against "localhost". No option of the client can name the host
// of each attempt, so its transport is corrected here.
const transport: { dial: NodeTransport['dial'] } = NodeTransport.prototype;
const { dial } = transport;
transport.dial = async function (server) {
  return Object.assign(await dial.call(this, server), { _host: server.hostname });
};
