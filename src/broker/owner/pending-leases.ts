const FIRST = 64;
/** An empty queue shrinks if its capacity is above this. */
const KEPT = 16_384;

// The columns of a lease's row. Objects `{ slot, order, … }` would share their hidden class with `PendingLease`, and
// once an order is not a small integer, V8 14 would deoptimize and recompile all code that reads it, endlessly.
const SLOT = 0;
const ORDER = 1;
const DELIVERY = 2;
const TIME = 3;
const COLUMNS = 4;

/** A lease that was granted, but may not be in the log yet. */
export interface DecidedLease {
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
  private sessions = new Array<string>(FIRST).fill('');
  private rows = new Float64Array(COLUMNS * FIRST);
  private head = 0;
  private readonly lease: DecidedLease = { slot: 0, order: 0, delivery: 0, session: '' };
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
    const place = this.place(this.count++);
    this.sessions[place] = session;
    rows[COLUMNS * place + SLOT] = slot;
    rows[COLUMNS * place + ORDER] = order;
    rows[COLUMNS * place + DELIVERY] = delivery;
    rows[COLUMNS * place + TIME] = at;
  }

  /** Removes up to `max` leases that were granted at or before `until`. The object passed to `visit` is reused. */
  take(until: number, most: number, visit: (lease: DecidedLease) => void): void {
    for (let left = most; left > 0 && this.count > 0 && this.oldest <= until; left--) {
      visit(this.first());
      this.shift();
    }
  }

  /** Removes leases from the front while they have `ended`. The object passed to `ended` is reused. */
  forget(ended: (lease: DecidedLease) => boolean): void {
    while (this.count > 0 && ended(this.first())) this.shift();
  }

  /** Slots of the session's leases. */
  slotsOf(session: string): number[] {
    const slots: number[] = [];
    for (let index = 0; index < this.count; index++) {
      const place = this.place(index);
      if (this.sessions[place] === session) slots.push(this.rows[COLUMNS * place + SLOT]!);
    }
    return slots;
  }

  private first(): DecidedLease {
    const { lease, rows, head } = this;
    lease.slot = rows[COLUMNS * head + SLOT]! | 0;
    lease.order = rows[COLUMNS * head + ORDER]!;
    lease.delivery = rows[COLUMNS * head + DELIVERY]! | 0;
    lease.session = this.sessions[head]!;
    return lease;
  }

  private shift(): void {
    this.head = this.place(1);
    if (--this.count === 0 && this.sessions.length > KEPT) this.resize(FIRST);
  }

  /** The ring position of the lease at `index`, counted from the oldest. */
  private place(index: number): number {
    return (this.head + index) & (this.sessions.length - 1);
  }

  private resize(room: number): void {
    const sessions = new Array<string>(room).fill('');
    const rows = new Float64Array(COLUMNS * room);
    for (let index = 0; index < this.count; index++) {
      const place = this.place(index);
      sessions[index] = this.sessions[place]!;
      for (let column = 0; column < COLUMNS; column++)
        rows[COLUMNS * index + column] = this.rows[COLUMNS * place + column]!;
    }
    this.sessions = sessions;
    this.rows = rows;
    this.head = 0;
  }
}
