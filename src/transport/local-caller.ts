import { BlockList, isIP } from 'node:net';

/**
 * Request headers that reveal a proxy. Envoy, and so Istio, always sets `x-forwarded-proto`, but a sidecar does not set
 * `x-forwarded-for`. `x-request-id` and tracing headers prove nothing, because clients send them, too.
 */
const PROXY_HEADERS = [
  'forwarded',
  'via',
  'x-forwarded-for',
  'x-forwarded-host',
  'x-forwarded-proto',
  'x-forwarded-client-cert',
  'x-real-ip',
  'x-envoy-attempt-count',
  'x-envoy-expected-rq-timeout-ms',
  'x-envoy-external-address',
  'x-envoy-internal',
  // Linkerd
  'l5d-client-id',
  'l5d-dst-canonical',
];

const LOCALHOST = new BlockList();
LOCALHOST.addAddress('127.0.0.1', 'ipv4');
LOCALHOST.addAddress('::1', 'ipv6');

/**
 * Whether a peer address is 127.0.0.1 (also IPv4-mapped) or ::1. The rest of 127.0.0.0/8 is not trusted: Istio's
 * sidecar forwards remote callers from 127.0.0.6.
 */
export function isLocalPeer(address: string): boolean {
  // This runs for every call, and a BlockList lookup takes a microsecond.
  return address === '127.0.0.1' || (isIP(address) === 6 && LOCALHOST.check(address, 'ipv6'));
}

/**
 * Whether a request came through a proxy or a service mesh, so that the peer address is not that of the caller.
 *
 * @param hasHeader whether the request has a header, whose name is given in lower case
 */
export function isProxied(hasHeader: (name: string) => boolean): boolean {
  return PROXY_HEADERS.some(hasHeader);
}
