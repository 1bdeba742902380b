import type { Append, Log, LogReader, Subject } from '../../src/log/log.ts';
import type { HubError } from '../../src/std/errors.ts';

/** A record as a reader receives it. */
export interface Seen {
  readonly sequence: number;
  readonly subject: Subject;
  readonly text: string;
}

/** The outcome of an append: its sequence number, or the code of the error. */
export type Outcome = number | HubError['code'];

/** A reader that records what it receives, and checks the contract of `LogReader`. */
export class Recorder implements LogReader {
  readonly seen: Seen[] = [];
  error: HubError | undefined;
  /** The number of records that it had received at `caughtUp`. */
  caughtUpAt: number | undefined;
  afterRecord: (sequence: number) => void = () => {};
  /** The first contract violation. Some logs catch what a reader throws, so {@link until} throws it again. */
  #broken: Error | undefined;
  #waiting: { until: () => boolean; resolve: () => void }[] = [];

  onRecord(sequence: number, subject: Subject, bytes: Uint8Array): void {
    const last = this.seen.at(-1)?.sequence ?? 0;
    if (sequence <= last) this.#break(`record ${sequence} after ${last}`);
    if (this.error !== undefined) this.#break('a record after the end');
    this.seen.push({ sequence, subject, text: Buffer.from(bytes).toString('latin1') });
    this.afterRecord(sequence);
    this.#check();
  }

  caughtUp(): void {
    if (this.caughtUpAt !== undefined) this.#break('caught up twice');
    this.caughtUpAt = this.seen.length;
    this.#check();
  }

  failed(error: HubError): void {
    if (this.error !== undefined) this.#break('failed twice');
    this.error = error;
    this.#check();
  }

  get sequences(): number[] {
    return this.seen.map(({ sequence }) => sequence);
  }

  /** Waits until `condition` holds. Throws the error that ended the reading, if that comes first. */
  async until(condition: () => boolean): Promise<void> {
    if (!condition() && !this.#isFinished) {
      await new Promise<void>((resolve) => {
        this.#waiting.push({ until: condition, resolve });
      });
    }
    if (this.#broken !== undefined) throw this.#broken;
    if (!condition() && this.error !== undefined) throw this.error;
  }

  isCaughtUp(): Promise<void> {
    return this.until(() => this.caughtUpAt !== undefined);
  }

  has(sequence: number): Promise<void> {
    return this.until(() => (this.seen.at(-1)?.sequence ?? 0) >= sequence);
  }

  get #isFinished(): boolean {
    return this.error !== undefined || this.#broken !== undefined;
  }

  #break(how: string): never {
    this.#broken ??= new Error(how);
    this.#check();
    throw this.#broken;
  }

  #check(): void {
    const ready = this.#waiting.filter(({ until }) => this.#isFinished || until());
    this.#waiting = this.#waiting.filter((waiting) => !ready.includes(waiting));
    for (const { resolve } of ready) resolve();
  }
}

let appends = 0;

/** A tasks record with this text. */
export function tasks(text: string): Append {
  return { subject: 'tasks', bytes: Buffer.from(text, 'latin1'), id: `append-${++appends}` };
}

/** An owner record, conditional if `expectedOwner` is given. */
export function owner(text: string, expectedOwner?: number): Append {
  const append: Append = { subject: 'owner', bytes: Buffer.from(text, 'latin1'), id: `append-${++appends}` };
  return expectedOwner === undefined ? append : { ...append, expectedOwner };
}

/** Appends, and waits for the outcome. */
export function append(log: Log, shard: number, append: Append): Promise<Outcome> {
  return new Promise((resolve) => {
    log.append(shard, append, (error, sequence) => resolve(error?.code ?? sequence));
  });
}

/** Everything that is left in the log of `shard`, from sequence number `from` on. */
export async function readAll(log: Log, shard: number, from = 1): Promise<Seen[]> {
  const recorder = new Recorder();
  const reading = log.read(shard, from, recorder);
  await recorder.isCaughtUp();
  reading.stop();
  return recorder.seen;
}
