import { requireFeature } from '../../broker/base/feature-gate.ts';
import type { Broker } from '../../broker/broker.ts';
import type { BatchAck } from '../../broker/ingress/batch-ack.ts';
import type { Owner } from '../../broker/owner/owner.ts';
import { applyWrite } from '../../broker/owner/delivery/write.ts';
import type { LocalSession } from '../../broker/sessions/registry.ts';
import type { Clock } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import { limitReached, toHubError } from '../../std/errors.ts';
import { CONVERSION_LEVEL } from '../../wire/feature-level.ts';
import type { Ranges } from '../../wire/native/frames/client-frame.ts';
import { WriteScan } from '../../wire/native/frames/write-scan.ts';
import { convertsJournal } from '../../wire/native/streams/journal-entries.ts';
import type { SessionLeases } from './leases.ts';

/** How much larger than its contents a write may be, in bytes. */
const MAX_OVERHEAD_BYTES = 1024;

/** Shared by all sessions, because each needs it only while it applies a write. */
const scan = new WriteScan();

/** The dependencies of {@link processWrites}. */
export interface WriteContext {
  readonly session: LocalSession;
  readonly leases: SessionLeases;
  readonly broker: Broker;
  readonly clock: Clock;
}

/** Applies the serialized writes in `bytes` at the owners of their leases, and reports the outcome of each to `ack`. */
export function processWrites(context: WriteContext, bytes: Uint8Array, writes: Ranges, ack: BatchAck): void {
  const { session, leases, broker, clock } = context;
  const { recordBytes } = broker.streamLimits;
  const now = clock.now();
  /** For each owner on this broker, a function for each accepted write that sends the write to the next owner. */
  const accepted = new Map<Owner, (() => void)[]>();
  for (let index = 0; index < writes.count; index++) {
    const [start, end] = [writes.start(index), writes.end(index)];
    try {
      // The write must fit into a link frame, because its owner may be on another broker.
      if (end - start > recordBytes + MAX_OVERHEAD_BYTES)
        throw limitReached('limits.streamBytes', `the write has more than ${recordBytes} bytes`);
      scan.read(bytes, start, end);
      // Checked here, because the worker has its level from this broker. The owner may learn of that level later.
      const { level } = broker.cluster;
      if (level < CONVERSION_LEVEL && convertsJournal(scan, bytes))
        requireFeature(level, CONVERSION_LEVEL, 'header.replay_version');
      const owner = leases.unmaskInPlace(bytes, scan.leaseStart, scan.leaseEnd);
      const { shard } = leases.lease;
      const done = (error: HubError | undefined): void => (error ? ack.refuse(index, error) : ack.done(1));
      const relay = (): void =>
        broker.binder.settleRemotely(session, shard, bytes, start, end, done, 'write');
      if (!owner) relay();
      else {
        applyWrite(owner, session.id, leases.lease, scan, bytes, now);
        if (!accepted.has(owner)) accepted.set(owner, []);
        accepted.get(owner)!.push(relay);
      }
    } catch (error) {
      ack.refuse(index, toHubError(error));
    }
  }
  for (const [owner, relays] of accepted) {
    owner.settled(
      () => ack.done(relays.length),
      () => relays.forEach((relay) => relay()),
    );
  }
}
