import type { ServerInfo } from 'nats';
import type { ErrorCode } from '../std/errors.ts';
import { HubError } from '../std/errors.ts';
import { NATS_STORAGE, storeLimitReached } from '../core/nats-storage.ts';

/**
 * The `err_code`s of JetStream API responses. Unlike the descriptions, they don't change between versions
 * (https://github.com/nats-io/nats-server/blob/main/server/errors.json).
 */
export const API = {
  /** The expected last sequence did not match. */
  wrongLastSequence: 10071,
  /** A conditional append is still in progress, so nothing was compared. */
  conditionalInFlight: 10164,
  /** An append with the same id is still in progress. */
  sameIdInFlight: 10158,
  noMessage: 10037,
  noStream: 10059,
  /** There is a stream with that name, but with another configuration. */
  taken: 10058,
  /** Any failure of the store, whose own error is the description. */
  notStored: 10077,
  /** Too few servers can take a replica. */
  noPeers: 10005,
  /** The account requires a size limit for every stream. */
  limitRequired: 10113,
} as const;

/** A server or the account is full. */
const FULL = new Set([10023, 10002]);
/** A stream has reached its limit, or that limit can't be reserved. */
const STREAM_LIMIT = new Set([10047, 10028, 10122]);
/** The descriptions of {@link API.notStored} for a stream at its limit (`ErrMaxBytes` and others in server/store.go). */
const STREAM_FULL = /maximum (bytes|messages)( per subject)? exceeded/;
const DISK_FULL = /no space left|disk quota exceeded/;
/** Older servers write "to large". */
const TOO_LARGE = /message too? large/;
const NO_JETSTREAM = new Set([10039, 10076]);
const NO_REPLICAS = new Set([10074, API.noPeers]);
const NAME_IN_USE_CODES = new Set([10065, 10058]);
/**
 * Transient errors. 10194 and 10195 ("offline: <reason>") are not among them: they mean that the server can't read what
 * a newer version has written.
 */
const TRANSIENT = new Set([
  10004, // incomplete results
  10006, // clustering has not started yet, or has stopped
  10007, // not assigned to this server
  10008, // temporarily unavailable: no leader
  10009, // this server is not the leader
  10118, // the stream is offline: its servers are down
  10119, // the consumer is offline
  10124, // the stream is being moved
  API.sameIdInFlight,
  10163, // the last sequence of the subject is not known yet
  API.conditionalInFlight,
  10167, // too many requests
  10202, // the members of the cluster are being changed
  10226, // the stream is being reconfigured
]);

/** Errors for account limits, with their remedies. */
const ACCOUNT_LIMITS = new Map([
  [10027, 'allow the account a stream for each shard, and five more'],
  [API.limitRequired, 'set nats.maxBytesPerShard'],
]);

const DENIED = new Set(['AUTHORIZATION_VIOLATION', 'AUTHENTICATION_EXPIRED', 'ACCOUNT_EXPIRED', 'BAD_CREDS']);

interface NatsErrorFields {
  readonly code?: unknown;
  readonly message?: unknown;
  readonly api_error?: { readonly err_code?: unknown; readonly description?: unknown } | undefined;
}

/** The `err_code` with which JetStream refused a request, or 0. */
export function apiCode(error: unknown): number {
  return Number((error as NatsErrorFields | undefined)?.api_error?.err_code ?? 0);
}

/**
 * Like {@link fromNatsError}, for opening streams on that server. "No responders" from a server that has JetStream or
 * is part of a cluster means that JetStream is starting or stopping, so the error is `unavailable`.
 */
export function fromOpenError(error: unknown, action: string, server: ServerInfo | undefined): HubError {
  const fault = fromNatsError(error, action);
  const isNoResponders =
    (fault.cause as NatsErrorFields | undefined)?.code === '503' && apiCode(fault.cause) === 0;
  if (!isNoResponders || (server?.jetstream !== true && server?.cluster === undefined)) return fault;
  return new HubError('unavailable', fault.message, { retryAfterMs: 500, cause: fault.cause });
}

/** Converts an error of the nats package to a HubError with a remedy. `action` describes the failed operation. */
export function fromNatsError(error: unknown, action: string): HubError {
  if (error instanceof HubError) return error;
  const { code, message, api_error: api } = error as NatsErrorFields;
  const number = apiCode(error);
  const description = String(api?.description ?? message ?? code);
  const fault = (kind: ErrorCode, text: string, field?: string): HubError =>
    new HubError(
      kind,
      `${action}: ${text}`,
      field === undefined ? { cause: error } : { field, cause: error },
    );
  if (NO_JETSTREAM.has(number) || (number === 0 && code === '503')) {
    return fault(
      'precondition',
      'this NATS has no JetStream for this account; enable it (jetstream {} in the configuration of the ' +
        'server, or of the account), or wait until it has a leader',
      'nats.servers',
    );
  }
  if (NO_REPLICAS.has(number)) {
    return fault(
      'precondition',
      `this NATS can't place that many replicas (${description}); lower nats.replicas, or add servers with JetStream`,
      'nats.replicas',
    );
  }
  const isNotStored = number === API.notStored;
  if (FULL.has(number) || (isNotStored && DISK_FULL.test(description))) {
    const text = `${action}: NATS is out of storage (${description}); finish tasks, or raise its limit`;
    return Object.assign(storeLimitReached(NATS_STORAGE, text, 1000), { cause: error });
  }
  if (STREAM_LIMIT.has(number) || (isNotStored && STREAM_FULL.test(description))) {
    const change = isNotStored ? 'raise' : 'lower';
    return new HubError(
      'exhausted',
      `${action}: NATS is out of storage (${description}); finish tasks, increase its storage, or ${change} nats.maxBytesPerShard`,
      { limit: 'nats.maxBytesPerShard', retryAfterMs: 1000, cause: error },
    );
  }
  if (isNotStored && !TOO_LARGE.test(description)) {
    return new HubError(
      'unavailable',
      `${action}: the store of NATS has failed (${description}); try again, and see the log of the NATS server`,
      { retryAfterMs: 1000, cause: error },
    );
  }
  if (NAME_IN_USE_CODES.has(number)) {
    return fault(
      'conflict',
      `the name or its subjects are already in use (${description}); choose another prefix`,
      'nats.streamPrefix',
    );
  }
  if (code === 'PERMISSIONS_VIOLATION') {
    return fault(
      'permission',
      `NATS denied the permission (${description}); grant it to the NATS user of the broker`,
      'nats.credentialsFile',
    );
  }
  if (DENIED.has(String(code))) {
    return fault(
      'unauthenticated',
      `authentication to NATS failed (${description}); see nats.credentialsFile, nkeyFile, token, user and password`,
      'nats.credentialsFile',
    );
  }
  if (code === 'SERVER_OPT_NA' && description === 'tls') {
    return fault(
      'precondition',
      'the server does not offer TLS, which tls:// in nats.servers, nats.tls or a certificate file requires; ' +
        'enable TLS on all servers',
      'nats.tls',
    );
  }
  if (number === 0 && /certificate|TLS|SSL/.test(description)) {
    return fault(
      'precondition',
      `TLS with NATS failed (${description}); see nats.tls and nats.caFile`,
      'nats.caFile',
    );
  }
  if (TRANSIENT.has(number)) {
    return new HubError(
      'unavailable',
      `${action}: NATS is temporarily unavailable (${description}); try again`,
      {
        retryAfterMs: 500,
        cause: error,
      },
    );
  }
  if (number !== 0 && number !== API.noStream) {
    const remedy = ACCOUNT_LIMITS.get(number);
    return fault(
      'precondition',
      `NATS refused the request (${description})${remedy === undefined ? '' : `; ${remedy}`}`,
    );
  }
  return new HubError(
    'unavailable',
    `${action}: NATS does not answer (${description}); is it running and reachable? If so, see its log`,
    {
      retryAfterMs: 500,
      cause: error,
    },
  );
}
