import type { Store, StoredDocument } from '../../cluster/store.ts';
import { read, update } from '../../cluster/update.ts';
import type { Clock } from '../../std/clock.ts';
import { sleep } from '../../std/clock.ts';
import { messageOf } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import type { Controls } from '../../wire/documents/controls-document.ts';
import { readControls, writeControls } from '../../wire/documents/controls-document.ts';

const KEY = 'controls';
/** The pause before a failed read is repeated, in milliseconds. */
const RETRY_MS = 200;

/** The cluster's document of pauses and throttles, and this broker's copy of it. */
export class ControlStore {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #watch: { stop(): void };
  #current: Controls = new Map();
  #stored: StoredDocument | undefined;
  /** The revision that the watch reported last. */
  #watched = 0;
  #changed = (): void => {};
  /** This broker's changes run one at a time, so that they don't conflict with each other. */
  #updates: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  constructor(store: Store, clock: Clock, logger: Logger) {
    this.#store = store;
    this.#clock = clock;
    this.#logger = logger;
    this.#watch = store.watch(
      (key, stored) => {
        if (key !== KEY) return;
        this.#watched = stored?.revision ?? 0;
        if (this.#watched > this.revision) this.#apply(stored);
        else if (this.#watched < this.revision) this.whenFresh(() => {});
      },
      () => {},
    );
  }

  /** The copy. Each change yields a new object. */
  get current(): Controls {
    return this.#current;
  }

  /** The revision of the copy; 0 if there is no document. */
  get revision(): number {
    return this.#stored?.revision ?? 0;
  }

  /** Calls `changed` after each change of the copy. */
  watch(changed: () => void): void {
    this.#changed = changed;
  }

  /** Updates the copy from the store, and returns the revision that was read. Rejects with the errors of the store. */
  async refresh(): Promise<number> {
    const before = this.revision;
    const stored = await read(this.#store, KEY);
    const revision = stored?.revision ?? 0;
    // A watch may lag, and a read may come from a former leader. If both report an older revision, it is the real one.
    const isLost = revision < before && before === this.revision && revision === this.#watched;
    if (isLost) this.#logger.error({ key: KEY }, 'the store has lost the latest pauses and throttles');
    if (isLost || revision > this.revision) this.#apply(stored);
    return revision;
  }

  /** Calls `done` once the copy has every change from before this call. Retries until then, or until {@link close}. */
  whenFresh(done: () => void): void {
    const attempt = async (): Promise<void> => {
      for (let failures = 0; !this.#isClosed; failures++) {
        try {
          await this.refresh();
          return;
        } catch (error) {
          if (failures === 0 && !this.#isClosed)
            this.#logger.warn({ error: messageOf(error) }, "pauses and throttles can't be read; retrying");
          await sleep(this.#clock, RETRY_MS);
        }
      }
    };
    void attempt().then(() => this.#isClosed || done());
  }

  /**
   * Changes the document. `change` may be called several times, and returns its argument if there is
   * nothing to change. Rejects with the errors of `change` and of the store.
   */
  update(change: (controls: Controls) => Controls): Promise<Update> {
    const result = this.#updates.then(() => this.#update(change));
    this.#updates = result.catch(() => {});
    return result;
  }

  /** Stops following the store. */
  close(): void {
    this.#isClosed = true;
    this.#watch.stop();
  }

  async #update(change: (controls: Controls) => Controls): Promise<Update> {
    // The change applies to the copy, so that neither a stale read nor an unreadable document can end a pause.
    const changeCopy = (): string | undefined => {
      const controls = change(this.#current);
      return controls === this.#current ? undefined : writeControls(controls);
    };
    const { before, after } = await update(this.#store, KEY, changeCopy, (found) => this.#advanceTo(found));
    this.#advanceTo(after);
    return { changed: after !== before, revision: this.revision };
  }

  /** Applies a document that is newer than the copy. Returns the newer of the two. */
  #advanceTo(stored: StoredDocument | undefined): StoredDocument | undefined {
    if (stored && stored.revision > this.revision) this.#apply(stored);
    return this.#stored;
  }

  #apply(stored: StoredDocument | undefined): void {
    this.#stored = stored;
    const controls = stored ? readControls(stored.value) : new Map();
    if (!controls) {
      this.#logger.error({ key: KEY }, 'a cluster document is unreadable; the previous one stays in effect');
      return;
    }
    this.#current = controls;
    this.#changed();
  }
}

/** The outcome of {@link ControlStore.update}. */
export interface Update {
  readonly changed: boolean;
  /** A revision that has the requested state. */
  readonly revision: number;
}
