import type { SsoError } from '../sso/errors.ts';
import { createStore } from '../store.ts';
import { bearerToken } from './credentials.ts';
import { parseJson } from './json.ts';
import type { Method, ParametersOf, ResponseOf, Route } from './types.ts';
import { routeUrl } from './url.ts';

/** A request that takes longer counts as a lost connection. */
const TIMEOUT_MS = 20_000;

/** When a request first failed to reach the broker; `undefined` if the latest one has reached it. */
export const disconnectedSince = createStore<number | undefined>(undefined);

/** The broker's time minus the browser's, in milliseconds, if their clocks differ noticeably. */
export const clockOffset = createStore(0);

/** A refusal by the broker, or with status 0 a request that got no response. */
export class ApiError extends Error {
  readonly status: number;
  /** The parameter that the broker has refused, if it names one. */
  readonly field: string | undefined;

  constructor(status: number, message: string, field?: string) {
    super(message);
    this.field = field;
    this.status = status;
  }
}

/** The HTTP status of a failed request: 0 if the broker did not answer, and `undefined` for other errors. */
export function statusOf(error: unknown): number | undefined {
  return error instanceof ApiError ? error.status : undefined;
}

/** Whether the request that has failed with this error may have had its effect. */
export function isOutcomeUnknown(error: unknown): boolean {
  const status = statusOf(error);
  return status !== undefined && (status === 0 || status >= 500);
}

/** The parameters of a route, with the body and the headers of the request. */
export type RequestOptions<M extends Method, R extends Route<M>> = ParametersOf<M, R> & {
  readonly body?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
};

/** Calls a route of the HTTP API and returns its JSON. @throws ApiError */
export async function request<M extends Method, R extends Route<M>>(
  method: M,
  route: R,
  options: RequestOptions<M, R>,
): Promise<ResponseOf<M, R>> {
  const signal = AbortSignal.any([AbortSignal.timeout(TIMEOUT_MS), options.signal ?? []].flat());
  const response = await send(method, route, { ...options, signal });
  return parseJson(await response.text().catch(unreachable)) as ResponseOf<M, R>;
}

/** Like {@link request}, but without a time limit, and returns the response before its body has arrived. */
export async function send<M extends Method, R extends Route<M>>(
  method: M,
  route: R,
  { path, query, body, headers, signal }: RequestOptions<M, R>,
): Promise<Response> {
  const url = routeUrl(route, path as Record<string, string | number>, query);
  const fetchWith = (token: string): Promise<Response> =>
    fetch(url, {
      method,
      headers: { ...headers, ...(token === '' ? {} : { authorization: `Bearer ${token}` }) },
      body: body ?? null,
      signal: signal ?? null,
    }).catch(unreachable);
  const token = await bearerToken().catch(notRenewed);
  let response = await fetchWith(token);
  if (response.status === 401 && method === 'get') {
    // The token may have expired while the request was waiting for an event.
    const renewed = await bearerToken().catch(notRenewed);
    if (renewed !== token) response = await fetchWith(renewed);
  }
  const isProblem = response.headers.get('content-type')?.startsWith('application/problem+json');
  if (!response.ok && !isProblem) {
    // Some proxies answer 404 while they have no backend.
    if (response.status >= 500 || response.status === 404) unreachable(undefined);
    throw new ApiError(response.status, `A proxy has answered with status ${response.status}`);
  }
  disconnectedSince.set(undefined);
  adjustClock(response);
  if (response.ok) return response;
  const { detail, field } = (await response.json().catch(unreachable)) as { detail: string; field?: string };
  throw new ApiError(response.status, detail, field);
}

/** A new `Idempotency-Key`. `crypto.randomUUID` exists only on HTTPS and localhost. */
export function newKey(): string {
  const random = crypto.getRandomValues(new Uint8Array(8));
  return `console-${Array.from(random, (byte) => byte.toString(16).padStart(2, '0')).join('')}`;
}

function notRenewed({ isTemporary, message }: SsoError): never {
  throw new ApiError(isTemporary ? 503 : 401, `Your sign-in could not be renewed. ${message}`);
}

function unreachable(cause: unknown): never {
  if (cause instanceof DOMException && cause.name === 'AbortError') throw cause;
  disconnectedSince.set(disconnectedSince.get() ?? Date.now());
  throw new ApiError(0, 'The broker does not answer');
}

/** `Date` has a resolution of one second, so smaller differences are ignored. */
function adjustClock({ headers }: Response): void {
  const offset = Date.parse(headers.get('date') ?? '') + 500 - Date.now();
  if (Math.abs(offset - clockOffset.get()) > 3000) clockOffset.set(Math.abs(offset) > 3000 ? offset : 0);
}
