import type { IncomingHttpHeaders } from 'node:http';
import { isIP } from 'node:net';
import { HubError } from '../../../std/errors.ts';

/** Which web pages may call the API. */
export interface BrowserPolicy {
  /** The origins of other pages that may. */
  readonly corsOrigins: readonly string[];
  /** The public DNS names of this broker. If `undefined`, any name is accepted, because callers need credentials. */
  readonly allowedHosts: readonly string[] | undefined;
}

/** Names without a dot, and the domains that are not in the public DNS, such as those of Kubernetes services. */
const PRIVATE_NAME = /^[^.]+$|\.(localhost|local|internal|svc)$/;
const LOOPBACK_NAME = /^(127(\.\d+){3}|0\.0\.0\.0|::1|(.+\.)?localhost)$/;

/**
 * Returns why a request may come from a page that the policy does not allow, or `undefined`. A browser sends requests
 * of any page with the user's address and client certificate, and sends simple ones without a CORS preflight.
 */
export function pageRefusal(headers: IncomingHttpHeaders, policy: BrowserPolicy): HubError | undefined {
  const { origin, host } = headers;
  if (isCrossOrigin(headers) && !policy.corsOrigins.includes(origin ?? '')) {
    const page = origin === undefined ? 'another origin' : `the origin ${origin}`;
    const advice = 'add the origin to http.corsOrigins, or let your proxy forward the Host header';
    return new HubError('permission', `pages of ${page} may not call this broker; ${advice}`, {
      field: 'origin',
    });
  }
  return hostRefusal(host, policy.allowedHosts);
}

/** Returns why a broker that needs no credentials does not answer under this `Host`, or `undefined`. */
export function hostRefusal(
  host: string | undefined,
  allowedHosts: BrowserPolicy['allowedHosts'],
): HubError | undefined {
  const name = hostName(host);
  if (allowedHosts === undefined || allowedHosts.includes(name) || !isPublicHost(host)) return undefined;
  const message = `a broker without authentication does not answer as "${name}"; add the name to http.allowedHosts`;
  return new HubError('permission', message, { field: 'host' });
}

/** Whether a `Host` header has a name in the public DNS, which its owner can point at any address. */
export function isPublicHost(host: string | undefined): boolean {
  const name = hostName(host);
  return isIP(name) === 0 && !PRIVATE_NAME.test(name);
}

/**
 * Whether a `Host` header names this machine. With DNS rebinding, a foreign page reaches loopback as its own origin, and
 * only this header reveals it.
 */
export function isLoopbackHost(host: string | undefined): boolean {
  return LOOPBACK_NAME.test(hostName(host));
}

/**
 * Whether a page of another origin has sent the request. Browsers send `Sec-Fetch-Site` only over HTTPS and to loopback.
 * It is right even if a proxy rewrites `Host`.
 */
export function isCrossOrigin({
  origin,
  host,
  'sec-fetch-site': site = 'none',
}: IncomingHttpHeaders): boolean {
  if (site !== 'none') return site !== 'same-origin';
  return origin !== undefined && URL.parse(origin)?.host !== (host ?? '').toLowerCase();
}

/** The name or address in a `Host` header, without port and brackets. */
function hostName(host = ''): string {
  return host
    .toLowerCase()
    .replace(/\.?(:\d*)?$/, '')
    .replace(/^\[(.*)\]$/, '$1');
}
