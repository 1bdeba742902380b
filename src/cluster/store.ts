import type { HubError } from '../std/errors.ts';
import type { BusSubscription } from './bus.ts';

/** A value in a {@link Store}. */
export interface StoredDocument {
  readonly value: string;
  /** Increases with every change in the whole store. */
  readonly revision: number;
}

/**
 * A few small documents that all brokers of a cluster share, changed by compare-and-set: a NATS key-value bucket,
 * a single broker's file, or the simulation's store. Reads come from the leader. Each callback is called once,
 * asynchronously. Errors are `conflict` (the key has another revision; nothing was written), `unavailable` (the outcome
 * of the write is unknown) and `corrupt` (the file is damaged).
 */
export interface Store {
  /** Reads the current value, or `undefined`. */
  get(key: string, done: (error: HubError | undefined, stored: StoredDocument | undefined) => void): void;
  /** Writes if the key still has this revision; 0: if it does not exist. */
  put(
    key: string,
    value: string,
    revision: number,
    done: (error: HubError | undefined, revision: number) => void,
  ): void;
  /** Removes the key if it still has this revision. */
  remove(key: string, revision: number, done: (error: HubError | undefined) => void): void;
  /**
   * Reports all values, then calls `ready` once, then reports every change in order (`undefined`: removed). After an
   * interruption, the watch catches up. A value may be reported twice.
   */
  watch(
    changed: (key: string, stored: StoredDocument | undefined) => void,
    ready: () => void,
  ): BusSubscription;
}
