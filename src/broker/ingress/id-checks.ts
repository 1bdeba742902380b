import type { ChosenId } from '../../core/shard/id-verdict.ts';
import { IdVerdict } from '../../core/shard/id-verdict.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { HubError } from '../../std/errors.ts';

/** How long a task waits for the ids of its mailbox to move, and how often it looks, in milliseconds. */
const MOVE_WAIT_MS = 5000;
const MOVE_POLL_MS = 20;

/** How the task that has an id differs from the published one, by verdict. */
const CLASHES = new Map<number, string>([
  [IdVerdict.otherPayload, 'has another payload (the bytes differ, even if they encode the same value)'],
  [IdVerdict.otherRequester, 'has another requester'],
  [IdVerdict.schedule, 'is a schedule, which only a schedule can replace'],
  [IdVerdict.task, "is not a schedule, and a schedule can't replace it"],
]);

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
  /** Whether ids of the mailbox may be on their way to another shard. */
  areMoving(mailbox: string): boolean;
  /** Whether a live broker serves the shard. */
  isServed(shard: number): boolean;
  /** The error if the shard has no room for more chosen ids. */
  full(shard: number): HubError | undefined;
}

/** Calls `done` asynchronously when the ids of the mailbox have moved, or with an error if that takes too long. */
export function afterMove(
  checks: IdChecks,
  clock: Clock,
  mailbox: string,
  done: (error: HubError | undefined) => void,
  since = clock.elapsed(),
): void {
  clock.after(MOVE_POLL_MS, () => {
    if (!checks.areMoving(mailbox)) return done(undefined);
    if (clock.elapsed() - since < MOVE_WAIT_MS) return afterMove(checks, clock, mailbox, done, since);
    const message = `the ids of ${mailbox} are moving to another shard; publish the same id again`;
    done(new HubError('unavailable', message, { retryAfterMs: 200 }));
  });
}

/** The refusal of a task with this verdict, if any. `cause` is why there is no verdict. */
export function idRefusal(
  { id, mailbox }: NamedId,
  verdict: number | undefined,
  cause: HubError | undefined,
): HubError | undefined {
  if (verdict === IdVerdict.own) return undefined;
  const clash = verdict === undefined ? undefined : CLASHES.get(verdict);
  if (clash) {
    const subject = verdict === IdVerdict.task ? 'schedule' : 'task';
    const message = `task ${id} in ${mailbox} ${clash}, so nothing was published; give this ${subject} an id of its own`;
    return new HubError('conflict', message, { field: 'task.id' });
  }
  const why = cause ? ` (${cause.message})` : '';
  const message = `it is not known yet whether another task has the id ${id}${why}; publish the same id again`;
  return new HubError('unavailable', message, { retryAfterMs: 200, cause });
}
