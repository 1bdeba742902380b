import type { PackRange } from '../../../core/shard/packs.ts';
import { rangesOf } from '../../../core/shard/packs.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Flag } from '../../../core/shard/task-table.ts';
import type { Random } from '../../../std/clock.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { ReadBarrier } from '../log/read-barrier.ts';
import type { CacheUser, ContentCache } from './content-cache.ts';
import { newPack } from './pack-name.ts';
import { PackPlan } from './pack-plan.ts';
import type { PackReader } from './pack-reader.ts';
import type { PackStore } from './pack-store.ts';
import type { Sealer } from './sealer.ts';

/** The size of the copies in one record. With the largest task after them, they still fit into a record. */
const COPY_BYTES = 512 * 1024;

/** Options of {@link Offloader}. */
export interface OffloaderOptions {
  readonly state: ShardState;
  readonly logWriter: LogWriter;
  readonly readBarrier: ReadBarrier;
  readonly cache: ContentCache;
  readonly packStore: PackStore;
  readonly packReader: PackReader;
  readonly sealer: Sealer;
  readonly random: Random;
}

/**
 * Moves the oldest payloads and events of a shard from memory into packs, one pack at a time. When a pack is durable, its
 * tasks are copied forward with references in place of these contents, so that the log can be truncated too.
 */
export class Offloader implements CacheUser {
  phase: CacheUser['phase'] = 'idle';
  private readonly options: OffloaderOptions;
  /** The records below this sequence number have no entry to offload. */
  private cursor = 0;

  constructor(options: OffloaderOptions) {
    this.options = options;
  }

  get bytes(): number {
    const { state } = this.options;
    return state.offloadableBytes + state.streams.offloadableBytes;
  }

  /** Call when the owner begins to serve. */
  open(): void {
    const { cache, packReader, logWriter } = this.options;
    cache.users.add(this);
    packReader.open(logWriter);
  }

  /** Call after each record. */
  run(): void {
    if (this.phase === 'idle' && this.bytes > 0) this.options.cache.enforce();
  }

  /** Retries after a failure, deletes unused packs and rewrites sparse ones. Call about once a second. */
  housekeep(): void {
    const { packStore } = this.options;
    if (this.phase === 'backingOff') this.phase = 'idle';
    packStore.collect();
    this.run();
    if (this.phase === 'idle') this.repack();
  }

  close(): void {
    this.options.cache.users.delete(this);
    this.options.packReader.close();
  }

  offload(bytes: number): void {
    const { state, random, sealer } = this.options;
    const plan = new PackPlan(state, newPack(random), (slot) => sealer.isSealing(slot));
    if (state.streams.offloadableBytes > state.offloadableBytes) this.planStreams(plan, bytes);
    else this.planRecords(plan, bytes);
    this.write(plan);
  }

  private get isOpen(): boolean {
    return this.options.cache.users.has(this);
  }

  private planStreams(plan: PackPlan, bytes: number): void {
    for (const slot of this.options.state.streams.offloadable) {
      if (plan.bytes >= bytes) return;
      plan.offload(slot);
    }
  }

  /** Takes whole records, because any task keeps its record in memory. */
  private planRecords(plan: PackPlan, bytes: number): void {
    const { state } = this.options;
    const { batches, tasks } = state;
    for (const batch of batches.inOrder(this.cursor)) {
      if (plan.bytes >= bytes) return;
      this.cursor = batches.sequence(batch);
      const slots = [...state.slotsIn(batch)];
      if (!slots.some((slot) => state.isOffloadable(slot))) continue;
      // The copies of a broadcast share one entry, which copying would multiply.
      for (const slot of slots) if (!(tasks.flags[slot]! & Flag.once)) plan.offload(slot);
    }
  }

  /** Moves what is left in sparse packs into a new one. Otherwise each dead letter could pin megabytes. */
  private repack(): void {
    const { state, cache, packStore, packReader, random } = this.options;
    const sparse = packStore.takeSparse(cache.packBytes);
    if (sparse.size === 0) return;
    const slots: number[] = [];
    const ranges: PackRange[] = [];
    for (const slot of state.tasks.slots()) {
      if (!state.refersTo(slot, sparse)) continue;
      slots.push(slot);
      ranges.push(...rangesOf(state.offloadedOf(slot)).filter(({ pack }) => sparse.has(pack)));
    }
    this.phase = 'writing';
    packReader.readEach(ranges, (intact) => {
      const plan = new PackPlan(state, newPack(random));
      for (const slot of slots) plan.relocate(slot, intact);
      this.write(plan);
    });
  }

  private write(plan: PackPlan): void {
    if (plan.bytes === 0 || !this.isOpen) return this.backOff();
    this.phase = 'writing';
    this.options.packStore.write(plan, (error) => (error ? this.backOff() : this.writeCopies(plan)));
  }

  private writeCopies(plan: PackPlan): void {
    const { logWriter, readBarrier, packStore, cache } = this.options;
    if (!this.isOpen) return;
    if (plan.hasCopies) {
      logWriter.prologue(
        (record) => plan.writeCopies(record, COPY_BYTES),
        () => this.writeCopies(plan),
      );
      return;
    }
    readBarrier.waitFor(logWriter.written, () => {
      packStore.unpin();
      this.phase = 'idle';
      cache.enforce();
    });
  }

  private backOff(): void {
    this.options.packStore.unpin();
    this.phase = 'backingOff';
    this.cursor = 0;
  }
}
