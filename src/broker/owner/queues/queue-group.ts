import { FairTurns } from '../../../core/shard/fair-turns.ts';
import { ReadyQueues } from '../../../core/shard/ready-queues.ts';
import { SerialKeys } from '../../../core/shard/serial-keys.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Subscriptions } from '../../../core/shard/subscription.ts';
import type { Consumer } from '../delivery/consumer.ts';
import type { Lifecycle } from '../lifecycle.ts';
import type { LogGroup } from '../log/log-group.ts';
import type { GroupOptions } from '../options.ts';
import { serialKeyOf } from '../tasks/serial-key.ts';
import { keysOf } from '../tasks/task-fields.ts';
import { TaskTimers } from '../tasks/task-timers.ts';
import { AbortedLeases } from './aborted-leases.ts';
import { Audience } from './audience.ts';
import type { KeySchedulerOptions } from './key-scheduler.ts';
import { KeyScheduler } from './key-scheduler.ts';
import { LeaseSlots } from './lease-slots.ts';
import type { LeaseTableOptions } from './lease-table.ts';
import { LeaseTable } from './lease-table.ts';
import { Outages } from './outages.ts';
import type { PartitionsOptions } from './partitions.ts';
import { Partitions } from './partitions.ts';
import { StepReservations } from './step-reservations.ts';
import { Throttling } from './throttling.ts';

/** The calls from the queues to groups that are built later. */
interface QueueCallbacks
  extends
    Pick<KeySchedulerOptions, 'mark' | 'poll'>,
    Pick<PartitionsOptions, 'answered' | 'unparkAndPoll'>,
    Pick<LeaseTableOptions, 'freed' | 'reclaimed' | 'aborted' | 'ended'> {
  /** A number that is equal for tasks that avoid the same workers. */
  readonly failureClass: (slot: number) => number;
  /** Gets the slots of the tasks whose timers have expired. */
  readonly timersFired: (slots: Iterable<number>) => void;
}

/** Tracks which tasks wait, who is attached and who holds which task, and enforces serial keys and throttles. */
export class QueueGroup implements Lifecycle {
  readonly ready: ReadyQueues;
  readonly timers: TaskTimers;
  readonly subscriptions: Subscriptions<Consumer>;
  readonly audience: Audience;
  readonly leaseTable: LeaseTable;
  readonly leaseSlots: LeaseSlots;
  readonly partitions: Partitions;
  readonly abortedLeases: AbortedLeases;
  readonly serialKeys: SerialKeys;
  readonly keyScheduler: KeyScheduler;
  readonly throttling: Throttling;
  readonly outages: Outages;
  readonly stepReservations: StepReservations;

  constructor(
    options: GroupOptions<
      | 'balance'
      | 'delivery'
      | 'shardMap'
      | 'abortGraceMs'
      | 'poisonDetector'
      | 'isKeyMoving'
      | 'throttles'
      | 'reportUsage'
    >,
    state: ShardState,
    { logWriter, uncommitted }: LogGroup,
    {
      mark,
      poll,
      unparkAndPoll,
      answered,
      freed,
      reclaimed,
      aborted,
      ended,
      failureClass,
      timersFired,
    }: QueueCallbacks,
  ) {
    const serialKeys = (this.serialKeys = new SerialKeys(state, (slot) => serialKeyOf(state, slot)));
    const fairTurns = new FairTurns(state, (slot) => keysOf(state, slot));
    const ready = (this.ready = new ReadyQueues(state, serialKeys, fairTurns, failureClass));
    const timers = (this.timers = new TaskTimers(state, options.clock, timersFired));
    const subscriptions = (this.subscriptions = new Subscriptions(options.balance));
    const abortedLeases = (this.abortedLeases = new AbortedLeases(options));
    const leaseTable = (this.leaseTable = new LeaseTable({
      ...options,
      state,
      ready,
      timers,
      subscriptions,
      uncommitted,
      logWriter,
      maxRunMs: options.delivery.maxRunMs,
      allowsReclaim: (slot) => this.keyScheduler.allowsReclaim(slot),
      reclaimed: (slot) => {
        this.keyScheduler.reclaimed(slot);
        this.throttling.reclaimed(slot);
        this.leaseSlots.restore(slot);
        reclaimed(slot);
      },
      aborted: (slot) => {
        this.throttling.aborted(slot);
        this.keyScheduler.aborted(slot);
        aborted(slot);
      },
      freed,
      ended: (slot) => {
        this.throttling.ended(slot);
        ended(slot);
        mark(state.tasks.mailbox[slot]!);
      },
    }));
    const { windows } = leaseTable;
    this.partitions = new Partitions({ ...options, state, ready, windows, answered, unparkAndPoll });
    this.audience = new Audience(state, subscriptions);
    this.keyScheduler = new KeyScheduler({
      ...options,
      state,
      serialKeys,
      ready,
      leaseTable,
      uncommitted,
      abortedLeases,
      mark,
      poll,
    });
    this.throttling = new Throttling({ ...options, state, leaseTable, abortedLeases, poll });
    this.outages = new Outages({ ...options, state, timers, throttling: this.throttling });
    this.stepReservations = new StepReservations({ ...options, state, throttling: this.throttling, poll });
    this.leaseSlots = new LeaseSlots({ state, leaseTable, throttling: this.throttling, mark });
  }

  housekeep(): void {
    this.partitions.repayAll();
    this.outages.prune();
  }

  stop(): void {
    this.throttling.close();
    this.outages.close();
    this.abortedLeases.close();
  }
}
