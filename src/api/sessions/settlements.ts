import type { Broker } from '../../broker/broker.ts';
import type { Owner } from '../../broker/owner/owner.ts';
import type { LocalSession } from '../../broker/sessions/registry.ts';
import { settle } from '../../broker/owner/settlement.ts';
import type { BatchAck } from '../../broker/ingress/batch-ack.ts';
import type { Clock } from '../../std/clock.ts';
import { limitReached, toHubError } from '../../std/errors.ts';
import type { Ranges } from '../../wire/native/client-frame.ts';
import { SettlementScan } from '../../wire/native/client-frame.ts';
import { outputBytes } from '../../wire/native/result.ts';
import type { SessionLeases } from './leases.ts';

/**
 * How much larger than its result a settlement may be, in bytes. A settlement must fit into a link frame, because its
 * owner may be on another broker.
 */
const MAX_OVERHEAD_BYTES = 64 * 1024;

/** The dependencies of {@link SessionSettlements}. */
export interface SessionSettlementsOptions {
  readonly session: LocalSession;
  readonly leases: SessionLeases;
  readonly broker: Broker;
  readonly clock: Clock;
  /** The maximum size of a result, in bytes. */
  readonly taskBytes: number;
}

/** Settles the leases of a session at their owners, on whichever broker those are. */
export class SessionSettlements {
  /** Shared by all sessions, because each needs it only while it settles a lease. */
  private static readonly scan = new SettlementScan();
  private readonly options: SessionSettlementsOptions;

  constructor(options: SessionSettlementsOptions) {
    this.options = options;
  }

  /** Processes the serialized settlements in `bytes`, and reports the outcome of each to the batch ack. */
  process(bytes: Uint8Array, settlements: Ranges, ack: BatchAck): void {
    const now = this.options.clock.now();
    /** For each owner on this broker: index, start and end of every settlement that it accepted. */
    const accepted = new Map<Owner, number[]>();
    // Consecutive settlements usually have the same owner.
    let last: Owner | undefined;
    let parts: number[] = [];
    for (let index = 0; index < settlements.count; index++) {
      try {
        const start = settlements.start(index);
        const end = settlements.end(index);
        const owner = this.settle(bytes, start, end, now);
        if (!owner) this.relay(this.options.leases.lease.shard, bytes, start, end, index, ack);
        else {
          if (owner !== last) {
            last = owner;
            parts = accepted.get(owner) ?? [];
            accepted.set(owner, parts);
          }
          parts.push(index, start, end);
        }
      } catch (error) {
        ack.refuse(index, toHubError(error));
      }
    }
    for (const [owner, parts] of accepted) {
      owner.settled(
        () => ack.done(parts.length / 3),
        () => {
          for (let at = 0; at < parts.length; at += 3)
            this.relay(owner.shard, bytes, parts[at + 1]!, parts[at + 2]!, parts[at]!, ack);
        },
      );
    }
  }

  /** Settles a lease whose owner is on this broker, and returns the owner. Returns `undefined` for a remote owner. */
  private settle(bytes: Uint8Array, start: number, end: number, now: number): Owner | undefined {
    const { scan } = SessionSettlements;
    const { leases, session, taskBytes } = this.options;
    scan.read(bytes, start, end);
    const owner = leases.unmaskInPlace(bytes, scan.leaseStart, scan.leaseEnd);
    if (outputBytes(scan) > taskBytes || end - start > taskBytes + MAX_OVERHEAD_BYTES)
      throw limitReached('limits.taskBytes', `the result has more than ${taskBytes} bytes`);
    if (owner) settle(owner, session.session, leases.lease, scan, bytes, now);
    return owner;
  }

  private relay(
    shard: number,
    bytes: Uint8Array,
    start: number,
    end: number,
    index: number,
    ack: BatchAck,
  ): void {
    const { broker, session } = this.options;
    broker.binder.settleRemotely(session, shard, bytes, start, end, (error) => {
      if (error) ack.refuse(index, error);
      else ack.done(1);
    });
  }
}
