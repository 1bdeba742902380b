import { Broker } from '../../../../src/broker/broker.ts';
import { LeaseTable } from '../../../../src/broker/owner/queues/lease-table.ts';
import type { Owner } from '../../../../src/broker/owner/owner.ts';
import { fieldsOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { SharedLimits } from '../../../../src/broker/shards/shared-limits.ts';
import type { UsageReport } from '../../../../src/core/shared-limit.ts';
import { GRANT_MS } from '../../../../src/core/shared-limit.ts';
import type { Limit } from '../../../../src/core/throttles.ts';
import { sharedName } from '../../../../src/core/throttles.ts';
import type { Clock } from '../../../../src/std/clock.ts';
import { fnv1aText } from '../../../../src/std/hash/fnv1a.ts';
import type { Ledger } from './ledger.ts';
import { InvariantViolation } from './ledger.ts';
import type { Remove } from '../bugs/planted.ts';
import { replace, together } from '../bugs/planted.ts';

/** The precision of times on the wall clock, in milliseconds. */
const ROUNDING_MS = 0.01;

/** Options of a {@link SharedLimitChecker}. */
export interface SharedLimitCheckerOptions {
  readonly clock: Clock;
  readonly ledger: Ledger;
  readonly shards: number;
  /** The limits that all mailboxes share: cost per period, and tasks at a time. */
  readonly rate: Limit;
  readonly concurrency: Limit;
  /** What a task with this estimate really costs. */
  readonly realCost: (estimate: number) => number;
}

/** A lease that an owner has granted. */
export interface Start {
  readonly owner: Owner;
  /** The mailbox or the partition. */
  readonly mailbox: string;
  readonly estimate: number;
  readonly at: number;
}

/** The owner of a shard, and since when it serves. */
interface Serving {
  readonly owner: Owner;
  readonly since: number;
  /** The owners that it has heard of in time, if it is a divider, as `shard/epoch`. */
  readonly heard: Set<string>;
}

/** Checks every delivery of a cluster against two shared limits. A violation is left in the ledger. */
export class SharedLimitChecker {
  readonly starts: Start[] = [];
  private readonly options: SharedLimitCheckerOptions;
  private readonly owners = new Map<LeaseTable, Owner>();
  /** The owner with the latest epoch, by shard. */
  private readonly latest = new Map<number, Serving>();
  /** The starts of each owner, by slot. Leases that a returning worker has reclaimed may exceed the limit. */
  private readonly leased = new Map<LeaseTable, Map<number, Start>>();

  constructor(options: SharedLimitCheckerOptions) {
    this.options = options;
  }

  /** Observes all brokers, until the result is called. */
  watch(): Remove {
    return together(
      replace<Broker, [Owner]>(Broker, 'onShardServed', (_, original, [owner]) => {
        this.served(owner);
        return original(owner);
      }),
      replace<SharedLimits, [Owner, UsageReport]>(SharedLimits, 'divide', (_, original, args) => {
        this.reported(...args);
        return original(...args);
      }),
      replace<LeaseTable, [number]>(LeaseTable, 'grant', (self, original, args) => {
        const lease = original(...args);
        this.granted(this.owners.get(self)!, args[0]);
        return lease;
      }),
      replace<LeaseTable, [number]>(LeaseTable, 'reclaim', (self, original, args) => {
        this.leased.get(self)?.delete(args[0]);
        return original(...args);
      }),
    );
  }

  private served(owner: Owner): void {
    this.owners.set(owner.queues.leaseTable, owner);
    this.leased.set(owner.queues.leaseTable, new Map());
    if (owner.currentEpoch.counter > (this.latest.get(owner.shard)?.owner.currentEpoch.counter ?? -1))
      this.latest.set(owner.shard, { owner, since: this.options.clock.now(), heard: new Set() });
  }

  private reported(divider: Owner, { member, epoch }: UsageReport): void {
    const { owner, since, heard } = this.latest.get(divider.shard)!;
    if (owner === divider && this.options.clock.now() < since + GRANT_MS)
      heard.add(`${parseInt(member)}/${epoch}`);
  }

  private dividerOf(limit: Limit): Serving {
    return this.latest.get(fnv1aText(sharedName(limit)) % this.options.shards)!;
  }

  /** Whether the start was under a former divider, and its owner has not reached the new one in time. */
  private isMissed(limit: Limit, { owner, at }: Start): boolean {
    const { since, heard } = this.dividerOf(limit);
    const isBefore = at < since + GRANT_MS && since + GRANT_MS <= this.options.clock.now();
    return isBefore && !heard.has(`${owner.shard}/${owner.currentEpoch.counter}`);
  }

  private granted(owner: Owner, slot: number): void {
    const { state } = owner;
    const [mailbox, estimate] = [
      state.mailboxes.name(state.tasks.mailbox[slot]!),
      fieldsOf(state, slot).cost,
    ];
    const start = { owner, mailbox, estimate, at: this.options.clock.now() };
    this.leased.get(owner.queues.leaseTable)!.set(slot, start);
    this.checkRate(start);
    this.checkConcurrency();
    this.starts.push(start);
  }

  private checkRate(start: Start): void {
    const { rate, realCost } = this.options;
    const from = start.at - rate.perMs;
    // The grants of a former divider outlive it.
    const isDividerNew = this.dividerOf(rate).since + GRANT_MS > from;
    const isKnown = ({ owner }: Start): boolean =>
      !isDividerNew || this.latest.get(owner.shard)!.owner === owner;
    if (!isKnown(start)) return;
    const used = this.starts
      .filter(
        (earlier) => earlier.at > from + ROUNDING_MS && isKnown(earlier) && !this.isMissed(rate, earlier),
      )
      .reduce((sum, { estimate }) => sum + realCost(estimate), 0);
    // A task that costs more than the limit may start when nothing else counts.
    if (used > 0 && used + start.estimate > rate.max)
      this.fail(
        `the rate limit of ${rate.max} is exceeded: ${start.mailbox} starts ${start.estimate} after ${used}`,
      );
  }

  private checkConcurrency(): void {
    const { concurrency } = this.options;
    const { max } = concurrency;
    const running = [...this.latest.values()].flatMap(({ owner: { queues } }) =>
      [...this.leased.get(queues.leaseTable)!].filter(
        ([slot, start]) => queues.leaseTable.isLeased(slot) && !this.isMissed(concurrency, start),
      ),
    ).length;
    if (running > max) this.fail(`the concurrency limit of ${max} is exceeded: ${running} tasks run`);
  }

  /** Does not throw, because the broker would catch the error. */
  private fail(message: string): void {
    this.options.ledger.violation ??= new InvariantViolation(message);
  }
}
