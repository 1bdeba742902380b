import type { StoredTasks } from '../../core/shard/admission.ts';
import { Admission } from '../../core/shard/admission.ts';
import { Outcome } from '../../core/shard/state.ts';
import { Flag, NONE } from '../../core/shard/task-table.ts';
import type { Done } from '../../std/done.ts';
import { peerReader } from '../../wire/codec/bounded-reader.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import type { Owner } from '../owner/owner.ts';
import type { Codec } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { ShardRpc } from '../rpc/shard-rpc.ts';

/** Asks the local or remote owner of a shard which tasks it has rejected because their serial keys were busy. */
export class RejectionCheck {
  private readonly rpc: ShardRpc<StoredTasks, readonly number[]>;

  constructor(router: Router) {
    this.rpc = router.defineShardRpc(
      { name: 'RejectedTasks', request: storedTasks, response: admissions },
      true,
      ({ sequence, hashes }, [owner], done) => {
        const { readBarrier, logWriter } = owner.log;
        const respond = (): void =>
          done(
            undefined,
            hashes.map((hash) => admissionOf(owner, hash)),
          );
        // Only a committed decision counts, because the next owner may make another one.
        readBarrier.waitFor(sequence, () =>
          logWriter.after(() => readBarrier.waitFor(logWriter.written, respond)),
        );
      },
    );
  }

  /** Calls `done` once, with the {@link Admission} of each task. */
  check(shard: number, tasks: StoredTasks, done: Done<readonly number[]>): void {
    this.rpc.call(shard, tasks, done);
  }
}

function admissionOf({ state: { dedup, tasks } }: Owner, hash: Uint32Array): number {
  const entry = dedup.findHash(hash);
  if (entry < 0) return Admission.unknown;
  const slot = dedup.slot(entry);
  if (slot === NONE)
    return dedup.outcome(entry) === Outcome.rejected ? Admission.rejected : Admission.admitted;
  return tasks.flags[slot]! & Flag.busyPolicy ? Admission.unknown : Admission.admitted;
}

/** `f64 sequence | 4 × u32 hash …` */
const storedTasks: Codec<StoredTasks> = {
  write({ sequence, hashes }) {
    const writer = new ByteWriter(8 + 16 * hashes.length);
    writer.f64(sequence);
    for (const hash of hashes) for (const word of hash) writer.u32(word);
    return writer.take();
  },
  read(bytes) {
    const reader = peerReader('a rejection check', bytes);
    const sequence = reader.f64();
    const hashes: Uint32Array[] = [];
    while (!reader.done) hashes.push(Uint32Array.from({ length: 4 }, () => reader.u32()));
    return { sequence, hashes };
  },
};

/** One byte for each task. */
const admissions: Codec<readonly number[]> = {
  write: (values) => Uint8Array.from(values),
  read: (bytes) => [...bytes],
};
