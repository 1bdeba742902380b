import type { Broker } from '../../broker/broker.ts';
import type { Owner } from '../../broker/owner/owner.ts';
import type { LocalSession } from '../../broker/sessions/registry.ts';
import { settle } from '../../broker/owner/settlement.ts';
import { BatchAck } from '../../broker/ingress/batch-ack.ts';
import type { Clock } from '../../std/clock.ts';
import { limitReached, toHubError } from '../../std/errors.ts';
import { Ranges, SettlementScan } from '../../wire/native/client-frame.ts';
import { outputBytes } from '../../wire/native/result.ts';
import type { SessionLeases } from './leases.ts';
import { create, toBinary } from '@bufbuild/protobuf';
import { SettlementSchema } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { STREAMS_VERSION } from '../../wire/records/entry.ts';
import { featureRefusal } from '../../broker/feature-gate.ts';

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
    const { scan } = SessionSettlements;
    const { broker, clock } = this.options;
    const now = clock.now();
    /** For each owner on this broker: index, start and end of every settlement that it accepted. */
    const accepted = new Map<Owner, number[]>();
    // Consecutive settlements usually have the same owner.
    let last: Owner | undefined;
    let parts: number[] = [];
    for (let index = 0; index < settlements.count; index++) {
      try {
        const start = settlements.start(index);
        const end = settlements.end(index);
        scan.read(bytes, start, end);
        const unsupported = scan.suspension && featureRefusal(broker.cluster.level, STREAMS_VERSION);
        if (unsupported) {
          if (unsupported.retryAfterMs !== undefined) throw unsupported;
          this.failInstead(bytes.subarray(scan.leaseStart, scan.leaseEnd), unsupported.message, index, ack);
          continue;
        }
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

  /** Fails the attempt in place of a suspension, which an older owner would take for a release and redeliver at once. */
  private failInstead(lease: Uint8Array, error: string, index: number, ack: BatchAck): void {
    const verdict = {
      case: 'failed',
      value: { error, retryable: true },
    } as const;
    const bytes = toBinary(SettlementSchema, create(SettlementSchema, { lease, verdict }));
    const ranges = new Ranges();
    ranges.add(0, bytes.length);
    this.process(
      bytes,
      ranges,
      new BatchAck(1, ({ refused: [first] }) => (first ? ack.refuse(index, first.error) : ack.done(1))),
    );
  }

  /** Settles the scanned lease if its owner is on this broker, and returns the owner, or else `undefined`. */
  private settle(bytes: Uint8Array, start: number, end: number, now: number): Owner | undefined {
    const { scan } = SessionSettlements;
    const { broker, leases, session, taskBytes } = this.options;
    const owner = leases.unmaskInPlace(bytes, scan.leaseStart, scan.leaseEnd);
    const suspensionBytes = scan.suspension ? 2 * broker.streamLimits.chunkBytes : 0;
    if (
      outputBytes(scan) > taskBytes ||
      end - start > Math.max(taskBytes, suspensionBytes) + MAX_OVERHEAD_BYTES
    )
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
