import type { IncomingMessage } from 'node:http';
import { invalid } from '../../../std/errors.ts';

/** Splits `/a2a/<mailbox>/<path>?<query>`. A URL parser would resolve dot segments, which names may be. */
export function targetOf({ url = '', headers }: IncomingMessage): Target {
  const [, mailbox = '', path = '', search] = /^\/a2a\/([^/?]*)\/*([^?]*)(.*)$/s.exec(url) ?? [];
  const query = new URLSearchParams(search);
  const header = (name: string): string | undefined => headers[name]?.toString();
  const version = header('a2a-version') || (query.get('A2A-Version') ?? undefined);
  return { mailbox, path, query, header, version };
}

/** What a request addresses. */
export interface Target {
  /** Percent-encoded. */
  readonly mailbox: string;
  /** What follows the mailbox, without leading slashes. Percent-encoded. */
  readonly path: string;
  readonly query: URLSearchParams;
  /** Returns a header by its name in lower case. */
  readonly header: (name: string) => string | undefined;
  /** The value of `A2A-Version`, which is a header or a query parameter. */
  readonly version: string | undefined;
}

/** Decodes a segment of the path. @throws HubError `invalid` */
export function decodeSegment(field: string, segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    throw invalid(field, 'is not percent-encoded UTF-8');
  }
}

/**
 * The origin at which the client has reached the broker, or `undefined` if `Host` is not a host with an optional port.
 * A proxy can only say that the scheme is HTTPS; no header but `Host` chooses the name.
 */
export function originOf({ headers }: IncomingMessage, hasTls: boolean): string | undefined {
  const { host = '', 'x-forwarded-proto': forwarded } = headers;
  if (!/^([\w.-]+|\[[\da-f:.]+\])(:\d+)?$/i.test(host)) return undefined;
  const isHttps = hasTls || /^https\b/i.test(String(forwarded));
  return URL.parse(`${isHttps ? 'https' : 'http'}://${host}`)?.origin;
}
