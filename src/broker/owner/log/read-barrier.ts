import type { Log } from '../../../log/log.ts';
import type { HubError } from '../../../std/errors.ts';

/** Options of {@link ReadBarrier}. */
export interface ReadBarrierOptions {
  readonly log: Log;
  readonly shard: number;
  /** Returns the sequence number of the last applied record. */
  readonly applied: () => number;
}

type Callback = (error: HubError | undefined) => void;

/** Waits until the state of a shard has caught up with a position in its log. */
export class ReadBarrier {
  private readonly options: ReadBarrierOptions;
  /** Callbacks that wait until a record is applied. */
  private waiters: { readonly sequence: number; readonly callback: () => void }[] = [];
  /** Callbacks that wait for the next query of the log's last sequence number. */
  private next: Callback[] = [];
  private querying = false;

  constructor(options: ReadBarrierOptions) {
    this.options = options;
  }

  /** Calls `callback` when the record has been applied, possibly synchronously. */
  waitFor(sequence: number, callback: () => void): void {
    if (this.options.applied() >= sequence) callback();
    else this.waiters.push({ sequence, callback });
  }

  /**
   * Calls `callback` when every record that is stored now has been applied, or with an error if the log is unreachable.
   */
  waitForEnd(callback: Callback): void {
    if (!this.options.log.last) return callback(undefined);
    this.next.push(callback);
    this.queryEnd();
  }

  /** Call after each applied record. */
  advanced(): void {
    if (this.waiters.length === 0) return;
    const { waiters } = this;
    const sequence = this.options.applied();
    this.waiters = waiters.filter((one) => one.sequence > sequence);
    for (const one of waiters) if (one.sequence <= sequence) one.callback();
  }

  /** One query is in flight at a time. Callers that arrive meanwhile need a later one. */
  private queryEnd(): void {
    if (this.querying || this.next.length === 0) return;
    const callbacks = this.next;
    this.next = [];
    this.querying = true;
    this.options.log.last!(this.options.shard, (error, sequence) => {
      this.querying = false;
      if (error) for (const callback of callbacks) callback(error);
      else
        this.waitFor(sequence, () => {
          for (const callback of callbacks) callback(undefined);
        });
      this.queryEnd();
    });
  }
}

/** Calls `callback` when all these owners have applied every record that is stored now, or with an error. */
export function waitForAllEnds(
  owners: readonly { readonly log: { readonly readBarrier: Pick<ReadBarrier, 'waitForEnd'> } }[],
  callback: Callback,
): void {
  let left = owners.length;
  let failed: HubError | undefined;
  for (const { log } of owners) {
    log.readBarrier.waitForEnd((error) => {
      failed ??= error;
      if (--left === 0) callback(failed);
    });
  }
}
