import type { HubError } from '../../std/errors.ts';

/** An item of a batch that was refused. */
export interface Refused {
  readonly index: number;
  readonly error: HubError;
}

/** Collects the outcomes of a batch whose items complete independently, and calls back when all have completed. */
export class BatchAck {
  readonly refused: Refused[] = [];
  /** The indexes of the settlements that have used the last attempt of their task. */
  exhausted: Set<number> | undefined;
  private remaining: number;
  private readonly settled: (ack: BatchAck) => void;

  /** `settled` is called once, after `count` outcomes; synchronously if `count` is 0. */
  constructor(count: number, settled: (ack: BatchAck) => void) {
    this.remaining = count;
    this.settled = settled;
    if (count === 0) settled(this);
  }

  /** Waits for one more call of {@link done}. */
  expectOneMore(): void {
    this.remaining++;
  }

  /** Reports that `count` items are committed. */
  done(count: number): void {
    this.remaining -= count;
    if (this.remaining === 0) this.settled(this);
  }

  addExhausted(index: number): void {
    (this.exhausted ??= new Set()).add(index);
  }

  refuse(index: number, error: HubError): void {
    this.refused.push({ index, error });
    this.done(1);
  }
}

/** One item of a batch. */
export interface BatchItem {
  readonly ack: BatchAck;
  readonly index: number;
}

/** For a publisher that wants to know whether the ids of its tasks were already in use. */
export interface DuplicateReports {
  isChecked(index: number): boolean;
  /** Called before the batch is settled, for each checked task whose status is known. */
  report(index: number, isDuplicate: boolean): void;
}
