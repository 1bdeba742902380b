import type { HubError } from '../../std/errors.ts';

/** An item of a batch that was refused. */
export interface Refused {
  readonly index: number;
  readonly error: HubError;
}

/** Collects the outcomes of a batch whose items go different ways, and tells when all have arrived. */
export class BatchAck {
  readonly refused: Refused[] = [];
  private left: number;
  private readonly settled: (ticket: BatchAck) => void;

  /** `settled` is called once, when there are `count` outcomes; at once if `count` is 0. */
  constructor(count: number, settled: (ticket: BatchAck) => void) {
    this.left = count;
    this.settled = settled;
    if (count === 0) settled(this);
  }

  /** Makes the ticket wait for one more call of {@link done}. */
  expectOneMore(): void {
    this.left++;
  }

  /** Reports that this many items are as durable as the log. */
  done(count: number): void {
    this.left -= count;
    if (this.left === 0) this.settled(this);
  }

  refuse(index: number, error: HubError): void {
    this.refused.push({ index, error });
    this.done(1);
  }
}
