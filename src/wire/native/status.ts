import { create } from '@bufbuild/protobuf';
import { Metadata } from '@grpc/grpc-js';
import type { StatusObject } from '@grpc/grpc-js';
import { ERRORS, HubError, toHubError } from '../../std/errors.ts';
import type { ErrorCode, ErrorDetails } from '../../std/errors.ts';
import type { Refusal } from '../gen/agenthub/v1/session_pb.ts';
import { RefusalSchema } from '../gen/agenthub/v1/session_pb.ts';

/** The trailers for the details of a {@link HubError}, which are sent in addition to its code and message. */
const Trailer = {
  field: 'agenthub-field',
  limit: 'agenthub-limit',
  retryAfter: 'agenthub-retry-after-ms',
  /**
   * The retry delay for gRPC's built-in retries (https://github.com/grpc/proposal/blob/master/A6-client-retries.md).
   */
  pushback: 'grpc-retry-pushback-ms',
} as const;

/** Status messages are sent in a trailer, whose size peers limit. */
const MAX_MESSAGE = 1024;

const BY_STATUS = new Map<number, ErrorCode>(
  Object.entries(ERRORS).map(([code, { grpc }]) => [grpc, code as ErrorCode]),
);
// OUT_OF_RANGE, which AgentHub never returns, but which may come from elsewhere.
BY_STATUS.set(11, 'invalid');

/** The gRPC status for `error`, to be passed to callbacks and `call.emit('error', …)`. */
export function statusOf(error: unknown): StatusObject {
  const { code, message, field, limit, retryAfterMs } = toHubError(error);
  const metadata = new Metadata();
  if (field !== undefined) metadata.set(Trailer.field, encodeURI(field.toWellFormed()));
  if (limit !== undefined) metadata.set(Trailer.limit, encodeURI(limit.toWellFormed()));
  if (retryAfterMs !== undefined) {
    const wait = String(Math.ceil(retryAfterMs));
    metadata.set(Trailer.retryAfter, wait);
    metadata.set(Trailer.pushback, wait);
  }
  return { code: ERRORS[code].grpc, details: headerText(message), metadata };
}

/**
 * The error for a status that a server returned: the inverse of {@link statusOf}.
 *
 * A proxy without a healthy backend may respond with HTTP 404, for example, which gRPC maps to a permanent error. Such
 * a status becomes `unavailable`, because only a broker can refuse a call permanently.
 */
export function errorOf(
  status: Pick<StatusObject, 'code' | 'details'> & { readonly metadata?: Metadata },
): HubError {
  const { metadata } = status;
  const [, http] = /^Received HTTP status code (\d+)/.exec(status.details) ?? [];
  if (http !== undefined)
    return new HubError('unavailable', `a proxy has answered, not a broker (HTTP ${http})`, {
      cause: status,
    });
  return new HubError(codeOf(status.code), status.details, {
    ...detailsOf(
      text(metadata, Trailer.field),
      text(metadata, Trailer.limit),
      Number(text(metadata, Trailer.retryAfter)),
    ),
    cause: status,
  });
}

/** The `Refusal` for item `index` of a batch. */
export function refusalOf(index: number, error: HubError): Refusal {
  return create(RefusalSchema, {
    index,
    code: ERRORS[error.code].grpc,
    message: error.message.toWellFormed(),
    field: error.field ?? '',
    limit: error.limit ?? '',
    retryAfterMs: Math.ceil(error.retryAfterMs ?? 0),
  });
}

/** The error for a refusal: the inverse of {@link refusalOf}. */
export function errorOfRefusal(refusal: Refusal): HubError {
  const { code, message, field, limit, retryAfterMs } = refusal;
  return new HubError(codeOf(code), message, detailsOf(field, limit, retryAfterMs));
}

/** The {@link HubError} code for a gRPC status code, or `internal` if it is unknown. */
export function codeOf(status: number): ErrorCode {
  return BY_STATUS.get(status) ?? 'internal';
}

/** The details of an error as they are transmitted: '' and 0 stand for none. */
export function detailsOf(field: string, limit: string, retryAfterMs: number): ErrorDetails {
  return {
    field: field || undefined,
    limit: limit || undefined,
    retryAfterMs: retryAfterMs > 0 ? retryAfterMs : undefined,
  };
}

function text(metadata: Metadata | undefined, key: string): string {
  const value = metadata?.get(key)[0];
  if (typeof value !== 'string') return '';
  try {
    return decodeURI(value);
  } catch {
    return value;
  }
}

function headerText(message: string): string {
  const whole = message.toWellFormed();
  return whole.length <= MAX_MESSAGE ? whole : `${whole.slice(0, MAX_MESSAGE - 1).toWellFormed()}…`;
}
