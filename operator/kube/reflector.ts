import type { BackoffOptions } from '../../src/std/backoff.ts';
import { backoff } from '../../src/std/backoff.ts';
import type { Clock, Random, Timer } from '../../src/std/clock.ts';
import type { Logger } from '../../src/std/logger.ts';
import type { KubeObject } from '../api/object.ts';
import { isExpired, KubeError } from './errors.ts';
import type { Kube, KubeType, Selection, Watch } from './kube.ts';
import { isLater } from './store.ts';

/** Receives the changes that a reflector observes. No callback may throw. */
export interface ReflectorListener<T extends KubeObject> {
  /**
   * All objects at `resourceVersion`; any others had been deleted by then. `regressed` means that the server was
   * restored from a backup, so its versions can't be compared with earlier ones.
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
  readonly listener: ReflectorListener<T>;
  /** Called after every failure. The reflector then retries, unless it is stopped. */
  readonly failed?: (error: KubeError) => void;
  /** Maximum number of objects per list page. Default: 500. */
  readonly pageSize?: number;
  /**
   * A watch without events is reopened after one to two times this duration, because its connection may be dead.
   * Silence is not a failure: servers need not send bookmarks. Default: 90 s.
   */
  readonly silenceMs?: number;
  /** Retry delays. Default: from 0.5 s, doubling up to 30 s, with 50 % jitter. */
  readonly backoff?: BackoffOptions;
}

interface Watching {
  readonly kind: 'watching';
  watch: Watch | undefined;
  silenceTimer: Timer;
  /** When the server accepted the watch, by `Clock.elapsed`; undefined until then. */
  openedAt: number | undefined;
  active: boolean;
  recentlyActive: boolean;
}

type State =
  | { readonly kind: 'stopped' }
  | { readonly kind: 'listing'; readonly stop: AbortController }
  | Watching
  | { readonly kind: 'waiting'; readonly timer: Timer };

const BACKOFF: BackoffOptions = { initialMs: 500, maxMs: 30_000 };
/** Upper bound on the server's `Retry-After`. */
const MAX_RETRY_AFTER_MS = 120_000;
/** The server ends a watch after one to two times this duration, so that watches spread over its replicas. */
const WATCH_SECONDS = 300;
/** A watch that stayed open this long counts as successful, even without events. */
const HEALTHY_WATCH_MS = 5000;
/** After this many consecutive lists older than the newest version seen, the older state is accepted. */
const MAX_STALE_LISTS = 4;
/** After this many consecutive silent watches, their start version is discarded and the objects are relisted. */
const MAX_SILENT_WATCHES = 2;
/** After this many lists have expired between pages, all objects are requested without pagination. */
const MAX_EXPIRED_LISTS = 2;

/**
 * Lists all objects of one kind page by page, then watches them, like client-go's reflector.
 *
 * It retries every failure. A watch that has ended, broken or gone silent resumes from the last version seen. The
 * objects are relisted if the server no longer has that version. An object counts as deleted only if a watch reports
 * the deletion, or a complete list lacks the object.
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

  /** Whether the first list is complete. From then on, a missing object does not exist. */
  get synced(): boolean {
    return this.#synced;
  }

  /** Why the reported state may be stale; undefined if it is current. */
  get failure(): KubeError | undefined {
    return this.#failure;
  }

  /** All changes up to this version have been reported. */
  get version(): string | undefined {
    return this.#newest;
  }

  start(): void {
    if (this.#state.kind === 'stopped') this.#listOrWatch();
  }

  stop(): void {
    this.#leave();
    this.#state = { kind: 'stopped' };
  }

  #listOrWatch(): void {
    if (this.#version === undefined) void this.#list();
    else this.#watch(this.#version);
  }

  async #list(): Promise<void> {
    const { kube, type, selection, pageSize = 500, listener, logger } = this.#options;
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
          `the list has resource version ${version}, but ${this.#newest} was already seen`,
        ),
      );
      return;
    }
    if (stale)
      logger.warn(
        { kind: type.kind, version, newest: this.#newest },
        'the resource version of the API server has decreased',
      );
    this.#staleLists = 0;
    this.#silentWatches = 0;
    this.#version = version;
    this.#newest = version;
    this.#failure = undefined;
    try {
      listener.replaced(objects, version, stale);
    } catch (error) {
      this.#version = undefined;
      this.#retry(error);
      return;
    }
    this.#synced = true;
    // The listener may have stopped this reflector.
    if (this.#state === state) this.#watch(version);
  }

  #watch(version: string): void {
    const { kube, type, selection, clock, random, listener } = this.#options;
    const state: Watching = {
      kind: 'watching',
      watch: undefined,
      silenceTimer: this.#startSilenceTimer(),
      openedAt: undefined,
      active: false,
      recentlyActive: false,
    };
    this.#enter(state);
    const onEvent = (object: T, notify: () => void): void => {
      if (this.#state !== state) return;
      this.#onEvent(object.metadata.resourceVersion);
      notify();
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
        added: (object) => onEvent(object, () => listener.changed(object)),
        modified: (object) => onEvent(object, () => listener.changed(object)),
        deleted: (object) => onEvent(object, () => listener.deleted(object)),
        bookmark: (resourceVersion) => {
          if (this.#state === state) this.#onEvent(resourceVersion);
        },
        ended: (error) => {
          if (this.#state === state) this.#ended(state, error);
        },
      },
    );
  }

  /** Records that the watch is alive, and has reported all changes up to this version. */
  #onEvent(version: string | undefined): void {
    if (this.#state.kind !== 'watching') return;
    this.#state.active = true;
    this.#state.recentlyActive = true;
    this.#attempts = 0;
    this.#silentWatches = 0;
    if (version === undefined || version === '') return;
    this.#version = version;
    this.#newest = version;
  }

  #ended({ active, openedAt }: Watching, error: Error | undefined): void {
    const healthy = openedAt !== undefined && this.#options.clock.elapsed() - openedAt >= HEALTHY_WATCH_MS;
    if (healthy) this.#attempts = 0;
    if (isExpired(error)) {
      this.#version = undefined;
      // Relist immediately the first time, as the server requires. Repeated expiries count as failures.
      if (this.#attempts++ === 0) this.#listOrWatch();
      else this.#retry(error);
    } else if (healthy && (error === undefined || isDisconnect(error))) {
      // Load balancers close idle connections. If the server is down, the next watch fails.
      if (!active) this.#countSilentWatch();
      this.#listOrWatch();
    } else if (error !== undefined) {
      if (error instanceof KubeError && error.code === 'deadline') this.#countSilentWatch();
      this.#retry(error);
    } else if (active) this.#listOrWatch();
    else this.#retry(new KubeError('unavailable', 'the API server ended a watch before sending any event'));
  }

  /** Starts the timer that detects a dead watch. */
  #startSilenceTimer(): Timer {
    return this.#options.clock.after(this.#silenceMs, () => {
      const state = this.#state;
      if (state.kind !== 'watching') return;
      if (state.recentlyActive) {
        state.recentlyActive = false;
        state.silenceTimer = this.#startSilenceTimer();
        return;
      }
      this.#countSilentWatch();
      if (state.openedAt === undefined) {
        this.#retry(new KubeError('deadline', `a watch was not accepted within ${this.#silenceMs} ms`));
        return;
      }
      this.#attempts = 0;
      this.#listOrWatch();
    });
  }

  /**
   * Forces a relist after repeated silence: a server restored from a backup has not reached the watched version yet,
   * and sends no events.
   */
  #countSilentWatch(): void {
    if (++this.#silentWatches >= MAX_SILENT_WATCHES) this.#version = undefined;
  }

  #retry(error: unknown): void {
    const { clock, random, logger, type, backoff: options = BACKOFF } = this.#options;
    const failure =
      error instanceof KubeError ? error : new KubeError('internal', String(error), { cause: error });
    this.#failure = failure;
    const attempt = ++this.#attempts;
    const retryAfterMs = Math.min(failure.retryAfterMs ?? 0, MAX_RETRY_AFTER_MS);
    const delayMs = Math.max(retryAfterMs, backoff(attempt, options, random.float()));
    logger.warn(
      { kind: type.kind, attempt, delayMs: Math.round(delayMs), error: failure.message },
      'list or watch failed; retrying',
    );
    this.#enter({ kind: 'waiting', timer: clock.after(delayMs, () => this.#listOrWatch()) });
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
        state.silenceTimer.cancel();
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
