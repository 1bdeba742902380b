import { X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import type { PeerCertificate } from 'node:tls';
import { checkServerIdentity, createSecureContext } from 'node:tls';
import type { DescMessage, MessageShape } from '@bufbuild/protobuf';
import type { ChannelCredentials, ChannelOptions, Metadata } from '@grpc/grpc-js';
import { Client, credentials } from '@grpc/grpc-js';
import { HubError, toHubError } from '../../std/errors.ts';
import { unaryMethod } from '../../wire/native/service.ts';
import { errorOf } from '../../wire/native/status.ts';
import { checkOptionNames, optionNames } from '../base/checks.ts';
import type { UnaryMethod } from './link.ts';

/** Certificates, in PEM. */
export interface TlsOptions {
  /** The CAs to trust, or the broker's own certificate. Default: Node's root CAs. */
  readonly ca?: Uint8Array | string | undefined;
  /** The client's own certificate and key, if the broker asks for one. */
  readonly cert?: Uint8Array | string | undefined;
  readonly key?: Uint8Array | string | undefined;
  /** The name that the broker's certificate must have, if it isn't the one that was dialled. */
  readonly serverName?: string | undefined;
}

const TLS = optionNames<TlsOptions>({ ca: true, cert: true, key: true, serverName: true });
/** The targets on this machine, which the proxy in `https_proxy` can't reach. */
const LOOPBACK = /^((dns|ipv4|ipv6):\/*)?(localhost|127(\.\d+){3}|\[::1\])(:\d+)?$/i;

/**
 * A gRPC client for the broker at `address`, in plaintext without `tls`. It connects when it is first used.
 *
 * @throws HubError `invalid` if a TLS option is unknown, or the certificates can't be used.
 */
export function dial(address: string, tls: TlsOptions | undefined, options: ChannelOptions): Client {
  return new Client(address, credentialsOf(address, tls), {
    ...options,
    ...nameOption(address, tls),
    ...(LOOPBACK.test(address) && { 'grpc.enable_http_proxy': 0 }),
    // Otherwise gRPC looks up a service config in the DNS, even for `localhost`. If no DNS server responds, that delays
    // the program's exit by 30 seconds.
    'grpc.service_config_disable_resolution': 1,
  });
}

/**
 * Makes a unary call. `deadline` is in Unix milliseconds. Rejects with HubError.
 *
 * @param running has a function that fails the call, while the call runs.
 */
export function callOnce<I extends DescMessage, O extends DescMessage>(
  client: Client,
  method: UnaryMethod<I, O>,
  request: MessageShape<I>,
  metadata: Metadata,
  deadline: number,
  running?: Set<(why: HubError) => void>,
): Promise<MessageShape<O>> {
  const { path, requestSerialize, responseDeserialize } = unaryMethod(method);
  return new Promise((resolve, reject) => {
    const fail = (why: HubError): void => {
      reject(why);
      call.cancel();
    };
    const call = client.makeUnaryRequest(
      path,
      requestSerialize,
      responseDeserialize,
      request,
      metadata,
      { deadline },
      (error, response) => {
        running?.delete(fail);
        if (error) reject(errorOf(error));
        else resolve(response!);
      },
    );
    running?.add(fail);
  });
}

function credentialsOf(address: string, tls: TlsOptions | undefined): ChannelCredentials {
  if (tls === undefined) return credentials.createInsecure();
  checkOptionNames(tls, TLS, 'tls');
  const ip = ipOf(address);
  const verify =
    ip === undefined || tls.serverName !== undefined
      ? {}
      : {
          checkServerIdentity: (_name: string, certificate: PeerCertificate) =>
            checkServerIdentity(ip, certificate),
        };
  try {
    const [ca, key, cert] = [pem(tls.ca), pem(tls.key), pem(tls.cert)];
    // This call also checks that the key and the certificate are given together.
    const usual = credentials.createSsl(ca, key, cert, verify);
    if (!ca || hasRoot(ca.toString())) return usual;
    const context = createSecureContext({
      ca,
      key: key ?? undefined,
      cert: cert ?? undefined,
      allowPartialTrustChain: true,
    });
    return credentials.createFromSecureContext(context, verify);
  } catch (cause) {
    const { message } = toHubError(cause);
    throw new HubError(
      'invalid',
      `the TLS certificates are invalid (${message}); check that all are PEM, and that the key matches the certificate`,
      { field: 'tls', cause },
    );
  }
}

/** Whether a certificate is self-issued. By default, Node trusts no chain that ends in another certificate. */
function hasRoot(ca: string): boolean {
  return (ca.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? []).some((text) => {
    const { issuer, subject } = new X509Certificate(text);
    return issuer === subject;
  });
}

/**
 * The server name to send in the TLS handshake. It must not be an IP address
 * (https://www.rfc-editor.org/rfc/rfc6066#section-3), but grpc-js would send one. So for an address we send
 * `localhost`, and check the certificate against the address.
 */
function nameOption(address: string, tls: TlsOptions | undefined): ChannelOptions {
  if (tls === undefined) return {};
  const name = tls.serverName ?? (ipOf(address) === undefined ? undefined : 'localhost');
  return name === undefined ? {} : { 'grpc.ssl_target_name_override': name };
}

/** The IP address in `1.2.3.4:50051` or `[::1]:50051`, if there is one. */
function ipOf(address: string): string | undefined {
  const host = address.replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1');
  return isIP(host) === 0 ? undefined : host;
}

function pem(text: Uint8Array | string | undefined): Buffer | null {
  return text === undefined ? null : Buffer.from(text);
}
