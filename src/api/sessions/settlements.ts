import type { Broker } from '../../broker/broker.ts';
import type { Owner } from '../../broker/owner/owner.ts';
import type { LocalSession } from '../../broker/sessions/registry.ts';
import { settle } from '../../broker/owner/delivery/settlement.ts';
import type { BatchItem } from '../../broker/ingress/batch-ack.ts';
import { BatchAck } from '../../broker/ingress/batch-ack.ts';
import type { Clock } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import { invalid, limitReached, toHubError } from '../../std/errors.ts';
import { Ranges, SettlementScan } from '../../wire/native/frames/client-frame.ts';
import { outputBytes } from '../../wire/native/tasks/result.ts';
import type { SessionLeases } from './leases.ts';
import { create, toBinary } from '@bufbuild/protobuf';
import { SettlementSchema } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { MAX_SCHEMA_BYTES } from '../../wire/native/streams/step-events.ts';
import type { PayloadRef } from '../../wire/gen/agenthub/v1/task_pb.ts';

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
  /** Checks the upload of a result. `done` is called asynchronously. */
  readonly claimResult: (ref: PayloadRef, done: (error: HubError | undefined) => void) => void;
}

/** The settlements of a batch that an owner on this broker has accepted. */
interface Accepted {
  readonly owner: Owner;
  /** The index, the start and the end of each. */
  readonly parts: number[];
}

/** Settles the leases of a session at their owners, on whichever broker those are. */
export class SessionSettlements {
  /** Shared by all sessions, because each needs it only while it settles a lease. */
  private static readonly scan = new SettlementScan();
  private readonly options: SessionSettlementsOptions;
  /** The number of results whose uploads are being checked. */
  private claims = 0;
  private onClaimsEnded: (() => void) | undefined;

  constructor(options: SessionSettlementsOptions) {
    this.options = options;
  }

  /**
   * Processes the serialized settlements in `bytes`, and reports the outcome of each to the batch ack.
   *
   * @param isClaimed whether their uploads have been checked
   */
  process(bytes: Uint8Array, settlements: Ranges, ack: BatchAck, isClaimed = false): void {
    const { scan } = SessionSettlements;
    const { clock, session } = this.options;
    const now = clock.now();
    const accepted: Accepted[] = [];
    // Consecutive settlements usually have the same owner.
    let last: Accepted | undefined;
    for (let index = 0; index < settlements.count; index++) {
      try {
        const start = settlements.start(index);
        const end = settlements.end(index);
        scan.read(bytes, start, end);
        if (scan.payloadRef && !isClaimed) {
          this.refuseOrDefer(scan.payloadRef, bytes, start, end, { ack, index });
          continue;
        }
        const owner = this.settle(bytes, end - start, now, ack, index);
        if (!owner) this.relay(this.options.leases.lease.shard, bytes, start, end, index, ack);
        else {
          if (last?.owner !== owner) last = accepted.find((one) => one.owner === owner);
          if (last) last.parts.push(index, start, end);
          else accepted.push((last = { owner, parts: [index, start, end] }));
        }
      } catch (error) {
        ack.refuse(index, toHubError(error));
      }
    }
    for (const { owner, parts } of accepted) {
      owner.settled(
        () => ack.done(parts.length / 3),
        () => {
          for (let at = 0; at < parts.length; at += 3)
            this.relay(owner.shard, bytes, parts[at + 1]!, parts[at + 2]!, parts[at]!, ack);
        },
        session.acksMayWait,
      );
    }
  }

  /** Fails the attempt of a masked lease, on behalf of the client. */
  fail(lease: Uint8Array, error: string, item?: BatchItem): void {
    const verdict = { case: 'failed', value: { error, retryable: true } } as const;
    this.processOne(toBinary(SettlementSchema, create(SettlementSchema, { lease, verdict })), item);
  }

  /** Releases a masked lease that the client never had. */
  release(lease: Uint8Array): void {
    const verdict = { case: 'released', value: {} } as const;
    this.processOne(toBinary(SettlementSchema, create(SettlementSchema, { lease, verdict })), undefined);
  }

  /** Calls back, at once if possible, when no settlement waits for the check of its upload. Replaces an earlier callback. */
  afterClaims(callback: () => void): void {
    if (this.claims === 0) callback();
    else this.onClaimsEnded = callback;
  }

  /** Refuses the scanned settlement with a large result, or defers it until its upload is checked. */
  private refuseOrDefer(
    payloadRef: PayloadRef,
    bytes: Uint8Array,
    start: number,
    end: number,
    item: BatchItem,
  ): void {
    const { leaseStart, leaseEnd, payloadStart, payloadEnd } = SessionSettlements.scan;
    const lease = Buffer.from(bytes.subarray(leaseStart, leaseEnd));
    const refuse = (error: HubError): void => {
      if (error.retryAfterMs === undefined) this.fail(lease, error.message, item);
      else item.ack.refuse(item.index, error);
    };
    const settlement = Buffer.from(bytes.subarray(start, end));
    if (payloadEnd > payloadStart) refuse(invalid('completed.payload_ref', 'is not possible with a payload'));
    else this.claim(payloadRef, (error) => (error ? refuse(error) : this.processOne(settlement, item)));
  }

  private claim(ref: PayloadRef, done: (error: HubError | undefined) => void): void {
    this.claims++;
    this.options.claimResult(ref, (error) => {
      done(error);
      if (--this.claims === 0) this.onClaimsEnded?.();
    });
  }

  private processOne(settlement: Uint8Array, item: BatchItem | undefined): void {
    const { broker, session } = this.options;
    // The session may have ended or moved while an upload was checked.
    if (broker.sessions.get(session.id) !== session) return;
    const ranges = new Ranges();
    ranges.add(0, settlement.length);
    const ack = new BatchAck(1, ({ refused: [first] }) =>
      first ? item?.ack.refuse(item.index, first.error) : item?.ack.done(1),
    );
    this.process(settlement, ranges, ack, true);
  }

  /** Settles the scanned lease if its owner is on this broker, and returns the owner, or else `undefined`. */
  private settle(
    bytes: Uint8Array,
    size: number,
    now: number,
    ack: BatchAck,
    index: number,
  ): Owner | undefined {
    const { scan } = SessionSettlements;
    const { broker, leases, session, taskBytes } = this.options;
    const owner = leases.unmaskInPlace(bytes, scan.leaseStart, scan.leaseEnd);
    const suspensionBytes = scan.suspension ? 2 * broker.streamLimits.chunkBytes + MAX_SCHEMA_BYTES : 0;
    if (outputBytes(scan) > taskBytes || size > Math.max(taskBytes, suspensionBytes) + MAX_OVERHEAD_BYTES)
      throw limitReached('limits.taskBytes', `the result has more than ${taskBytes} bytes`);
    if (owner && settle(owner, session.id, leases.lease, scan, bytes, now)) ack.addExhausted(index);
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
    // A local owner may have accepted it before it was fenced.
    ack.exhausted?.delete(index);
    broker.binder.settleRemotely(session, shard, bytes, start, end, (error, isExhausted) => {
      if (error) return ack.refuse(index, error);
      if (isExhausted) ack.addExhausted(index);
      ack.done(1);
    });
  }
}
