import { crc32 } from 'node:zlib';
import type { PackRange } from '../../../core/shard/packs.ts';
import { MIN_OFFLOAD_BYTES, rangeKey, rangesOf } from '../../../core/shard/packs.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { withoutPayload } from '../../../wire/records/offloaded.ts';
import type { OwnerRecordWriter } from '../../../wire/records/owner-record-writer.ts';
import type { Extensions } from '../../../wire/records/task-snapshot.ts';
import { encodeExtensions, extensionsOf } from '../../../wire/records/task-snapshot.ts';
import { copiedTask, entryOf } from '../base/task-fields.ts';

/** What a copy of a task consists of. */
interface Copy {
  entry: Uint8Array;
  readonly extensions: Extensions;
}

/** Makes a copy refer to the new pack. The task may have changed since the pack was planned. */
type Edit = (copy: Copy) => void;

/** The contents of a new pack, and the copies that make their tasks refer to it once it is durable. */
export class PackPlan {
  readonly pack: number;
  readonly chunks: Uint8Array[] = [];
  bytes = 0;
  private readonly state: ShardState;
  private readonly isSealing: (slot: number) => boolean;
  private readonly tasks = new Map<number, { order: number; tag: number; kind: number; edits: Edit[] }>();

  /** @param isSealing whether the events of a task are about to be sealed, so that they need no pack */
  constructor(state: ShardState, pack: number, isSealing: (slot: number) => boolean = () => false) {
    this.isSealing = isSealing;
    this.state = state;
    this.pack = pack;
  }

  /** Whether {@link writeCopies} has more to write. */
  get hasCopies(): boolean {
    return this.tasks.size > 0;
  }

  /** Adds the large parts of a task. A task without any is only copied, so that it no longer keeps its record in memory. */
  offload(slot: number): void {
    if (this.tasks.has(slot)) return;
    const edits = [this.offloadEntry(slot), this.offloadEvents(slot), this.offloadState(slot)];
    this.addTask(
      slot,
      edits.filter((edit) => edit !== undefined),
    );
  }

  /** Adds those ranges of a task whose bytes are given, by `rangeKey`. */
  relocate(slot: number, bytes: ReadonlyMap<string, Uint8Array>): void {
    const keys = rangesOf(this.state.offloadedOf(slot))
      .map(rangeKey)
      .filter((key) => bytes.has(key));
    if (keys.length === 0) return;
    const targets = new Map(keys.map((key) => [key, this.append(bytes.get(key)!)]));
    const moved = (range: PackRange): PackRange => targets.get(rangeKey(range)) ?? range;
    const edit: Edit = ({ extensions }) => {
      const { entry, events, state } = extensions.offloaded ?? {};
      extensions.offloaded = {
        entry: entry && moved(entry),
        events: events && { ...events, ranges: events.ranges.map(moved) },
        state: state && moved(state),
      };
    };
    this.addTask(slot, [edit]);
  }

  /** Writes the next copies, until the record exceeds `maxBytes`. The state must have caught up with the log. */
  writeCopies(record: OwnerRecordWriter, maxBytes: number): void {
    const { state } = this;
    for (const [slot, { order, tag, kind, edits }] of this.tasks) {
      if (record.length > maxBytes) return;
      this.tasks.delete(slot);
      // A kept result has the order and the tag of its task.
      if (state.find(order, tag, slot) !== slot || state.tasks.kind[slot] !== kind) continue;
      const copy = { entry: entryOf(state, slot), extensions: extensionsOf(state, slot) ?? {} };
      for (const edit of edits) edit(copy);
      const encoded = encodeExtensions(copy.extensions);
      record.copy(
        { ...copiedTask(state, slot), extensions: encoded.length > 0 ? encoded : undefined },
        copy.entry,
      );
    }
  }

  private offloadEntry(slot: number): Edit | undefined {
    if (!this.state.isOffloadable(slot)) return undefined;
    const entry = this.append(entryOf(this.state, slot));
    return (copy) => {
      copy.entry = withoutPayload(copy.entry);
      copy.extensions.offloaded = { ...copy.extensions.offloaded, entry };
    };
  }

  private offloadEvents(slot: number): Edit | undefined {
    const stream = this.state.streams.get(slot);
    if (!stream || stream.offloadableEventBytes === 0 || this.isSealing(slot)) return undefined;
    const { offloadableCount: count, lastKind, sealed } = stream;
    const inputCount =
      (stream.offloaded?.events?.inputCount ?? 0) + stream.inputs.filter((number) => number <= count).length;
    const range = this.append(stream.slice(undefined, count));
    const ranges = [...(stream.offloaded?.events?.ranges ?? []), range];
    return ({ extensions }) => {
      // A part that has been sealed meanwhile has all these events.
      if (stream.sealed !== sealed) return;
      extensions.events = stream.slice(count);
      extensions.offloaded = { ...extensions.offloaded, events: { ranges, count, inputCount, lastKind } };
    };
  }

  private offloadState(slot: number): Edit | undefined {
    const saved = this.state.streams.get(slot)?.state;
    if (!saved || saved.length < MIN_OFFLOAD_BYTES) return undefined;
    const state = this.append(saved);
    return ({ extensions }) => {
      if (!extensions.state || Buffer.compare(extensions.state, saved) !== 0) return;
      extensions.state = undefined;
      extensions.offloaded = { ...extensions.offloaded, state };
    };
  }

  private addTask(slot: number, edits: Edit[]): void {
    const { order, tag, kind } = this.state.tasks;
    this.tasks.set(slot, { order: order[slot]!, tag: tag[slot]!, kind: kind[slot]!, edits });
  }

  private append(bytes: Uint8Array): PackRange {
    const range = { pack: this.pack, offset: this.bytes, length: bytes.length, crc: crc32(bytes) };
    this.chunks.push(bytes);
    this.bytes += bytes.length;
    return range;
  }
}
