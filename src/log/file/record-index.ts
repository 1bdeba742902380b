/** Records per page; the positions of a page share one allocation. */
const PAGE_RECORDS = 1024;
/** Numbers stored per record: segment, offset, length. */
const FIELDS = 3;

/**
 * Maps the sequence numbers of a shard's retained records to their positions, with 12 bytes per record.
 *
 * Sequence numbers cover `[first, next)` without gaps, except during recovery, when some records may be absent.
 */
export class RecordIndex {
  first: number;
  next: number;
  /** The total length of the retained records. */
  bytes = 0;
  /** The sequence number of the last owner record, or 0 if there is none. */
  owner = 0;
  readonly #pages: Uint32Array[] = [];
  /** The sequence number of the first entry in the first page. */
  #base: number;

  constructor(first: number) {
    this.first = first;
    this.next = first;
    this.#base = first;
  }

  /** Stores where the record `sequence` is, replacing any previous position. */
  put(sequence: number, segment: number, offset: number, length: number): void {
    const index = sequence - this.#base;
    while (this.#pages.length * PAGE_RECORDS <= index)
      this.#pages.push(new Uint32Array(PAGE_RECORDS * FIELDS));
    const page = this.#pages[Math.floor(index / PAGE_RECORDS)] as Uint32Array;
    const at = (index % PAGE_RECORDS) * FIELDS;
    this.bytes += length - page[at + 2]!;
    page[at] = segment;
    page[at + 1] = offset;
    page[at + 2] = length;
    if (sequence >= this.next) this.next = sequence + 1;
  }

  /** The number of the segment that holds the record, or 0 if it is absent or not retained. */
  segment(sequence: number): number {
    return this.#field(sequence, 0);
  }

  offset(sequence: number): number {
    return this.#field(sequence, 1);
  }

  length(sequence: number): number {
    return this.#field(sequence, 2);
  }

  /**
   * Calls `visit` for each run of consecutive records in `[from, to)` that are in the same segment, with the run's
   * first sequence number, its number of records, and their total length.
   */
  forEachRun(
    from: number,
    to: number,
    visit: (segment: number, first: number, records: number, bytes: number) => void,
  ): void {
    for (let sequence = from; sequence < to;) {
      const segment = this.segment(sequence);
      const first = sequence;
      let bytes = 0;
      do bytes += this.length(sequence++);
      while (sequence < to && this.segment(sequence) === segment);
      visit(segment, first, sequence - first, bytes);
    }
  }

  /** Removes all records below `before`. */
  drop(before: number): void {
    for (; this.first < before; this.first++) this.bytes -= this.length(this.first);
    if (this.first > this.next) this.next = this.first;
    const pages = Math.min(this.#pages.length, Math.floor((this.first - this.#base) / PAGE_RECORDS));
    this.#pages.splice(0, pages);
    this.#base += pages * PAGE_RECORDS;
    if (this.#pages.length === 0) this.#base = this.first;
  }

  #field(sequence: number, field: number): number {
    if (sequence < this.first || sequence >= this.next) return 0;
    const index = sequence - this.#base;
    return this.#pages[Math.floor(index / PAGE_RECORDS)]?.[(index % PAGE_RECORDS) * FIELDS + field] ?? 0;
  }
}
