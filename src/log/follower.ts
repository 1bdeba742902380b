import type { HubError } from '../std/errors.ts';
import type { LogReader, ReadHandle, Subject } from './log.ts';

/** The position of one reader in a shard. The log that created the follower advances it. */
export class Follower implements ReadHandle {
  /** The sequence number of the next record to deliver. */
  next: number;
  /** Whether the reader has caught up, so that it gets records as they are committed. */
  live = false;
  stopped = false;
  readonly #reader: LogReader;
  readonly #target: number;
  readonly #onStop: (follower: Follower) => void;
  #caughtUp = false;

  /** `target` is the sequence number after the last record that was durable when reading began. */
  constructor(reader: LogReader, from: number, target: number, onStop: (follower: Follower) => void) {
    this.next = Math.max(1, from);
    this.#reader = reader;
    this.#target = target;
    this.#onStop = onStop;
  }

  deliver(sequence: number, subject: Subject, bytes: Uint8Array): void {
    this.next = sequence + 1;
    this.#reader.onRecord(sequence, subject, bytes);
  }

  /** Calls `caughtUp` once, when the reader has received every record that existed when reading began. */
  notifyIfCaughtUp(): void {
    if (this.#caughtUp || this.stopped || this.next < this.#target) return;
    this.#caughtUp = true;
    this.#reader.caughtUp();
  }

  fail(error: HubError): void {
    if (this.stopped) return;
    this.stop();
    this.#reader.failed(error);
  }

  stop(): void {
    if (this.stopped) return;
    this.stopped = true;
    this.live = false;
    this.#onStop(this);
  }
}
