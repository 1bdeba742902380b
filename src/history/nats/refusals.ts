import { API, apiCode } from '../../nats/errors.ts';
import { HubError, messageOf } from '../../std/errors.ts';
import type { HistoryNames } from './names.ts';

/** The `err_code`s for an account or a server without enough storage. */
const OUT_OF_STORAGE = new Set([10002, 10023, 10028, 10047, 10122]);
const NO_PEERS = 10005;
const TOO_MANY_STREAMS = 10027;
const INVALID_SETTINGS = 10052;
const SUBJECTS_IN_USE = 10065;

/**
 * What an administrator must change so that NATS accepts the history; `undefined` if the failure may end by itself.
 * Only known refusals count, because a refusal stops the broker.
 */
export function remedyFor(error: HubError, names: HistoryNames): string | undefined {
  const { code, cause, message } = error;
  const streams = `${names.recordsStream} and ${names.summariesStream}`;
  if (code === 'permission') {
    return (
      `grant the NATS user $JS.API.STREAM.INFO, CREATE, UPDATE and MSG.GET for the streams ${streams}, ` +
      `and publishing to ${names.records}.* and ${names.summaries}`
    );
  }
  if (isOutOfStorage(cause)) return `give the NATS account and its servers storage for ${streams}`;
  if (apiCode(cause) === TOO_MANY_STREAMS) return `allow the NATS account two more streams, ${streams}`;
  if (apiCode(cause) === SUBJECTS_IN_USE) return `remove the subjects of ${streams} from other streams`;
  if (apiCode(cause) === INVALID_SETTINGS)
    return `let NATS accept the settings of ${streams}, or delete these streams`;
  if (/maximum .*connections/i.test(message)) return 'allow each broker one more connection to NATS';
  // Our own check of the format of the streams.
  return code === 'precondition' && cause === undefined ? message : undefined;
}

/** Whether NATS refused to store a message or to reserve space, because a storage limit is reached. */
export function isOutOfStorage(error: unknown): boolean {
  const cause = error instanceof HubError ? error.cause : error;
  const code = apiCode(cause);
  // These two codes also stand for transient failures, such as a server that is offline or stopping.
  if (code === NO_PEERS) return /storage/.test(messageOf(cause)) && !/offline/.test(messageOf(cause));
  if (code === API.notStored) return /maximum|too? large/.test(messageOf(cause));
  return OUT_OF_STORAGE.has(code);
}
