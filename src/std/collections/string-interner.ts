/**
 * Maps strings to small dense integers, for as long as something refers to them.
 *
 * The tables of a shard store the id (4 bytes) instead of the string. Ids start at 0 and freed ids are reused first, so
 * arrays that are indexed by id stay small.
 */
export class StringInterner {
  private readonly ids = new Map<string, number>();
  private readonly texts: string[] = [];
  /** The number of references by id; 0 means that the id is free. */
  private readonly references: number[] = [];
  private readonly free: number[] = [];

  /** How many strings are known. */
  get size(): number {
    return this.ids.size;
  }

  /** Adds a reference to `text` and returns its id. */
  acquire(text: string): number {
    const known = this.ids.get(text);
    if (known !== undefined) {
      this.references[known]! += 1;
      return known;
    }
    const id = this.free.pop() ?? this.texts.length;
    this.texts[id] = text;
    this.references[id] = 1;
    this.ids.set(text, id);
    return id;
  }

  /** All known strings. */
  values(): IterableIterator<string> {
    return this.ids.keys();
  }

  /** The id of `text`, or -1 if it is not known. Does not add a reference. */
  find(text: string): number {
    return this.ids.get(text) ?? -1;
  }

  /** Adds a reference to a known id. */
  retain(id: number): void {
    this.check(id);
    this.references[id]! += 1;
  }

  /** Removes a reference. With the last one, the string is forgotten and its id becomes free. */
  release(id: number): void {
    this.check(id);
    const left = this.references[id]! - 1;
    this.references[id] = left;
    if (left > 0) return;
    this.ids.delete(this.texts[id]!);
    this.texts[id] = '';
    this.free.push(id);
  }

  /** The string that belongs to a known id. */
  text(id: number): string {
    this.check(id);
    return this.texts[id]!;
  }

  private check(id: number): void {
    if (!(this.references[id]! > 0)) throw new RangeError(`name ${id} is not in use`);
  }
}
