import type { Backlog } from '../../../core/lending/backlog.ts';
import { LOCAL_LEAD_MS, patienceOf, UNKNOWN_PRIORITY } from '../../../core/lending/backlog.ts';
import type { ReadyQueues } from '../../../core/shard/ready-queues.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { Balance } from '../../../core/shard/subscription.ts';
import { Flag } from '../../../core/shard/task-table.ts';
import type { Clock } from '../../../std/clock.ts';
import type { Consumer } from './consumer.ts';
import type { CreditWindows } from './credit-windows.ts';
import type { PartitionWorkersOptions } from './partition-workers.ts';
import { PartitionWorkers } from './partition-workers.ts';

/** The backlog of a partition in which some tasks wait for other workers than the rest. */
const PARKED_BACKLOG: Backlog = { priority: UNKNOWN_PRIORITY, since: 0, patienceMs: 0, takesTurns: true };

/** Options of {@link Partitions}. */
export interface PartitionsOptions extends Pick<PartitionWorkersOptions, 'answered'> {
  readonly shard: number;
  readonly state: ShardState;
  readonly ready: ReadyQueues;
  readonly windows: CreditWindows;
  readonly balance: Balance;
  /** Dispatches the mailbox, including its parked tasks. */
  readonly unparkAndPoll: (mailbox: number) => void;
  readonly clock: Clock;
}

/** The mailboxes of a shard that have workers with shared windows. */
export class Partitions {
  private readonly options: PartitionsOptions;
  private readonly byMailbox = new Map<number, PartitionWorkers>();

  constructor(options: PartitionsOptions) {
    this.options = options;
  }

  /** The workers of the mailbox that have shared windows, if there are any. */
  of(mailbox: number): PartitionWorkers | undefined {
    return this.byMailbox.size === 0 ? undefined : this.byMailbox.get(mailbox);
  }

  /** Call for each new attachment, after its leases were counted. */
  attach(consumer: Consumer): void {
    const { mailbox, spec } = consumer;
    if (spec.lender) (this.of(mailbox) ?? this.create(mailbox)).add(consumer, spec.lender);
  }

  /** Call for each removed attachment, before its leases are unassigned. */
  detach({ borrower, mailbox }: Consumer): void {
    if (!borrower) return;
    const { clock, unparkAndPoll } = this.options;
    const workers = this.of(mailbox)!;
    // Tasks wait for its response.
    if (borrower.isAwaited) clock.soon(() => unparkAndPoll(mailbox));
    workers.remove(borrower);
    if (workers.isEmpty) this.byMailbox.delete(mailbox);
  }

  /** Call when the attachment's session can accept deliveries again. */
  resume({ borrower, mailbox }: Consumer): void {
    if (borrower) this.of(mailbox)!.resume(borrower);
  }

  /** Repays the loans that wait for a dispatch. */
  repayAll(): void {
    for (const workers of this.byMailbox.values()) workers.dispatched();
  }

  private create(mailbox: number): PartitionWorkers {
    const { shard, state, ready, windows, balance, answered } = this.options;
    const workers = new PartitionWorkers({
      shard,
      name: state.mailboxes.name(mailbox),
      balance,
      answered,
      waiting: () => ready.count(mailbox),
      backlog: () => this.backlogOf(mailbox),
      isReady: (worker) => {
        windows.fill(worker);
        return worker.sink.ready(worker);
      },
    });
    this.byMailbox.set(mailbox, workers);
    return workers;
  }

  private backlogOf(mailbox: number): Backlog | undefined {
    const { state, ready, clock } = this.options;
    if (ready.count(mailbox) === 0) return undefined;
    if (ready.hasParked(mailbox)) return PARKED_BACKLOG;
    const slot = ready.peek(mailbox);
    const { priority, accepted, deadline, flags } = state.tasks;
    const since = accepted[slot]!;
    return {
      priority: priority[slot]!,
      since,
      patienceMs: patienceOf(flags[slot]! & Flag.deadline ? deadline[slot]! - since : Infinity),
      // After the clock was set back, the task would seem younger than all others for a long time.
      takesTurns: ready.takesTurns(mailbox) || since > clock.now() + LOCAL_LEAD_MS,
    };
  }
}
