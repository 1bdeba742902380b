import type { IsKeyMoving } from '../../../core/shard/moving-keys.ts';
import { Flag, KEY_FLAGS, Kind } from '../../../core/shard/task-table.ts';
import { runId, CronSchedule, firstSkipped } from '../../../core/cron.ts';
import { bareName, nameOfNamespace, namespaceOf } from '../../../core/namespace.ts';
import type { SerialKeys } from '../../../core/shard/serial-keys.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import { HubError } from '../../../std/errors.ts';
import { BusyPolicy } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import type { Logger } from '../../../std/logger.ts';
import {
  encodeEntry,
  entryBody,
  entryFlags,
  entryHead,
  entryMaxAttempts,
} from '../../../wire/records/entry.ts';
import { runOf } from '../../../wire/native/tasks/schedule.ts';
import { MAX_DATE_MS, taskHash } from '../../../wire/native/tasks/task-scan.ts';
import { PendingTransition, type Uncommitted } from '../log/uncommitted.ts';
import { scheduleCountersOf } from '../base/mailbox-labels.ts';
import type { OwnerTraces } from '../base/traces.ts';
import { runKeyOf } from '../base/serial-key.ts';
import { UnfinishedRuns, type UnfinishedRunsOptions } from './unfinished-runs.ts';
import { fieldsOf, keysOf } from '../base/task-fields.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { OutboxWriter } from '../log/outbox-writer.ts';
import type { TaskTimers } from '../queues/task-timers.ts';

/** The flags that a run inherits from its schedule. */
const INHERITED = Flag.wantsResult | Flag.runLimit | KEY_FLAGS | Flag.busyPolicy;

/** The retry interval for a schedule that this broker can't evaluate, in milliseconds. */
const UNSUPPORTED_RETRY_MS = 3_600_000;

/** The retry interval for a schedule that waits for a migration, in milliseconds. */
const MOVING_RETRY_MS = 250;

const MINUTE_MS = 60_000;

/** Why a schedule has skipped its latest occurrences, and the first of them, in Unix milliseconds. */
interface Skip {
  readonly cause: 'unfinished' | 'busy';
  readonly since: number;
}

/** Options of {@link Schedules}. */
export interface SchedulesOptions extends UnfinishedRunsOptions {
  readonly logWriter: LogWriter;
  readonly outbox: OutboxWriter;
  readonly uncommitted: Uncommitted;
  readonly serialKeys: SerialKeys;
  readonly metrics: Metrics;
  readonly timers: TaskTimers;
  readonly isKeyMoving: IsKeyMoving;
  readonly isMisplaced: (slot: number) => boolean;
  readonly traces: OwnerTraces | undefined;
  readonly logger: Logger;
}

/**
 * Creates the runs of schedules. A schedule stays in its mailbox, and creates an ordinary task (a run) at each
 * occurrence. One record holds both the run, as an outbox message, and the next due time, so a crash neither skips nor
 * repeats a run.
 */
export class Schedules {
  private readonly options: SchedulesOptions;
  /** Recorded at each occurrence, because evaluating a cron expression is slow. `unknown`: this owner has seen none. */
  private readonly skips = new Map<number, Skip | 'unknown'>();
  private readonly runs: UnfinishedRuns;

  constructor(options: SchedulesOptions) {
    this.options = options;
    this.runs = new UnfinishedRuns(options);
  }

  /** Call after a replay. */
  restore(): void {
    this.runs.restore();
  }

  /** The slots of the schedules that may be skipping occurrences. {@link skippedSince} decides. */
  get maybeSkipping(): Iterable<number> {
    return this.skips.keys();
  }

  /** Call when a schedule is new to this owner. */
  adopt(slot: number): void {
    this.skips.set(slot, 'unknown');
  }

  /** Call when a schedule leaves the shard. */
  clear(slot: number): void {
    this.skips.delete(slot);
  }

  /** Whether the next {@link skippedSince} may evaluate the cron expression. */
  isUnknown(slot: number): boolean {
    return this.skips.get(slot) === 'unknown';
  }

  /**
   * The first occurrence that a schedule has skipped because of a run that has still not ended, or of a serial key that is
   * still busy; otherwise 0.
   */
  skippedSince(slot: number): number {
    const known = this.skips.get(slot);
    if (!known) return 0;
    const hasRun = this.unfinishedRun(slot) !== undefined;
    const skip = known === 'unknown' ? this.earlierSkip(slot, hasRun) : known;
    if (!skip || !(skip.cause === 'busy' ? this.isKeyBusy(slot) : hasRun)) {
      this.skips.delete(slot);
      return 0;
    }
    this.skips.set(slot, skip);
    // The busy policy has yet to reject that run, or has found the key free after all.
    return skip.cause === 'busy' && hasRun ? 0 : skip.since;
  }

  /** The skip that the state shows, for a schedule whose latest occurrence another owner has handled. */
  private earlierSkip(slot: number, hasRun: boolean): Skip | undefined {
    const { state } = this.options;
    const last = state.tasks.accepted[slot]!;
    if (!hasRun) return this.runs.wasRejected(slot) ? { cause: 'busy', since: last } : undefined;
    const since = firstSkipped(fieldsOf(state, slot).repeat!, last, state.tasks.notBefore[slot]!);
    return since > 0 ? { cause: 'unfinished', since } : undefined;
  }

  /** The id of a run of the schedule that has not ended, also one from before a change of the schedule. */
  unfinishedRun(slot: number): string | undefined {
    return this.runs.of(slot);
  }

  /**
   * Call when a schedule is due. Creates one run, however many occurrences have passed, and none while the previous run
   * is live. If that run or the schedule is still in the former shard of the mailbox, the schedule stays due.
   */
  due(slot: number, now: number): void {
    const { state, shard, logger, timers } = this.options;
    const { tasks } = state;
    const { id, repeat, ttlMs } = fieldsOf(state, slot);
    const last = tasks.accepted[slot]!;
    // A run that migrates would precede the earlier tasks of its serial key in the new shard.
    if (this.isMoving(slot)) return timers.after(slot, MOVING_RETRY_MS);
    let [latest, next] = [last, now + UNSUPPORTED_RETRY_MS];
    try {
      const times = new CronSchedule(repeat!);
      // After the clock was set back, the time of the last run is in the future.
      if (tasks.notBefore[slot]! <= now || last > now) latest = times.last(now);
      next = Math.min(times.next(now), MAX_DATE_MS);
    } catch (error) {
      // The broker that accepted the schedule may know more time zones.
      logger.error(
        { shard, task: id, error },
        'a schedule does not run on this broker: its cron expression or time zone is not supported',
      );
    }
    if (latest === last) return this.setTimes(slot, last, next);
    const unfinished = this.unfinishedRun(slot);
    if (unfinished || this.isKeyBusy(slot)) this.reportSkip(slot, latest, next, unfinished);
    else this.skips.delete(slot);
    // The busy policy rejects the run of a busy key.
    if (!unfinished) this.run(slot, runId(id, latest), ttlMs, now);
    this.setTimes(slot, unfinished ? last : latest, next);
  }

  /**
   * Creates a run of a schedule without a pending transition, and returns its id. The run counts as the latest one, so
   * occurrences are skipped until it ends. The next due time stays.
   *
   * @throws HubError `precondition` or `unavailable` if there can be no run now.
   */
  runNow(slot: number, now: number): string {
    const { state, idKey } = this.options;
    const { tasks } = state;
    const { id: schedule, ttlMs } = fieldsOf(state, slot);
    const unfinished = this.unfinishedRun(slot);
    if (unfinished) throw refusal(`its run ${unfinished} has not ended; wait for that run, or cancel it`);
    if (this.isKeyBusy(slot))
      throw refusal('its serial key is busy, and it has the busy policy reject; try again later');
    if (this.isMoving(slot))
      throw new HubError('unavailable', 'the schedule is being moved to another shard; try again', {
        retryAfterMs: 1000,
      });
    // In both cases, two runs could get the same id.
    if (tasks.notBefore[slot]! <= now) throw refusal('an occurrence is due, and is about to run');
    const id = runId(schedule, now);
    if (state.dedup.findHash(taskHash(idKey, state.mailboxes.name(tasks.mailbox[slot]!), id)) >= 0)
      throw refusal(`it has already run in this second, as ${id}; try again`);
    this.skips.delete(slot);
    this.run(slot, id, ttlMs, now);
    this.setTimes(slot, now, tasks.notBefore[slot]!);
    return id;
  }

  private run(slot: number, id: string, ttlMs: number, now: number): void {
    const { shard, idKey, state, outbox, traces, metrics } = this.options;
    // Creates the counters, so that Prometheus sees the first skip as an increase.
    scheduleCountersOf(metrics, state, slot);
    const { tasks, batches, mailboxes, types } = state;
    const record = batches.bytes(tasks.batch[slot]!);
    const offset = tasks.offset[slot]!;
    const mailbox = mailboxes.name(tasks.mailbox[slot]!);
    const head = entryHead(Kind.task, tasks.priority[slot]!, taskHash(idKey, mailbox, id));
    head.flags = entryFlags(record, offset) & INHERITED;
    head.maxAttempts = entryMaxAttempts(record, offset);
    if (ttlMs > 0) head.deadline = Math.min(MAX_DATE_MS, now + ttlMs);
    const task = runOf(entryBody(record, offset), id);
    const entry = encodeEntry(head, traces?.inNewTrace(task) ?? task);
    const message = { destination: shard, mailbox, type: types.text(tasks.type[slot]!), entry };
    this.runs.sent(mailbox, id, outbox.send(message, now));
  }

  /** Whether a run would be rejected, because another task has its serial key. */
  private isKeyBusy(slot: number): boolean {
    const { state, serialKeys, leaseTable } = this.options;
    const { ifBusy, serialKey } = keysOf(state, slot);
    if (ifBusy !== BusyPolicy.REJECT) return false;
    const mailbox = state.mailboxes.name(state.tasks.mailbox[slot]!);
    return serialKeys.slotsOf(mailbox, serialKey).some((other) => !leaseTable.hasEnded(other));
  }

  /** Whether the schedule or one of its runs is still in the former shard of the mailbox. */
  private isMoving(slot: number): boolean {
    const { state, isKeyMoving, isMisplaced } = this.options;
    const { id } = fieldsOf(state, slot);
    const mailbox = state.mailboxes.name(state.tasks.mailbox[slot]!);
    const keys = [runKeyOf(id), runId(id, state.tasks.accepted[slot]!)];
    return isMisplaced(slot) || keys.some((key) => isKeyMoving(mailbox, key));
  }

  private setTimes(slot: number, last: number, next: number): void {
    const { state, logWriter, uncommitted } = this.options;
    logWriter.record.repeat(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot, last, next);
    logWriter.touch();
    uncommitted.begin(slot, PendingTransition.requeuing);
  }

  /** Records, counts and logs an occurrence that is skipped, because of the unfinished `run` or else a busy key. */
  private reportSkip(slot: number, due: number, next: number, run: string | undefined): void {
    const { state, metrics, logger } = this.options;
    const cause = run ? 'unfinished' : 'busy';
    scheduleCountersOf(metrics, state, slot)?.[cause].add();
    const { id, to, repeat } = fieldsOf(state, slot);
    const earlier = firstSkipped(repeat!, state.tasks.accepted[slot]!, due);
    const known = this.skips.get(slot);
    if (known === 'unknown' || known?.cause !== cause)
      this.skips.set(slot, { cause, since: (run && earlier) || due });
    // A schedule with seconds logs its first skip, and then the last one of each minute.
    const isLastOfMinute = Math.floor(due / MINUTE_MS) !== Math.floor(next / MINUTE_MS);
    if (!isLastOfMinute && earlier > 0) return;
    const names = { namespace: nameOfNamespace(namespaceOf(to)), mailbox: bareName(to), task: id };
    logger.warn(
      { ...names, occurrence: new Date(due).toISOString(), run },
      `a schedule has skipped an occurrence, because ${run ? 'its previous run has not ended' : 'its serial key is busy'}`,
    );
  }
}

function refusal(cause: string): HubError {
  return new HubError('precondition', `the schedule can't run now: ${cause}`);
}
