import { HubError } from '../../../std/errors.ts';

const LIMIT = 'limits.journalBytes';
const WAIT_MS = 10;

/** The refusal of a change that waits briefly for events to be stored or read. Nothing has failed. */
export class StorageWait extends HubError {
  constructor(message: string) {
    super('exhausted', `${message} (${LIMIT})`, { limit: LIMIT, retryAfterMs: WAIT_MS });
  }
}
