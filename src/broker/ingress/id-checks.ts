import type { ChosenId } from '../../core/shard/id-verdict.ts';
import { IdVerdict } from '../../core/shard/id-verdict.ts';
import type { Done } from '../../std/done.ts';
import { HubError } from '../../std/errors.ts';

/** A {@link ChosenId} with the names that an error needs. */
export interface NamedId extends ChosenId {
  readonly id: string;
  readonly mailbox: string;
}

/** What the ingress asks the owners of shards about chosen ids. */
export interface IdChecks {
  /** Whether all brokers can read fingerprints. */
  readonly isSupported: boolean;
  /** Calls `done` once, with the {@link IdVerdict} of each task, when the owner has applied the record `sequence`. */
  check(shard: number, sequence: number, ids: readonly ChosenId[], done: Done<readonly number[]>): void;
  /** Whether a live broker serves the shard. */
  isServed(shard: number): boolean;
  /** The error if the shard has no room for more chosen ids. */
  full(shard: number): HubError | undefined;
}

/** The refusal of a task with this verdict, if any. `cause` is why there is no verdict. */
export function idRefusal(
  { id, mailbox }: NamedId,
  verdict: number | undefined,
  cause: HubError | undefined,
): HubError | undefined {
  if (verdict === IdVerdict.own) return undefined;
  if (verdict === IdVerdict.conflict) {
    const message = `task ${id} in ${mailbox} has another payload or another requester, so nothing was published; give this task an id of its own`;
    return new HubError('conflict', message, { field: 'task.id' });
  }
  const why = cause ? ` (${cause.message})` : '';
  const message = `it is not known yet whether another task has the id ${id}${why}; publish the same id again`;
  return new HubError('unavailable', message, { retryAfterMs: 200, cause });
}
