import type { OutgoingHttpHeaders } from 'node:http';
import type { CallInfo } from '../call-info.ts';

/** The handlers of one path, by HTTP method. `GET` also serves `HEAD`. A thrown HubError becomes the response. */
export type Route = Readonly<Record<string, (request: HttpRequest) => Promise<HttpResponse>>>;

/** Routes by path. */
export type Routes = ReadonlyMap<string, Route>;

/** A request, as a handler sees it. */
export interface HttpRequest {
  readonly call: CallInfo;
  /** Reads the body. Rejects as soon as the body exceeds `http.maxBodyBytes`. */
  readonly body: () => Promise<Buffer>;
}

/** A response. The default content type is JSON. */
export interface HttpResponse {
  readonly status: number;
  readonly body: string;
  readonly headers?: OutgoingHttpHeaders;
}

/** A response with `value` as JSON. */
export function json(status: number, value: object): HttpResponse {
  return { status, body: JSON.stringify(value) };
}
