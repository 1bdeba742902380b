import type { BackoffOptions } from '../../src/std/backoff.ts';
import { backoff } from '../../src/std/backoff.ts';
import type { Clock, Random, Timer } from '../../src/std/clock.ts';
import type { Logger } from '../../src/std/logger.ts';
import type { KubeObject } from '../api/object.ts';
import { isExpired, KubeError } from './errors.ts';
import type { Kube, KubeType, Selection, Watch } from './kube.ts';
import { isLater } from './store.ts';

/** Receives what a reflector sees. Nothing here may throw. */
export interface Reflection<T extends KubeObject> {
  /**
   * All objects at `resourceVersion`; others had been deleted by then. `regressed`: the server has gone back in time
   * for good, because it was restored from a backup, so versions can't be compared with earlier ones.
   */
  replaced(objects: readonly T[], resourceVersion: string, regressed: boolean): void;
  /** The object is new, or has changed. */
  changed(object: T): void;
  /** The object was deleted; this is its last state. */
  deleted(object: T): void;
}

/** Options of a {@link Reflector}. */
export interface ReflectorOptions<T extends KubeObject> {
  readonly kube: Kube;
  readonly type: KubeType<T>;
  readonly selection?: Selection;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly into: Reflection<T>;
  /** Called after every failure. The reflector then tries again, unless it is stopped. */
  readonly failed?: (error: KubeError) => void;
  /** The most objects per page of a list. Default: 500. */
  readonly pageSize?: number;
  /**
   * After how much silence a watch is reopened, in milliseconds; it may also take twice as long. The connection may be
   * dead, but silence is no failure: servers need not send bookmarks. Default: 90 s.
   */
  readonly silenceMs?: number;
  /** Delays after failures. Default: from 0.5 s, doubling up to 30 s, half of it random. */
  readonly backoff?: BackoffOptions;
}

interface Watching {
  readonly kind: 'watching';
  watch: Watch | undefined;
  silence: Timer;
  /** When the server accepted the watch, by `Clock.elapsed`; undefined until then. */
  openedAt: number | undefined;
  heard: boolean;
  heardLately: boolean;
}

type State =
  | { readonly kind: 'stopped' }
  | { readonly kind: 'listing'; readonly stop: AbortController }
  | Watching
  | { readonly kind: 'waiting'; readonly timer: Timer };

const BACKOFF: BackoffOptions = { initialMs: 500, maxMs: 30_000 };
/** The longest delay that a server may ask for, in milliseconds. */
const MAX_RETRY_AFTER_MS = 120_000;
/** The server ends a watch after one to two times this, in seconds, so that watches spread over its replicas. */
const WATCH_SECONDS = 300;
/** A watch that stayed open this long, in milliseconds, has worked, even if it reported nothing. */
const HEALTHY_WATCH_MS = 5000;
/** How many lists in a row may be older than what was seen before. After that, the old state is accepted. */
const MAX_STALE_LISTS = 4;
/** After so many silent watches in a row, the version from which they started is given up. */
const MAX_SILENT_WATCHES = 2;
/** How many lists may expire between two pages. After that, everything is requested at once. */
const MAX_EXPIRED_LISTS = 2;

/**
 * Follows all objects of one kind: lists them page by page, then watches from there.
 *
 * It continues for ever, whatever fails. A watch that has ended, broken or fallen silent is resumed from the last
 * version that was seen. Only if the server no longer has that version, everything is listed again. An object counts as
 * deleted only if a watch has said so, or a complete list does not have it.
 */
export class Reflector<T extends KubeObject> {
  readonly #options: ReflectorOptions<T>;
  readonly #silenceMs: number;
  #state: State = { kind: 'stopped' };
  #synced = false;
  #failure: KubeError | undefined;
  /** The version to watch from; undefined: list first. */
  #version: string | undefined;
  /** The latest version that was seen. */
  #newest: string | undefined;
  #attempts = 0;
  #staleLists = 0;
  #silentWatches = 0;
  #expiredLists = 0;

  constructor(options: ReflectorOptions<T>) {
    this.#options = options;
    this.#silenceMs = options.silenceMs ?? 90_000;
  }

  /** Whether everything has been seen once. From then on, an object that is missing does not exist. */
  get synced(): boolean {
    return this.#synced;
  }

  /** Why it may be behind; undefined if it is not. */
  get failure(): KubeError | undefined {
    return this.#failure;
  }

  /** Everything up to this version has been reported. */
  get version(): string | undefined {
    return this.#newest;
  }

  start(): void {
    if (this.#state.kind === 'stopped') this.#proceed();
  }

  stop(): void {
    this.#leave();
    this.#state = { kind: 'stopped' };
  }

  #proceed(): void {
    if (this.#version === undefined) void this.#list();
    else this.#watch(this.#version);
  }

  async #list(): Promise<void> {
    const { kube, type, selection, pageSize = 500, into, logger } = this.#options;
    const state: State = { kind: 'listing', stop: new AbortController() };
    this.#enter(state);
    const objects: T[] = [];
    let next: string | undefined;
    let version: string;
    try {
      do {
        const page = await kube.list(type, {
          ...selection,
          ...(this.#expiredLists < MAX_EXPIRED_LISTS ? { limit: pageSize } : {}),
          ...(next === undefined ? {} : { continue: next }),
          signal: state.stop.signal,
        });
        if (this.#state !== state) return;
        for (const item of page.items) objects.push(item);
        version = page.resourceVersion;
        next = page.continue;
      } while (next !== undefined);
    } catch (error) {
      if (this.#state !== state) return;
      if (isExpired(error)) this.#expiredLists++;
      this.#retry(error);
      return;
    }
    this.#expiredLists = 0;
    const stale = isLater(this.#newest, version);
    if (stale && ++this.#staleLists < MAX_STALE_LISTS) {
      this.#retry(
        new KubeError(
          'unavailable',
          `the list is of version ${version}, but ${this.#newest} was seen before`,
        ),
      );
      return;
    }
    if (stale)
      logger.warn({ kind: type.kind, version, newest: this.#newest }, 'the API server has gone back in time');
    this.#staleLists = 0;
    this.#silentWatches = 0;
    this.#version = version;
    this.#newest = version;
    this.#failure = undefined;
    try {
      into.replaced(objects, version, stale);
    } catch (error) {
      this.#version = undefined;
      this.#retry(error);
      return;
    }
    this.#synced = true;
    // The receiver may have stopped us.
    if (this.#state === state) this.#watch(version);
  }

  #watch(version: string): void {
    const { kube, type, selection, clock, random, into } = this.#options;
    const state: Watching = {
      kind: 'watching',
      watch: undefined,
      silence: this.#listen(),
      openedAt: undefined,
      heard: false,
      heardLately: false,
    };
    this.#enter(state);
    const hear = (object: T, tell: () => void): void => {
      if (this.#state !== state) return;
      this.#hear(object.metadata.resourceVersion);
      tell();
    };
    state.watch = kube.watch(
      type,
      {
        ...selection,
        resourceVersion: version,
        timeoutSeconds: Math.round(WATCH_SECONDS * (1 + random.float())),
      },
      {
        opened: () => {
          if (this.#state !== state) return;
          state.openedAt = clock.elapsed();
          this.#failure = undefined;
        },
        added: (object) => hear(object, () => into.changed(object)),
        modified: (object) => hear(object, () => into.changed(object)),
        deleted: (object) => hear(object, () => into.deleted(object)),
        bookmark: (resourceVersion) => {
          if (this.#state === state) this.#hear(resourceVersion);
        },
        ended: (error) => {
          if (this.#state === state) this.#ended(state, error);
        },
      },
    );
  }

  /** The watch is alive, and has reported everything up to this version. */
  #hear(version: string | undefined): void {
    if (this.#state.kind !== 'watching') return;
    this.#state.heard = true;
    this.#state.heardLately = true;
    this.#attempts = 0;
    this.#silentWatches = 0;
    if (version === undefined || version === '') return;
    this.#version = version;
    this.#newest = version;
  }

  #ended({ heard, openedAt }: Watching, error: Error | undefined): void {
    const healthy = openedAt !== undefined && this.#options.clock.elapsed() - openedAt >= HEALTHY_WATCH_MS;
    if (healthy) this.#attempts = 0;
    if (isExpired(error)) {
      this.#version = undefined;
      // The first time, list again at once, as the server has asked for it. Repetitions count as failures.
      if (this.#attempts++ === 0) this.#proceed();
      else this.#retry(error);
    } else if (healthy && (error === undefined || isDisconnect(error))) {
      // Load balancers cut idle connections. If the server is gone, the next watch fails.
      if (!heard) this.#doubt();
      this.#proceed();
    } else if (error !== undefined) {
      if (error instanceof KubeError && error.code === 'deadline') this.#doubt();
      this.#retry(error);
    } else if (heard) this.#proceed();
    else this.#retry(new KubeError('unavailable', 'the API server ended a watch before it said anything'));
  }

  /** Starts a timer that checks whether the watch is still alive. */
  #listen(): Timer {
    return this.#options.clock.after(this.#silenceMs, () => {
      const state = this.#state;
      if (state.kind !== 'watching') return;
      if (state.heardLately) {
        state.heardLately = false;
        state.silence = this.#listen();
        return;
      }
      this.#doubt();
      if (state.openedAt === undefined) {
        this.#retry(new KubeError('deadline', `a watch was not accepted within ${this.#silenceMs} ms`));
        return;
      }
      this.#attempts = 0;
      this.#proceed();
    });
  }

  /**
   * Gives up the version after some silence: a server restored from a backup has not reached it yet, and reports
   * nothing.
   */
  #doubt(): void {
    if (++this.#silentWatches >= MAX_SILENT_WATCHES) this.#version = undefined;
  }

  #retry(error: unknown): void {
    const { clock, random, logger, type, backoff: options = BACKOFF } = this.#options;
    const failure =
      error instanceof KubeError ? error : new KubeError('internal', String(error), { cause: error });
    this.#failure = failure;
    const attempt = ++this.#attempts;
    const told = Math.min(failure.retryAfterMs ?? 0, MAX_RETRY_AFTER_MS);
    const delayMs = Math.max(told, backoff(attempt, options, random.float()));
    logger.warn(
      { kind: type.kind, attempt, delayMs: Math.round(delayMs), error: failure.message },
      'can not follow the objects of this kind; trying again',
    );
    this.#enter({ kind: 'waiting', timer: clock.after(delayMs, () => this.#proceed()) });
    this.#options.failed?.(failure);
  }

  #enter(state: State): void {
    this.#leave();
    this.#state = state;
  }

  #leave(): void {
    const state = this.#state;
    switch (state.kind) {
      case 'listing':
        state.stop.abort();
        break;
      case 'watching':
        state.silence.cancel();
        state.watch?.close();
        break;
      case 'waiting':
        state.timer.cancel();
        break;
      case 'stopped':
    }
  }
}

/** Whether the connection broke, as opposed to an error that the server reported. */
function isDisconnect(error: Error): boolean {
  return error instanceof KubeError && error.code === 'unavailable' && error.status === 0;
}
