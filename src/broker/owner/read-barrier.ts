import type { Log } from '../../log/log.ts';
import type { HubError } from '../../std/errors.ts';

/** Options of {@link ReadBarrier}. */
export interface CatchUpOptions {
  readonly log: Log;
  readonly shard: number;
  /** Returns the sequence number of the last applied record. */
  readonly applied: () => number;
}

type Act = (error: HubError | undefined) => void;

/** Waits until the state of a shard has caught up with a position in its log. */
export class ReadBarrier {
  private readonly options: CatchUpOptions;
  /** Callbacks that wait until a record is applied. */
  private ahead: { readonly sequence: number; readonly act: () => void }[] = [];
  /** Callbacks that wait for the next query of the log's last sequence number. */
  private next: Act[] = [];
  private asking = false;

  constructor(options: CatchUpOptions) {
    this.options = options;
  }

  /** Calls `callback` when the record has been applied, possibly synchronously. */
  to(sequence: number, act: () => void): void {
    if (this.options.applied() >= sequence) act();
    else this.ahead.push({ sequence, act });
  }

  /**
   * Calls `callback` when every record that is stored now has been applied, or with an error if the log is unreachable.
   */
  toEnd(act: Act): void {
    if (!this.options.log.last) return act(undefined);
    this.next.push(act);
    this.ask();
  }

  /** Call after each applied record. */
  moved(): void {
    if (this.ahead.length === 0) return;
    const { ahead } = this;
    const sequence = this.options.applied();
    this.ahead = ahead.filter((one) => one.sequence > sequence);
    for (const one of ahead) if (one.sequence <= sequence) one.act();
  }

  /** One query is in flight at a time. Callers that arrive meanwhile need a later one. */
  private ask(): void {
    if (this.asking || this.next.length === 0) return;
    const acts = this.next;
    this.next = [];
    this.asking = true;
    this.options.log.last!(this.options.shard, (error, sequence) => {
      this.asking = false;
      if (error) for (const act of acts) act(error);
      else
        this.to(sequence, () => {
          for (const act of acts) act(undefined);
        });
      this.ask();
    });
  }
}

/** Calls `callback` when all these owners have applied every record that is stored now, or with an error. */
export function allToEnd(owners: readonly { readonly catchUp: ReadBarrier }[], act: Act): void {
  let left = owners.length;
  let failed: HubError | undefined;
  for (const { catchUp } of owners) {
    catchUp.toEnd((error) => {
      failed ??= error;
      if (--left === 0) act(failed);
    });
  }
}
