import type { TaskStream } from '../../core/shard/task-streams.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { onValue } from '../../std/done.ts';
import type { EventPage } from '../../wire/native/streams/event-page.ts';
import { endedPage, livePage } from '../../wire/native/streams/event-page.ts';
import type { Progress } from '../owner/queues/consumer.ts';
import type { Owner } from '../owner/owner.ts';
import type { SharedPage } from '../owner/streams/event-waiters.ts';
import type { ProgressFanout } from '../sessions/progress.ts';

/** How long a progress report waits for a later report or an event, in milliseconds. This limits a reader's pages. */
const PROGRESS_DELAY_MS = 100;

/** A page of events, and whose they are. */
export interface EventsRead {
  readonly page: EventPage;
  /** `undefined` if only the outcome of the task is known. The page then has nothing but an incomplete end. */
  readonly requester: string | undefined;
  /** Set if the task is unfinished, and its owner is on this broker. */
  readonly place?: LiveTask;
}

/** What a reader has, and how it reads on. */
export interface Cursor {
  /** The number of the reader's last event. */
  readonly after: number;
  /** For a reader that asks for progress: the time of its last report, or 0. */
  readonly progressAtMs?: number | undefined;
  /** Whether the owner waits a few seconds for an event, instead of responding with an empty page. */
  readonly wait: boolean;
  /** Whether steps keep their results. Not possible with `wait`. */
  readonly withResults?: boolean;
  /** Only for the holder of the task: whether the page has the number of the chunks instead of them. */
  readonly omitOutput?: boolean;
  /** Whether this reader has got events of the task. A cursor that a client names may belong to an earlier task. */
  readonly hasEvents?: boolean;
  /** The place of the reader's last page, which saves finding the task again for each token. */
  readonly place?: LiveTask | undefined;
}

/**
 * An unfinished task in a shard of this broker, with the mailbox that its publisher has named. It does not refer to its owner,
 * which a stalled reader would keep in memory.
 */
export interface LiveTask extends TaskName {
  readonly requester: string;
  readonly shard: number;
  readonly slot: number;
  /** While the slot has this stream, it has the same task. */
  readonly stream: TaskStream | undefined;
}

/** Why a read has no page: the task may have ended or moved, or its owner has stopped. */
export type NoPage = 'changed' | 'stopped';

/** Reads the pages of unfinished tasks at their owners, and waits for their next events. */
export class LiveEvents {
  private readonly progress: ProgressFanout;
  private readonly clock: Clock;

  constructor(progress: ProgressFanout, clock: Clock) {
    this.progress = progress;
    this.clock = clock;
  }

  /** Reads the page that follows the cursor. */
  read(owner: Owner, task: LiveTask, cursor: Cursor, done: Done<EventsRead | NoPage>): void {
    const { slot, stream, requester } = task;
    const { after, wait, progressAtMs } = cursor;
    if (!wait || after < (stream?.count ?? 0)) return this.load(owner, task, cursor, done);
    const progressWait =
      progressAtMs === undefined
        ? undefined
        : this.waitForProgress(owner, task, progressAtMs, () =>
            done(undefined, this.withoutEvents(owner, task, cursor)),
          );
    owner.streams.waiters.add(slot, {
      wake: (result, shared) => {
        if (progressWait?.cancel() === false) return;
        if (result) {
          const end = { eventCount: stream?.count ?? 0, result, isResultComplete: true };
          done(undefined, { page: endedPage(undefined, end, after), requester });
        } else if (stream && after < stream.count && stream === owner.state.streams.get(slot))
          this.load(owner, task, cursor, done, shared);
        else done(undefined, 'changed');
      },
      drop: () => {
        if (progressWait?.cancel() !== false) done(undefined, 'stopped');
      },
    });
  }

  /** An empty page, which has any new progress if the reader has asked for that. */
  withoutEvents(owner: Owner, task: LiveTask, cursor: Cursor): EventsRead {
    return this.readOf(owner, task, cursor, livePage(undefined, cursor.after));
  }

  private load(
    owner: Owner,
    task: LiveTask,
    cursor: Cursor,
    done: Done<EventsRead>,
    shared: SharedPage = {},
  ): void {
    const { after, withResults } = cursor;
    if (shared.page?.firstNumber === after + 1)
      return done(undefined, this.readOf(owner, task, cursor, shared.page));
    const respond = (loaded: TaskStream | undefined): void =>
      done(undefined, this.readOf(owner, task, cursor, (shared.page = livePage(loaded, after, withResults))));
    owner.offload.contents.loadEvents(task.slot, after, onValue(done, respond), withResults);
  }

  private readOf(owner: Owner, task: LiveTask, { progressAtMs }: Cursor, events: EventPage): EventsRead {
    const page =
      progressAtMs === undefined ? events : events.withProgress(this.newProgress(owner, task, progressAtMs));
    return { page, requester: task.requester, place: task };
  }

  /** The latest report, unless the reader has it, or it belongs to another requester's earlier task with this id. */
  private newProgress(
    owner: Owner,
    { mailbox, id, requester, slot }: LiveTask,
    knownAtMs: number,
  ): Progress | undefined {
    const latest = this.progress.of(mailbox, id, { owner, slot });
    // An event bus agent may report the time 0, which in a page means that there is no report.
    if (latest?.requester !== requester || !latest.updatedAtMs) return undefined;
    return Number(latest.updatedAtMs) === knownAtMs ? undefined : latest;
  }

  /** Calls `onProgress` once, shortly after the task has new progress. `cancel` returns false if that has happened. */
  private waitForProgress(
    owner: Owner,
    task: LiveTask,
    knownAtMs: number,
    onProgress: () => void,
  ): { cancel(): boolean } {
    let timer: Timer | undefined;
    let isWaiting = true;
    const cancel = (): boolean => {
      const wasWaiting = isWaiting;
      isWaiting = false;
      timer?.cancel();
      unwatch();
      return wasWaiting;
    };
    const check = (): void => {
      if (timer || !this.newProgress(owner, task, knownAtMs)) return;
      timer = this.clock.after(PROGRESS_DELAY_MS, () => {
        cancel();
        onProgress();
      });
    };
    const unwatch = this.progress.watch(task.mailbox, task.id, check);
    check();
    return { cancel };
  }
}
