import { FairTurns } from '../../../core/shard/fair-turns.ts';
import type { IsKeyMoving } from '../../../core/shard/moving-keys.ts';
import { ReadyQueues } from '../../../core/shard/ready-queues.ts';
import { SerialKeys } from '../../../core/shard/serial-keys.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { Balance } from '../../../core/shard/subscription.ts';
import { Subscriptions } from '../../../core/shard/subscription.ts';
import type { Throttles } from '../../../core/throttles.ts';
import type { Assert } from '../base/assert.ts';
import type { DeliveryDefaults } from '../base/delivery-defaults.ts';
import type { Environment } from '../base/environment.ts';
import type { Lifecycle } from '../base/lifecycle.ts';
import { serialKeyOf } from '../base/serial-key.ts';
import { keysOf } from '../base/task-fields.ts';
import type { LogGroup } from '../log/log-group.ts';
import type { AbortedLeasesOptions } from './aborted-leases.ts';
import { AbortedLeases } from './aborted-leases.ts';
import { Audience } from './audience.ts';
import type { Consumer } from './consumer.ts';
import type { KeySchedulerOptions } from './key-scheduler.ts';
import { KeyScheduler } from './key-scheduler.ts';
import { LeaseSlots } from './lease-slots.ts';
import type { LeaseTableOptions } from './lease-table.ts';
import { LeaseTable } from './lease-table.ts';
import { Outages } from './outages.ts';
import type { PartitionsOptions } from './partitions.ts';
import { Partitions } from './partitions.ts';
import type { PoisonDetector } from './poison-detector.ts';
import { StepReservations } from './step-reservations.ts';
import { TaskTimers } from './task-timers.ts';
import type { ReportUsage } from './throttling.ts';
import { Throttling } from './throttling.ts';

/** Options of {@link QueueGroup}. */
export interface QueueGroupOptions extends Environment {
  readonly balance: Balance;
  readonly delivery: DeliveryDefaults;
  readonly abortGraceMs?: AbortedLeasesOptions['abortGraceMs'];
  /** Shared by all owners of a broker. */
  readonly poisonDetector: PoisonDetector;
  readonly isKeyMoving: IsKeyMoving;
  readonly throttles: () => Throttles;
  readonly reportUsage: ReportUsage;
}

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
    options: QueueGroupOptions & { readonly assert: Assert },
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

  /** Call when the placement rules have changed. */
  rulesChanged(): void {
    this.keyScheduler.rulesChanged();
    this.throttling.rulesChanged();
  }

  /** Call when keys or mailboxes may have stopped moving. */
  movesChanged(): void {
    this.keyScheduler.movesChanged();
    this.throttling.movesChanged();
  }

  housekeep(): void {
    this.partitions.repayAll();
    this.outages.prune();
    this.throttling.prune();
  }

  stop(): void {
    this.throttling.close();
    this.outages.close();
    this.abortedLeases.close();
  }
}
