/** Recognizes the errors of HTTP clients, databases, model providers and frameworks, without importing them. Pure. */
import { hiddenCauses } from '../tasks/failures.ts';
import { MAX_RETRY_AFTER_MS } from './time-limits.ts';

/** After an `outage`, the same request may succeed later. A `hopeless` request would be refused again. */
export interface Diagnosis {
  readonly kind: 'outage' | 'hopeless' | 'other';
  /** The delay that the service has asked for, or 0. */
  readonly retryAfterMs: number;
}

/** The diagnosis of an error that says nothing about a service. */
export const OTHER: Diagnosis = { kind: 'other', retryAfterMs: 0 };
const HOPELESS: Diagnosis = { kind: 'hopeless', retryAfterMs: 0 };
const HOPELESS_STATUSES = [400, 404, 413, 422];
/** A timeout, the failure of a model at AWS, and a closed connection: the service may have worked on the request. */
const INTERRUPTED_STATUSES = [408, 424, 499];
const OVERLOADED_STATUSES = [503, 529];
const MAX_ERRORS = 100;

/** With `Connection: close`, `fetch` reports a cut body as an error of its parser, without a code. */
const OUTAGE_CLASS = /(Connection|Timeout|RateLimit|HTTPParser)Error$|^StepTimeout$/;
/** The clients of OpenAI and Anthropic name these errors only by their classes, which a minifier renames. */
const OUTAGE_MESSAGES = ['Connection error.', 'Request timed out.'];
const NETWORK_CODE =
  /^(ECONN(REFUSED|RESET|ABORTED)|ETIMEDOUT|EPIPE|E(HOST|NET)UNREACH|ENOTFOUND|EAI_AGAIN|UND_ERR_(SOCKET|\w+_TIMEOUT|RES_CONTENT_LENGTH_MISMATCH)|ERR_STREAM_PREMATURE_CLOSE|ERR_HTTP2_(STREAM|SESSION)_ERROR)$/;
/** Clients report these mistakes in a key, a URL or a certificate as connection errors. */
const MISTAKE_CODE = /CERT|^UNABLE_TO_VERIFY|^ERR_INVALID_|^UND_ERR_INVALID_ARG$/;

/** PostgreSQL has lost the connection, has too many, shuts down or starts. A bad query can cause 08P01. */
const OUTAGE_SQLSTATE = /^(0800[036]|53300|57P0[1235])$/;
/** Of Prisma, Postgres.js and mysql2. */
const DATABASE_CODE =
  /^(P10(01|02|08|17)|P20(24|37)|CONNECTION_CLOSED|CONNECT_TIMEOUT|PROTOCOL_CONNECTION_LOST)$/;
/** Of Prisma's driver adapters. The error of a raw query has no specific code. */
const ADAPTER_KIND = /^(DatabaseNotReachable|ConnectionClosed|SocketTimeout|TooManyConnections)$/;
/** Of ioredis, node-redis and MongoDB. */
const DATABASE_CLASS =
  /^(MaxRetriesPerRequest|SocketClosedUnexpectedly|ClientOffline|MongoNetwork|Mongo(ose)?ServerSelection)Error$/;

const SPENT_QUOTA =
  /insufficient_quota|billing_hard_limit|spend_limit|quotaId\W+\w*PerDay|quotaValue\W+0\b|Too many tokens per day/;
/** OpenAI's 429 for one request with more tokens than the account may send in a minute. */
const OVERSIZED = 'Request too large for';
/** AWS also sends these with the status 400 or 424, and in streams with a small first letter. */
const AWS_OUTAGE =
  /^(Throttling|TooManyRequests|ProvisionedThroughputExceeded|ServiceQuotaExceeded|ServiceUnavailable|InternalServer|Model(NotReady|Timeout|StreamError))(Exception)?$/i;
/** An error inside a stream has no status, and some frameworks keep its code only in their message. */
const CODE = String.raw`(?:^|\b(?:code|type|status)['"]?[=:] ?['"]?)`;
const OUTAGE_CODE = new RegExp(
  `${CODE}((internal_)?server_error|api_error|overloaded(_error)?|server_is_overloaded|service_unavailable(_error)?` +
    '|rate_limit_(error|exceeded)|timeout_error|UNAVAILABLE|RESOURCE_EXHAUSTED)\\b',
);
const HOPELESS_CODE = new RegExp(`${CODE}(context_length_exceeded|invalid_prompt|request_too_large)\\b`);
const RETRY_DELAY = /retryDelay\W+(\d+(?:\.\d+)?)s/;
const NUMBER = /^\d+(\.\d+)?$/;

/**
 * The outermost HTTP status decides, or else the innermost known error. Never throws.
 *
 * @param searchesText false for an error whose message may quote a user
 */
export function diagnose(error: unknown, nowMs: number, searchesText = true): Diagnosis {
  let budget = MAX_ERRORS;
  const visit = (one: unknown): Diagnosis | undefined => {
    if (typeof one !== 'object' || one === null || budget-- <= 0) return undefined;
    const status = statusOf(one);
    return (
      (status === 0 ? combined(innerOf(one).map(visit)) : undefined) ??
      ownDiagnosis(one, status, searchesText ? textOf(one) : '', nowMs)
    );
  };
  try {
    return visit(error) ?? OTHER;
  } catch {
    // A getter of the error has thrown.
    return OTHER;
  }
}

/**
 * Whether a service has refused the request without working on it. The outermost HTTP status decides, and all members of a
 * group must be refusals. Never throws.
 */
export function isRefusal(error: unknown): boolean {
  let budget = MAX_ERRORS;
  const visit = (one: unknown): boolean => {
    if (typeof one !== 'object' || one === null || budget-- <= 0) return false;
    const status = statusOf(one);
    if (status >= 500) return OVERLOADED_STATUSES.includes(status);
    if (status > 0) return !INTERRUPTED_STATUSES.includes(status);
    // Beside `lastError`, `errors` has the earlier tries.
    const tries = at(one, 'errors');
    const inner = Array.isArray(tries) && tries.length > 0 ? tries : innerOf(one);
    return inner.length > 0 && inner.every(visit);
  };
  try {
    return visit(error);
  } catch {
    // A getter of the error has thrown.
    return false;
  }
}

function ownDiagnosis(error: object, status: number, text: string, nowMs: number): Diagnosis | undefined {
  const code = textAt(error, 'code');
  if ([0, 429].includes(status) && SPENT_QUOTA.test(text)) return OTHER;
  if ([0, 429].includes(status) && text.includes(OVERSIZED)) return HOPELESS;
  const retryAfterMs = Math.round(Math.min(Math.max(requestedMs(error, text, nowMs), 0), MAX_RETRY_AFTER_MS));
  const outage = { kind: 'outage', retryAfterMs } as const;
  if ([408, 429].includes(status) || (status >= 500 && status !== 501)) return outage;
  if (awsCodesOf(error).some((one) => AWS_OUTAGE.test(one))) return outage;
  if (status > 0) return HOPELESS_STATUSES.includes(status) ? HOPELESS : OTHER;
  if (MISTAKE_CODE.test(code)) return OTHER;
  const hasClass = [error, error.constructor].some((one) => OUTAGE_CLASS.test(textAt(one, 'name')));
  const hasMessage = OUTAGE_MESSAGES.includes(textAt(error, 'message'));
  if (hasClass || hasMessage || NETWORK_CODE.test(code) || OUTAGE_CODE.test(text)) return outage;
  if (isDatabaseOutage(error)) return outage;
  return HOPELESS_CODE.test(text) ? HOPELESS : undefined;
}

function isDatabaseOutage(error: object): boolean {
  const ofAdapter = at(error, 'meta', 'driverAdapterError', 'cause');
  return (
    // Without PostgreSQL's `severity`, a code of five digits may be the program's own.
    [error, ofAdapter].some((one) => at(one, 'severity') && OUTAGE_SQLSTATE.test(textAt(one, 'code'))) ||
    ['code', 'errorCode'].some((name) => DATABASE_CODE.test(textAt(error, name))) ||
    ADAPTER_KIND.test(textAt(ofAdapter, 'kind')) ||
    [error, error.constructor].some((one) => DATABASE_CLASS.test(textAt(one, 'name')))
  );
}

/** The members of a group are alternatives, such as fallback models, so one that may recover is enough. */
function combined(members: readonly (Diagnosis | undefined)[]): Diagnosis | undefined {
  if (members.every((one) => one === undefined)) return undefined;
  const delays = members.flatMap((one) => (one?.kind === 'outage' ? one.retryAfterMs : []));
  if (delays.length > 0) return { kind: 'outage', retryAfterMs: Math.max(...delays) };
  return members.every((one) => one === HOPELESS) ? HOPELESS : OTHER;
}

function innerOf(error: object): unknown[] {
  const named = ['lastError', 'errors', 'cause', 'error'].map((name) => at(error, name));
  return [hiddenCauses.get(error as Error) ?? named.find(Boolean)].flat();
}

/** 0 without the status of an HTTP error. */
function statusOf(error: object): number {
  const values = [error, at(error, 'response') ?? responseIn(error)].flatMap((owner) =>
    ['statusCode', 'status', 'code'].map((name) => textAt(owner, name)),
  );
  values.push(textAt(at(error, '$metadata'), 'httpStatusCode'));
  return Number(values.find((value) => /^[45]\d\d$/.test(value)) ?? 0);
}

function awsCodesOf(error: object): string[] {
  const [inHeader = ''] = headerOf(error, 'x-amzn-errortype').split(':');
  return [inHeader, ...['name', 'code', 'type'].map((name) => textAt(error, name))];
}

/** `fetch` does not throw for a status. A program may throw the body as the message, and the response as the cause. */
function responseIn(error: object): unknown {
  return at(error, 'cause', 'ok') === false ? at(error, 'cause') : undefined;
}

function textOf(error: object): string {
  const bodies = [at(error, 'error'), at(error, 'error', 'error'), at(error, 'response', 'data', 'error')];
  const codes = [error, ...bodies].flatMap((owner) =>
    ['code', 'type', 'status'].map((name) => `${name}=${textAt(owner, name)}`),
  );
  const details = JSON.stringify(at(error, 'error', 'details'));
  return [textAt(error, 'message'), ...codes, details, textAt(error, 'responseBody')].join(' ');
}

function requestedMs(error: object, text: string, nowMs: number): number {
  const [ms, after] = [headerOf(error, 'retry-after-ms'), headerOf(error, 'retry-after')];
  if (NUMBER.test(ms)) return Number(ms);
  if (NUMBER.test(after)) return Number(after) * 1_000;
  return (
    untilDateMs(after, headerOf(error, 'date'), nowMs) || Number(RETRY_DELAY.exec(text)?.[1] ?? 0) * 1_000
  );
}

/** The time until a date in `Retry-After`, or NaN. The local clock counts only if the response has no `Date`. */
export function untilDateMs(retryAfter: string, date: string, nowMs: number): number {
  return Date.parse(retryAfter) - (Date.parse(date) || nowMs);
}

/** The errors of the AI Gateway have the status, but only their causes have the headers. */
function headerOf(error: object, name: string): string {
  const headers = [error, at(error, 'response'), at(error, 'cause')]
    .flatMap((owner) => [at(owner, 'responseHeaders'), at(owner, 'headers')])
    .find(Boolean);
  if (typeof at(headers, 'get') === 'function') return (headers as Headers).get(name) ?? '';
  return textAt(headers, Object.keys(headers ?? {}).find((key) => key.toLowerCase() === name) ?? name);
}

function at(owner: unknown, ...path: string[]): unknown {
  return path.reduce((value, name) => (value as Record<string, unknown> | undefined)?.[name], owner);
}

function textAt(owner: unknown, name: string): string {
  const value = at(owner, name);
  return typeof value === 'string' || typeof value === 'number' ? String(value) : '';
}
