import type { ServerInfo } from 'nats';
import type { ErrorCode } from '../std/errors.ts';
import { HubError } from '../std/errors.ts';

/**
 * The `err_code`s of JetStream's answers. Unlike the texts, they don't change between versions
 * (https://github.com/nats-io/nats-server/blob/main/server/errors.json).
 */
export const API = {
  /** Refused after comparing: another record is the last one. */
  wrongLastSequence: 10071,
  /** A conditional append is still in progress, so nothing was compared. */
  conditionalInFlight: 10164,
  /** An append with the same id is still in progress. */
  sameIdInFlight: 10158,
  otherStream: 10060,
  noMessage: 10037,
  noStream: 10059,
  /** There is a stream with that name, but with another configuration. */
  taken: 10058,
  messageTooLarge: 10054,
  notStored: 10077,
} as const;

/** The store of a stream, an account or a server is full, or must not grow. */
const FULL = new Set([10077, 10047, 10028, 10023, 10002, 10122]);
const NO_JETSTREAM = new Set([10039, 10076]);
const NO_REPLICAS = new Set([10074, 10005]);
const TAKEN = new Set([10065, 10058]);
/**
 * Errors that end without anybody's help. 10194 and 10195 ("offline: <reason>") are not among them: the server can't
 * read what a newer version has written.
 */
const PASSING = new Set([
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

/** What an account does not allow, and what to do about it. */
const ACCOUNT_LIMITS = new Map([
  [10027, 'let the account have a stream for each shard, and one more'],
  [10113, 'set nats.maxBytesPerShard'],
]);

const DENIED = new Set(['AUTHORIZATION_VIOLATION', 'AUTHENTICATION_EXPIRED', 'ACCOUNT_EXPIRED', 'BAD_CREDS']);

interface Fault {
  readonly code?: unknown;
  readonly message?: unknown;
  readonly api_error?: { readonly err_code?: unknown; readonly description?: unknown } | undefined;
}

/** The `err_code` with which JetStream refused a request, or 0. */
export function apiCode(error: unknown): number {
  return Number((error as Fault | undefined)?.api_error?.err_code ?? 0);
}

/**
 * Like {@link fromNatsError}, for opening streams on that server. If nobody answers for JetStream although the server has
 * it or is part of a cluster, JetStream is starting or stopping, and the error is `unavailable`.
 */
export function openingFault(error: unknown, doing: string, server: ServerInfo | undefined): HubError {
  const fault = fromNatsError(error, doing);
  const isUnanswered = (fault.cause as Fault | undefined)?.code === '503' && apiCode(fault.cause) === 0;
  if (!isUnanswered || (server?.jetstream !== true && server?.cluster === undefined)) return fault;
  return new HubError('unavailable', fault.message, { retryAfterMs: 500, cause: fault.cause });
}

/** Converts an error of the nats package to one that says what to do about it. `doing` says what was being tried. */
export function fromNatsError(error: unknown, doing: string): HubError {
  if (error instanceof HubError) return error;
  const { code, message, api_error: api } = error as Fault;
  const number = apiCode(error);
  const said = String(api?.description ?? message ?? code);
  const fault = (kind: ErrorCode, text: string, field?: string): HubError =>
    new HubError(kind, `${doing}: ${text}`, field === undefined ? { cause: error } : { field, cause: error });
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
      `this NATS can't keep so many replicas (${said}); lower nats.replicas, or add servers with JetStream`,
      'nats.replicas',
    );
  }
  if (FULL.has(number)) {
    return new HubError(
      'exhausted',
      `${doing}: NATS has no room (${said}); finish tasks, give its store more, or lower nats.maxBytesPerShard`,
      { limit: 'nats.maxBytesPerShard', retryAfterMs: 1000, cause: error },
    );
  }
  if (TAKEN.has(number)) {
    return fault(
      'conflict',
      `it belongs to somebody else (${said}); choose another prefix`,
      'nats.streamPrefix',
    );
  }
  if (code === 'PERMISSIONS_VIOLATION') {
    return fault(
      'permission',
      `NATS does not allow it (${said}); give the user of the broker that permission`,
      'nats.credentialsFile',
    );
  }
  if (DENIED.has(String(code))) {
    return fault(
      'unauthenticated',
      `NATS does not let the broker in (${said}); see nats.credentialsFile, nkeyFile, token, user and password`,
      'nats.credentialsFile',
    );
  }
  // The client itself refuses features that the server's version lacks.
  if (number === 0 && /requires server \d/.test(said)) {
    return fault('precondition', `this NATS is too old (${said}); upgrade it`, 'nats.servers');
  }
  if (code === 'SERVER_OPT_NA' && said === 'tls') {
    return fault(
      'precondition',
      'the server does not offer TLS, which tls:// in nats.servers, nats.tls or a certificate file requires; ' +
        'enable TLS on all servers',
      'nats.tls',
    );
  }
  if (number === 0 && /certificate|TLS|SSL/.test(said)) {
    return fault(
      'precondition',
      `no encryption with NATS (${said}); see nats.tls and nats.caFile`,
      'nats.caFile',
    );
  }
  if (PASSING.has(number)) {
    return new HubError('unavailable', `${doing}: NATS can't do it just now (${said}); try again`, {
      retryAfterMs: 500,
      cause: error,
    });
  }
  if (number !== 0 && number !== API.noStream) {
    const remedy = ACCOUNT_LIMITS.get(number);
    return fault('precondition', `NATS refuses it (${said})${remedy === undefined ? '' : `; ${remedy}`}`);
  }
  return new HubError(
    'unavailable',
    `${doing}: NATS does not answer (${said}); is it running and reachable? If so, its log says what it refuses`,
    {
      retryAfterMs: 500,
      cause: error,
    },
  );
}
