import type { ShardState } from '../../../core/shard/state.ts';
import type { Lifecycle } from '../lifecycle.ts';
import type { LogGroup } from '../log/log-group.ts';
import { OwnershipCheck } from '../log/ownership-check.ts';
import type { OffloadGroup } from '../offload/offload-group.ts';
import type { GroupOptions } from '../options.ts';
import type { QueueGroup } from '../queues/queue-group.ts';
import type { StreamGroup } from '../streams/stream-group.ts';
import type { TaskGroup } from '../tasks/task-group.ts';
import { Dispatcher } from './dispatcher.ts';
import type { PoisonDetector } from './poison-detector.ts';
import { Prefetcher } from './prefetcher.ts';
import { ReplyQueues } from './reply-queues.ts';
import { WorkerAffinity } from './worker-affinity.ts';

/** Delivers the tasks and results of a shard to its attachments. */
export class DeliveryGroup implements Lifecycle {
  readonly dispatcher: Dispatcher;
  readonly replyQueues: ReplyQueues;
  readonly prefetcher: Prefetcher;
  /** Shared by all owners of a broker. */
  readonly poisonDetector: PoisonDetector;

  constructor(
    options: GroupOptions<
      | 'cache'
      | 'scheduler'
      | 'poisonDetector'
      | 'isAway'
      | 'reachableSince'
      | 'recoveryGraceUntil'
      | 'deliveryBlocked'
      | 'traces'
    >,
    state: ShardState,
    { logWriter, readBarrier, outboxRelay }: LogGroup,
    { contents, packReader }: OffloadGroup,
    { ready, subscriptions, leaseTable, partitions, serialKeys, throttling }: QueueGroup,
    { events, watchBuffer }: StreamGroup,
    { transitions, holds }: TaskGroup,
  ) {
    const poll = (mailbox: number): void => this.dispatcher.poll(mailbox);
    this.poisonDetector = options.poisonDetector;
    this.replyQueues = new ReplyQueues({
      ...options,
      state,
      subscriptions,
      dispatcher: () => this.dispatcher,
    });
    this.prefetcher = new Prefetcher({
      ...options,
      state,
      ready,
      contents,
      packReader,
      events,
      transitions,
      poll,
    });
    this.dispatcher = new Dispatcher({
      ...options,
      state,
      ready,
      subscriptions,
      leaseTable,
      partitions,
      throttling,
      transitions,
      events,
      watchBuffer,
      holds,
      logWriter,
      outboxRelay,
      readBarrier,
      replyQueues: this.replyQueues,
      prefetcher: this.prefetcher,
      affinity: new WorkerAffinity({ state, serialKeys, subscriptions }),
      ownership: new OwnershipCheck({ ...options, logWriter }),
    });
  }

  deliver(): void {
    this.dispatcher.open();
  }

  housekeep(): void {
    this.dispatcher.pollReplyQueues();
    this.prefetcher.housekeep();
  }

  leave(): void {
    this.dispatcher.close();
    this.prefetcher.close();
  }
}
