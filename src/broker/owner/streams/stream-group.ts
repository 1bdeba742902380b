import type { ShardState } from '../../../core/shard/state.ts';
import type { History } from '../../../history/history.ts';
import type { Lifecycle } from '../base/lifecycle.ts';
import type { LogGroup } from '../log/log-group.ts';
import type { OffloadGroup, OffloadGroupOptions } from '../offload/offload-group.ts';
import type { QueueGroup } from '../queues/queue-group.ts';
import { Archiver } from './archiver.ts';
import { CleanupWriter } from './cleanup-writer.ts';
import { EarlyChecks } from './early-checks.ts';
import { EventWaiters } from './event-waiters.ts';
import type { EventWriterOptions } from './event-writer.ts';
import { EventWriter } from './event-writer.ts';
import type { StreamLimits } from './stream-limits.ts';
import { StreamQuota } from './stream-quota.ts';
import { StreamRoom } from './stream-room.ts';
import { WaitQuestions } from './wait-questions.ts';
import { WaitWriter } from './wait-writer.ts';
import { WatchBuffer } from './watch-buffer.ts';

/** Options of {@link StreamGroup}. */
export interface StreamGroupOptions extends OffloadGroupOptions {
  readonly streamLimits: StreamLimits;
  readonly history: History;
  /** Whether the log is so full that no task may be delivered. */
  readonly deliveryBlocked: () => boolean;
}

/** Writes the events of tasks, serves their readers and watchers, and moves the records of ended tasks to the history. */
export class StreamGroup implements Lifecycle {
  readonly quota: StreamQuota;
  readonly events: EventWriter;
  readonly cleanups: CleanupWriter;
  readonly waitQuestions: WaitQuestions;
  readonly waitWriter: WaitWriter;
  readonly waiters: EventWaiters;
  readonly watchBuffer: WatchBuffer;
  readonly archiver: Archiver;
  private readonly room: StreamRoom;

  constructor(
    options: StreamGroupOptions,
    state: ShardState,
    { idKey, logWriter, outbox, uncommitted }: LogGroup,
    { contents, sealer }: OffloadGroup,
    { leaseTable, outages }: QueueGroup,
    { ledgerBytes }: Pick<EventWriterOptions, 'ledgerBytes'>,
  ) {
    const quota = (this.quota = new StreamQuota({ ...options, state, logWriter }));
    const room = (this.room = new StreamRoom({ state, quota, sealer }));
    const earlyChecks = new EarlyChecks(state, contents, options.clock);
    this.events = new EventWriter({
      ...options,
      earlyChecks,
      state,
      logWriter,
      leaseTable,
      outages,
      quota,
      room,
      ledgerBytes,
    });
    this.cleanups = new CleanupWriter({
      ...options,
      state,
      idKey,
      logWriter,
      outbox,
      uncommitted,
      quota,
      events: this.events,
    });
    const waitQuestions = (this.waitQuestions = new WaitQuestions(state, contents));
    this.waitWriter = new WaitWriter({
      state,
      leaseTable,
      quota,
      events: this.events,
      waitQuestions,
    });
    this.waiters = new EventWaiters(options.clock);
    this.watchBuffer = new WatchBuffer({ ...options, state, leaseTable });
    this.archiver = new Archiver({ ...options, state, logWriter, quota, contents });
  }

  serve(): void {
    this.archiver.open();
  }

  housekeep(): void {
    this.watchBuffer.prune();
    this.waiters.expire();
    this.room.housekeep();
    this.archiver.housekeep();
  }

  leave(): void {
    this.archiver.close();
  }

  stop(): void {
    this.waiters.stop();
  }
}
