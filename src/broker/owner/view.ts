import type { ReadyQueues } from '../../core/shard/ready-queues.ts';
import type { RecentDuplicates } from '../../core/shard/recent-duplicates.ts';
import type { SerialKeys } from '../../core/shard/serial-keys.ts';
import type { Only, StateView, Without } from '../../core/shard/state-view.ts';
import type { Subscriptions } from '../../core/shard/subscription.ts';
import type { Consumer } from './queues/consumer.ts';
import type { Dispatcher } from './delivery/dispatcher.ts';
import type { PoisonDetector } from './queues/poison-detector.ts';
import type { WorkerChooser } from './delivery/worker-chooser.ts';
import type { WorkerHealth } from './delivery/worker-health.ts';
import type { ReadBarrier } from './log/read-barrier.ts';
import type { Uncommitted } from './log/uncommitted.ts';
import type { Sealer } from './offload/sealer.ts';
import type { Owner } from './owner.ts';
import type { Audience } from './queues/audience.ts';
import type { Gate } from './queues/gate.ts';
import type { KeyUsage } from './queues/key-usage.ts';
import type { LeaseTable } from './queues/lease-table.ts';
import type { Outages } from './queues/outages.ts';
import type { PartitionWorkers } from './queues/partition-workers.ts';
import type { Throttling } from './queues/throttling.ts';
import type { EventWaiters } from './streams/event-waiters.ts';
import type { EventWriter } from './streams/event-writer.ts';
import type { StreamQuota } from './streams/stream-quota.ts';
import type { WatchBuffer } from './streams/watch-buffer.ts';
import type { Attempts } from './tasks/attempts.ts';
import type { FailureWriter } from './tasks/failure-writer.ts';
import type { Holds } from './tasks/holds.ts';
import type { Migrator } from './tasks/migrator.ts';
import type { Replies } from './tasks/replies.ts';
import type { Schedules } from './tasks/schedules.ts';
import type { TreeWriter } from './trees/tree-writer.ts';

/**
 * What a query may use of an {@link Owner}: nothing that changes a task or writes to the log. An `Owner` is assignable
 * to this type, so a view costs nothing at run time.
 */
export interface OwnerView extends Only<
  Owner,
  'shard' | 'begunAt' | 'currentEpoch' | 'serving' | 'isDelivering' | 'deliveryBlocked' | 'isKnown'
> {
  readonly state: StateView;
  readonly log: Only<Owner['log'], 'idKey' | 'appliedBytes'> & {
    readonly readBarrier: Only<ReadBarrier, 'waitFor' | 'waitForEnd'>;
    readonly uncommitted: Only<Uncommitted, 'transition' | 'deliveredAt'>;
    readonly duplicates: Only<RecentDuplicates, 'statusOf'>;
  };
  readonly offload: Only<Owner['offload'], 'contents'> & { readonly sealer: Only<Sealer, 'pendingBlobs'> };
  readonly queues: {
    readonly ready: Only<
      ReadyQueues,
      'count' | 'blockedCount' | 'isBlocked' | 'has' | 'ahead' | 'oldest' | 'peek'
    >;
    readonly subscriptions: Without<
      Subscriptions<Consumer>,
      'nextId' | 'add' | 'remove' | 'credited' | 'choose'
    >;
    readonly partitions: { of(mailbox: number): Only<PartitionWorkers, 'hasCandidate'> | undefined };
    readonly audience: Only<Audience, 'size' | 'namespaces'>;
    readonly leaseTable: LeaseTableView;
    readonly serialKeys: Only<SerialKeys, 'queueOf' | 'slotsOf'>;
    readonly throttling: ThrottlingView;
    readonly outages: Only<Outages, 'isPostponed' | 'isEmpty'>;
  };
  readonly streams: {
    readonly quota: Only<StreamQuota, 'fill' | 'recordsFull'>;
    readonly events: Only<EventWriter, 'count'>;
    readonly waiters: Only<EventWaiters, 'add'>;
    readonly watchBuffer: Only<WatchBuffer, 'read'>;
  };
  readonly trees: { readonly writer: Only<TreeWriter, 'ledgerOf'> };
  readonly tasks: Only<Owner['tasks'], 'arrivals' | 'deadLetterIndex'> & {
    readonly attempts: Only<Attempts, 'defaultMaxAttempts' | 'failureOf'>;
    readonly replies: Only<
      Replies,
      'pendingReply' | 'findPendingReply' | 'findReplied' | 'uncommittedOutcome'
    >;
    readonly holds: Only<Holds, 'count'>;
    readonly schedules: Only<Schedules, 'maybeSkipping' | 'isUnknown' | 'skippedSince' | 'unfinishedRun'>;
    readonly failures: Only<FailureWriter, 'listOf'>;
    readonly migrator: Only<Migrator, 'isBusy' | 'heldBack'>;
  };
  readonly delivery: {
    readonly dispatcher: Only<Dispatcher, 'canDeliver'>;
    readonly chooser: Only<WorkerChooser, 'tiers' | 'choice' | 'setAsideFor'>;
    readonly health: Only<WorkerHealth, 'setAside' | 'errorOf'>;
    readonly poisonDetector: Only<PoisonDetector, 'accepts'>;
  };
}

interface LeaseTableView extends Only<
  LeaseTable,
  | 'isLeased'
  | 'hasEnded'
  | 'holderOf'
  | 'since'
  | 'consumer'
  | 'executor'
  | 'agentOf'
  | 'attempts'
  | 'delivery'
  | 'heldBy'
  | 'forEach'
  | 'count'
> {
  readonly windows: Only<LeaseTable['windows'], 'isWaiting'>;
}

type GateView = Only<Gate, 'isBackingOff' | 'heldMs' | 'isProbing' | 'usageOf' | 'wait' | 'waitsForCost'> & {
  readonly keys: { find(slot: number): Only<KeyUsage, 'name' | 'hasClaims' | 'wait'> | undefined };
};

interface ThrottlingView extends Only<Throttling, 'isPaused'> {
  gate(mailbox: number): GateView | undefined;
  existingGate(name: string): GateView | undefined;
}
