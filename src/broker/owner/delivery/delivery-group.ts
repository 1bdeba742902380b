import type { ShardState } from '../../../core/shard/state.ts';
import type { Lifecycle } from '../base/lifecycle.ts';
import type { LogGroup } from '../log/log-group.ts';
import type { OwnershipCheckOptions } from '../log/ownership-check.ts';
import { OwnershipCheck } from '../log/ownership-check.ts';
import type { OffloadGroup } from '../offload/offload-group.ts';
import type { PoisonDetector } from '../queues/poison-detector.ts';
import type { QueueGroup } from '../queues/queue-group.ts';
import type { StreamGroup } from '../streams/stream-group.ts';
import type { TaskGroup, TaskGroupOptions } from '../tasks/task-group.ts';
import { DeliveryWriter } from './delivery-writer.ts';
import { Dispatcher } from './dispatcher.ts';
import { ListenerDelivery } from './listener-delivery.ts';
import type { NamespaceScheduler } from './namespace-scheduler.ts';
import { Prefetcher } from './prefetcher.ts';
import { ReplyQueues } from './reply-queues.ts';
import { WorkerAffinity } from './worker-affinity.ts';
import { WorkerChooser } from './worker-chooser.ts';
import { WorkerHealth } from './worker-health.ts';

/** Options of {@link DeliveryGroup}. */
export interface DeliveryGroupOptions extends TaskGroupOptions {
  /** Shared by all owners of a broker. */
  readonly scheduler: NamespaceScheduler;
  readonly cluster: OwnershipCheckOptions['cluster'];
}

/** Delivers the tasks and results of a shard to its attachments. */
export class DeliveryGroup implements Lifecycle {
  readonly dispatcher: Dispatcher;
  readonly chooser: WorkerChooser;
  readonly health: WorkerHealth;
  readonly replyQueues: ReplyQueues;
  readonly prefetcher: Prefetcher;
  /** Shared by all owners of a broker. */
  readonly poisonDetector: PoisonDetector;

  constructor(
    options: DeliveryGroupOptions,
    state: ShardState,
    { logWriter, readBarrier, outboxRelay }: LogGroup,
    { contents, packReader }: OffloadGroup,
    { ready, subscriptions, leaseTable, partitions, serialKeys, throttling }: QueueGroup,
    { events, watchBuffer }: StreamGroup,
    { transitions, attempts, expiry, replies, holds, requeues }: TaskGroup,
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
    const { prefetcher, replyQueues } = this;
    const parts = {
      ...options,
      state,
      ready,
      subscriptions,
      leaseTable,
      partitions,
      transitions,
      attempts,
      prefetcher,
    };
    const health = (this.health = new WorkerHealth(parts));
    const affinity = new WorkerAffinity({ state, serialKeys, subscriptions });
    const chooser = (this.chooser = new WorkerChooser({ ...parts, holds, health, affinity }));
    const writer = new DeliveryWriter({ ...parts, events, watchBuffer, requeues });
    const unparkAndPoll = (mailbox: number): void => this.dispatcher.unparkAndPoll(mailbox);
    this.dispatcher = new Dispatcher({
      ...parts,
      expiry,
      throttling,
      logWriter,
      outboxRelay,
      readBarrier,
      replyQueues,
      chooser,
      writer,
      listeners: new ListenerDelivery({ ...parts, replies, writer, unparkAndPoll }),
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
