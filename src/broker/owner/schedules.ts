import type { IdKey } from '../../std/hash/id-hash.ts';
import type { ShardState } from '../../core/shard/state.ts';
import { Flag, Kind, NONE } from '../../core/shard/task-table.ts';
import { runId, CronSchedule } from '../../core/cron.ts';
import type { Logger } from '../../std/logger.ts';
import { encodeEntry, entryBody, entryHash, entryHead, entryMaxAttempts } from '../../wire/records/entry.ts';
import { LAST_MS, runOf, taskHash } from '../../wire/native/task-scan.ts';
import { PendingTransition, type Uncommitted } from './uncommitted.ts';
import { fieldsOf } from './task-fields.ts';
import type { LeaseTable } from './lease-table.ts';
import type { Journal } from './journal.ts';
import type { OutboxWriter } from './outbox-writer.ts';

/** What a run takes over from its schedule. */
const INHERITED = Flag.answers | Flag.runLimit;

/** How long to wait if the times of a schedule can't be read here, in milliseconds. */
const UNREADABLE_MS = 3_600_000;

/** Options of {@link Schedules}. */
export interface SchedulesOptions {
  readonly shard: number;
  readonly idKey: IdKey;
  readonly state: ShardState;
  readonly journal: Journal;
  readonly parcels: OutboxWriter;
  readonly decisions: Uncommitted;
  readonly holders: LeaseTable;
  readonly logger: Logger;
}

/**
 * Lets tasks repeat. A schedule stays in its mailbox, and makes an ordinary task at each of its times: a run. One record
 * has the run, as a parcel, and when the next one is due. So a crash neither skips a run nor repeats it.
 */
export class Schedules {
  private readonly options: SchedulesOptions;

  constructor(options: SchedulesOptions) {
    this.options = options;
  }

  /**
   * A schedule has waited for long enough. Makes one run, however many times have passed, and none while the last one
   * has not ended.
   */
  due(slot: number, now: number): void {
    const { state, journal, decisions, shard, logger } = this.options;
    const { tasks } = state;
    const { id, repeat, ttlMs } = fieldsOf(state, slot);
    const last = tasks.accepted[slot]!;
    let [latest, next] = [last, now + UNREADABLE_MS];
    try {
      const times = new CronSchedule(repeat!);
      // After the clock was set back, the last run is yet to come.
      if (tasks.notBefore[slot]! <= now || last > now) latest = times.last(now);
      next = Math.min(times.next(now), LAST_MS);
    } catch (error) {
      // The broker that has accepted it may know more time zones.
      logger.error({ shard, task: id, error }, 'a task does not repeat here: its times can not be read');
    }
    const runs = latest !== last && !this.isLive(slot, runId(id, last));
    if (runs) this.run(slot, runId(id, latest), ttlMs, now);
    journal.record.repeat(tasks.order[slot]!, tasks.tag[slot]!, slot, runs ? latest : last, next);
    journal.touch();
    decisions.decided[slot] = PendingTransition.returning;
  }

  private run(slot: number, id: string, ttlMs: number, now: number): void {
    const { shard, state, parcels } = this.options;
    const { tasks, batches, mailboxes, types } = state;
    const record = batches.bytes(tasks.batch[slot]!);
    const offset = tasks.offset[slot]!;
    const mailbox = mailboxes.name(tasks.mailbox[slot]!);
    const head = entryHead(Kind.task, tasks.priority[slot]!, this.hash(mailbox, id));
    head.flags = tasks.flags[slot]! & INHERITED;
    head.maxAttempts = entryMaxAttempts(record, offset);
    if (ttlMs > 0) head.deadline = Math.min(LAST_MS, now + ttlMs);
    const entry = encodeEntry(head, runOf(entryBody(record, offset), id));
    parcels.send({ destination: shard, mailbox, type: types.text(tasks.type[slot]!), entry }, now);
  }

  /** Whether a task with this id is in the mailbox of the schedule, or on its way there, and has not ended. */
  private isLive(schedule: number, id: string): boolean {
    const { state, holders } = this.options;
    const hash = this.hash(state.mailboxes.name(state.tasks.mailbox[schedule]!), id);
    const entry = state.dedup.find(hash[0]!, hash[1]!, hash[2]!, hash[3]!);
    if (entry < 0)
      return state.outbox.has((parcel) => entryHash(parcel.entry, 0).every((word, at) => word === hash[at]));
    const slot = state.dedup.slot(entry);
    return slot !== NONE && !holders.isOver(slot);
  }

  private hash(mailbox: string, id: string): Uint32Array {
    const hash = new Uint32Array(4);
    taskHash(this.options.idKey, mailbox, id, hash);
    return hash;
  }
}
