const INITIAL_CAPACITY = 64;
/** An empty queue shrinks if its capacity is above this. */
const MAX_IDLE_CAPACITY = 16_384;

// The columns of a lease's row. Objects `{ slot, order, … }` would share their hidden class with `PendingLease`, and
// once an order is not a small integer, V8 14 would deoptimize and recompile all code that reads it, endlessly.
const SLOT = 0;
const ORDER = 1;
const DELIVERY = 2;
const TIME = 3;
const COLUMNS = 4;

/** A lease that was granted, but may not be in the log yet. */
export interface PendingLease {
  slot: number;
  order: number;
  /** The number of the delivery. */
  delivery: number;
  session: string;
}

/**
 * The leases that are not in the log yet, oldest first. Most tasks end before their lease is written, and the lease is
 * then never written.
 */
export class PendingLeases {
  /** A ring buffer whose length is a power of two, so that a lease allocates nothing. */
  private sessions = new Array<string>(INITIAL_CAPACITY).fill('');
  private rows = new Float64Array(COLUMNS * INITIAL_CAPACITY);
  private head = 0;
  private readonly lease: PendingLease = { slot: 0, order: 0, delivery: 0, session: '' };
  private count = 0;

  get size(): number {
    return this.count;
  }

  /** When the oldest lease was granted, in Unix milliseconds, or `Infinity`. */
  get oldest(): number {
    return this.count === 0 ? Infinity : this.rows[COLUMNS * this.head + TIME]!;
  }

  push(slot: number, order: number, delivery: number, session: string, at: number): void {
    if (this.count === this.sessions.length) this.resize(2 * this.count);
    const { rows } = this;
    const position = this.positionOf(this.count++);
    this.sessions[position] = session;
    rows[COLUMNS * position + SLOT] = slot;
    rows[COLUMNS * position + ORDER] = order;
    rows[COLUMNS * position + DELIVERY] = delivery;
    rows[COLUMNS * position + TIME] = at;
  }

  /** Removes up to `max` leases that were granted at or before `until`. The object passed to `visit` is reused. */
  drain(until: number, max: number, visit: (lease: PendingLease) => void): void {
    for (let left = max; left > 0 && this.count > 0 && this.oldest <= until; left--) {
      visit(this.first());
      this.shift();
    }
  }

  /** Removes leases from the front while they have `ended`. The object passed to `ended` is reused. */
  dropEnded(ended: (lease: PendingLease) => boolean): void {
    while (this.count > 0 && ended(this.first())) this.shift();
  }

  /** Slots of the session's leases. */
  slotsOf(session: string): number[] {
    const slots: number[] = [];
    for (let index = 0; index < this.count; index++) {
      const position = this.positionOf(index);
      if (this.sessions[position] === session) slots.push(this.rows[COLUMNS * position + SLOT]!);
    }
    return slots;
  }

  private first(): PendingLease {
    const { lease, rows, head } = this;
    lease.slot = rows[COLUMNS * head + SLOT]! | 0;
    lease.order = rows[COLUMNS * head + ORDER]!;
    lease.delivery = rows[COLUMNS * head + DELIVERY]! | 0;
    lease.session = this.sessions[head]!;
    return lease;
  }

  private shift(): void {
    this.head = this.positionOf(1);
    if (--this.count === 0 && this.sessions.length > MAX_IDLE_CAPACITY) this.resize(INITIAL_CAPACITY);
  }

  /** The ring position of the lease at `index`, counted from the oldest. */
  private positionOf(index: number): number {
    return (this.head + index) & (this.sessions.length - 1);
  }

  private resize(capacity: number): void {
    const sessions = new Array<string>(capacity).fill('');
    const rows = new Float64Array(COLUMNS * capacity);
    for (let index = 0; index < this.count; index++) {
      const position = this.positionOf(index);
      sessions[index] = this.sessions[position]!;
      for (let column = 0; column < COLUMNS; column++)
        rows[COLUMNS * index + column] = this.rows[COLUMNS * position + column]!;
    }
    this.sessions = sessions;
    this.rows = rows;
    this.head = 0;
  }
}
