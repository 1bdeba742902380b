import type { ShardState } from '../../../core/shard/state.ts';
import type { Lifecycle } from '../lifecycle.ts';
import type { LogGroup } from '../log/log-group.ts';
import type { OffloadGroup } from '../offload/offload-group.ts';
import type { OwnerOptions } from '../options.ts';
import type { QueueGroup } from '../queues/queue-group.ts';
import { Archiver } from './archiver.ts';
import { EventWaiters } from './event-waiters.ts';
import type { EventWriterOptions } from './event-writer.ts';
import { EventWriter } from './event-writer.ts';
import { StreamQuota } from './stream-quota.ts';
import { WatchBuffer } from './watch-buffer.ts';

/** Writes the events of tasks, serves their readers and watchers, and moves the records of ended tasks to the history. */
export class StreamGroup implements Lifecycle {
  readonly quota: StreamQuota;
  readonly events: EventWriter;
  readonly waiters: EventWaiters;
  readonly watchBuffer: WatchBuffer;
  readonly archiver: Archiver;

  constructor(
    options: Pick<
      OwnerOptions,
      'shard' | 'log' | 'streamLimits' | 'deliveryBlocked' | 'history' | 'clock' | 'logger' | 'metrics'
    >,
    state: ShardState,
    { journal }: LogGroup,
    { contents }: OffloadGroup,
    { leaseTable }: QueueGroup,
    { ledgerBytes }: Pick<EventWriterOptions, 'ledgerBytes'>,
  ) {
    const { shard, log, streamLimits, deliveryBlocked, history, clock, logger, metrics } = options;
    const quota = (this.quota = new StreamQuota({
      shard,
      log,
      state,
      journal,
      streamLimits,
      deliveryBlocked,
    }));
    this.events = new EventWriter({ state, journal, leaseTable, quota, metrics, ledgerBytes });
    this.waiters = new EventWaiters(clock);
    this.watchBuffer = new WatchBuffer({ state, clock, leaseTable });
    this.archiver = new Archiver({ state, journal, quota, contents, history, clock, logger, metrics });
  }

  serve(): void {
    this.archiver.open();
  }

  housekeep(): void {
    this.watchBuffer.prune();
    this.waiters.expire();
    this.archiver.housekeep();
  }

  leave(): void {
    this.archiver.close();
  }
}
