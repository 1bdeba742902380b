/** The bytes that the tasks of a shard still need in each pack. A pack is a blob with the contents of many tasks. */
export class PackUsage {
  /** The sum over all packs. */
  bytes = 0;
  private readonly byPack = new Map<number, number>();

  /** 0 if nothing refers to the pack. */
  bytesOf(pack: number): number {
    return this.byPack.get(pack) ?? 0;
  }

  retain(ranges: readonly PackRange[]): void {
    for (const { pack, length } of ranges) this.add(pack, length);
  }

  release(ranges: readonly PackRange[]): void {
    for (const { pack, length } of ranges) this.add(pack, -length);
  }

  private add(pack: number, added: number): void {
    const bytes = this.bytesOf(pack) + added;
    if (bytes > 0) this.byPack.set(pack, bytes);
    else this.byPack.delete(pack);
    this.bytes += added;
  }
}

/** Smaller entries, events and saved states stay in memory, because offloading them would save little. */
export const MIN_OFFLOAD_BYTES = 1024;

/** A position in a pack, with the CRC-32 of its bytes. */
export interface PackRange {
  readonly pack: number;
  readonly offset: number;
  readonly length: number;
  readonly crc: number;
}

/** The parts of a task that are only in packs. */
export interface Offloaded {
  /** The whole entry. The entry in memory lacks the payload. */
  readonly entry?: PackRange | undefined;
  readonly events?: OffloadedEvents | undefined;
  readonly state?: PackRange | undefined;
}

/** The first unsealed events of a task. */
export interface OffloadedEvents {
  readonly ranges: readonly PackRange[];
  /** The number of the last one. */
  readonly count: number;
  readonly inputCount: number;
  readonly lastKind: number;
}

/** All ranges of a task. */
export function rangesOf({ entry, events, state }: Offloaded = {}): PackRange[] {
  return [entry, ...(events?.ranges ?? []), state].filter((range) => range !== undefined);
}

/** The total length of the ranges. */
export function lengthOf(ranges: readonly PackRange[]): number {
  return ranges.reduce((sum, { length }) => sum + length, 0);
}

/** Identifies a range. */
export function rangeKey({ pack, offset }: PackRange): string {
  return `${pack}:${offset}`;
}
