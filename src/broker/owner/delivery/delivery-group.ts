import type { ShardState } from '../../../core/shard/state.ts';
import type { Lifecycle } from '../lifecycle.ts';
import type { LogGroup } from '../log/log-group.ts';
import { OwnershipCheck } from '../log/ownership-check.ts';
import type { OffloadGroup } from '../offload/offload-group.ts';
import type { OwnerOptions } from '../options.ts';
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
    options: Pick<
      OwnerOptions,
      | 'shard'
      | 'cache'
      | 'scheduler'
      | 'poisonDetector'
      | 'isAway'
      | 'reachableSince'
      | 'recoveryGraceUntil'
      | 'deliveryBlocked'
      | 'traces'
      | 'clock'
      | 'logger'
      | 'metrics'
    >,
    state: ShardState,
    { journal, readBarrier, outboxRelay }: LogGroup,
    { contents, packReader }: OffloadGroup,
    { ready, subscriptions, leaseTable, serialKeys, throttling }: QueueGroup,
    { watchBuffer }: StreamGroup,
    { transitions }: TaskGroup,
  ) {
    const { shard, cache, scheduler, poisonDetector, isAway, reachableSince, recoveryGraceUntil } = options;
    const { deliveryBlocked, traces, clock, logger, metrics } = options;
    const poll = (mailbox: number): void => this.dispatcher.poll(mailbox);
    this.poisonDetector = poisonDetector;
    this.replyQueues = new ReplyQueues({ state, subscriptions, isAway });
    this.prefetcher = new Prefetcher({
      state,
      ready,
      contents,
      packReader,
      cache,
      transitions,
      clock,
      logger,
      poll,
    });
    this.dispatcher = new Dispatcher({
      shard,
      state,
      ready,
      subscriptions,
      leaseTable,
      throttling,
      transitions,
      watchBuffer,
      journal,
      outboxRelay,
      readBarrier,
      replyQueues: this.replyQueues,
      prefetcher: this.prefetcher,
      affinity: new WorkerAffinity({ state, serialKeys, subscriptions }),
      ownership: new OwnershipCheck({ clock, journal, reachableSince }),
      poisonDetector,
      scheduler,
      recoveryGraceUntil,
      deliveryBlocked,
      traces,
      clock,
      metrics,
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
