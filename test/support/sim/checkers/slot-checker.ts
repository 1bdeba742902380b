import { LeaseSlots } from '../../../../src/broker/owner/queues/lease-slots.ts';
import type { LeaseSlotsOptions } from '../../../../src/broker/owner/queues/lease-slots.ts';
import type { LeaseTableOptions } from '../../../../src/broker/owner/queues/lease-table.ts';
import { LeaseTable } from '../../../../src/broker/owner/queues/lease-table.ts';
import type { Consumer } from '../../../../src/broker/owner/queues/consumer.ts';
import type { ShardState } from '../../../../src/core/shard/state.ts';
import { Kind } from '../../../../src/core/shard/task-table.ts';
import type { Delivered } from '../traffic/frames.ts';
import { InvariantViolation } from './ledger.ts';
import type { Remove } from '../bugs/planted.ts';
import { replace, together } from '../bugs/planted.ts';

/** Options of a {@link SlotChecker}. */
export interface SlotCheckerOptions {
  /** How many tasks of a mailbox may run at a time. */
  readonly concurrency: number;
  /** The reference states, by shard. */
  readonly states: readonly ShardState[];
  readonly fail: (violation: Error) => void;
}

/** Checks that the handlers that are not waiting for sub-tasks stay within throttles and credit windows. */
export class SlotChecker {
  /** The deliveries whose handlers have sent a release, and have no ack for the acquisition yet. */
  readonly waiting = new Set<Delivered>();
  private readonly options: SlotCheckerOptions;
  /** The deliveries that each owner has let start or continue. Those that it has taken over may exceed the limit. */
  private readonly admitted = new Map<LeaseTable, Set<string>>();

  constructor(options: SlotCheckerOptions) {
    this.options = options;
  }

  /** Observes all brokers, until the result is called. */
  watch(): Remove {
    return together(
      replace<LeaseTable, [number, Consumer]>(LeaseTable, 'grant', (table, original, args) => {
        const lease = original(...args);
        this.granted(table, args[0], args[1]);
        return lease;
      }),
      replace<LeaseTable, [number]>(LeaseTable, 'reclaim', (table, original, args) => {
        original(...args);
        this.admittedBy(table).delete(deliveryOf(table, args[0]));
      }),
      replace<{ options: LeaseSlotsOptions }, [number]>(
        LeaseSlots,
        'acquire',
        ({ options }, original, [slot]) => {
          const wasWaiting = options.leaseTable.windows.isWaiting(slot);
          original(slot);
          if (wasWaiting) this.acquired(options.leaseTable, slot);
        },
      ),
    );
  }

  private granted(table: LeaseTable, slot: number, worker: Consumer): void {
    this.admittedBy(table).add(deliveryOf(table, slot));
    const others = this.runningBeside(table, slot);
    this.checkThrottle(others, 'starts');
    const held = others.filter((other) => table.consumer(other) === worker).length;
    const { window } = worker;
    if (held >= window) this.fail(`a worker with a window of ${window} runs ${held + 1} tasks`);
  }

  private acquired(table: LeaseTable, slot: number): void {
    const admitted = this.admittedBy(table).add(deliveryOf(table, slot));
    const others = this.runningBeside(table, slot).filter((other) => admitted.has(deliveryOf(table, other)));
    this.checkThrottle(others, 'continues');
  }

  private checkThrottle({ length }: readonly number[], verb: string): void {
    const { concurrency } = this.options;
    if (length >= concurrency)
      this.fail(`a handler ${verb} while ${length} run, with a throttle of ${concurrency}`);
  }

  /** The other running tasks of the mailbox; none for a former owner, which does not learn of acquisitions. */
  private runningBeside(table: LeaseTable, slot: number): number[] {
    const { shard, state } = partsOf(table);
    const { kind, mailbox } = state.tasks;
    if (kind[slot] !== Kind.task || table.epoch !== this.options.states[shard]!.epoch.counter) return [];
    const waiting = new Set([...this.waiting].map(({ name, delivery }) => `${name}/${delivery}`));
    return [...state.tasks.slots()].filter(
      (other) =>
        other !== slot &&
        mailbox[other] === mailbox[slot] &&
        table.isLeased(other) &&
        !waiting.has(deliveryOf(table, other)),
    );
  }

  private admittedBy(table: LeaseTable): Set<string> {
    if (!this.admitted.has(table)) this.admitted.set(table, new Set());
    return this.admitted.get(table)!;
  }

  private fail(message: string): void {
    this.options.fail(new InvariantViolation(message));
  }
}

function partsOf(table: LeaseTable): LeaseTableOptions {
  return (table as unknown as { options: LeaseTableOptions }).options;
}

/** The name of a held task in the log, and the number of its delivery. */
function deliveryOf(table: LeaseTable, slot: number): string {
  const { shard, state } = partsOf(table);
  return `${shard}/${state.tasks.order[slot]}/${state.tasks.tag[slot]}/${table.delivery(slot)}`;
}
