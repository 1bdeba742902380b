import type { Clock, Random, Timer } from '../../src/std/clock.ts';
import type { Logger } from '../../src/std/logger.ts';
import type { KubeObject } from '../api/object.ts';
import { isNotFound } from './errors.ts';
import type { Kube, KubeType } from './kube.ts';
import { microTime } from './lease.ts';

/** An event to report about an object. */
export interface EventNote {
  readonly type: 'Normal' | 'Warning';
  /** Machine-readable reason: `ScaledUp`. */
  readonly reason: string;
  /** Machine-readable action: `Scaling`. */
  readonly action: string;
  /** Human-readable description. Truncated if it is too long for an Event. */
  readonly note: string;
}

/** Options of an {@link EventRecorder}. */
export interface EventRecorderOptions {
  readonly kube: Kube;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** The name of the reporting controller: `agenthub.io/operator`. */
  readonly controller: string;
  /** The reporting process: the pod's name. */
  readonly instance: string;
}

/** An Event of events.k8s.io/v1. */
interface Event extends KubeObject {
  readonly eventTime: string;
  readonly reportingController: string;
  readonly reportingInstance: string;
  readonly action: string;
  readonly reason: string;
  readonly type: string;
  readonly note: string;
  readonly regarding: object;
  readonly series?: { readonly count: number; readonly lastObservedTime: string };
}

const EVENT: KubeType<Event> = {
  apiVersion: 'events.k8s.io/v1',
  kind: 'Event',
  plural: 'events',
  namespaced: true,
};

/** A repetition within this time is counted in the existing Event. */
const SERIES_MS = 600_000;
/** Interval at which the counts of repetitions are written. */
const FLUSH_INTERVAL_MS = 15_000;
/** Token bucket per object: a burst of this many Events, then one every {@link REFILL_MS}. */
const BURST = 25;
const REFILL_MS = 60_000;
/** Maximum number of Events that wait for a slow API server. */
const MAX_PENDING = 100;
/** How many notes, and how many objects, to remember. */
const MAX_KNOWN = 2048;
/** The API server refuses longer notes. */
const MAX_NOTE_BYTES = 1024;

/** A note with its repetitions, which are one Event. */
interface Series {
  readonly regarding: KubeObject;
  readonly note: EventNote;
  readonly name: string;
  readonly firstAt: number;
  lastAt: number;
  count: number;
  /** The count that the API server has; 0 if the Event was not created yet. */
  written: number;
}

/**
 * Records the operator's actions as Kubernetes Events, which `kubectl describe` shows.
 *
 * Best effort and non-blocking: repetitions are only counted, Events are rate-limited per object, and an Event that the
 * API server rejects is logged and dropped.
 */
export class EventRecorder {
  readonly #options: EventRecorderOptions;
  readonly #known = new Map<string, Series>();
  readonly #buckets = new Map<string, { readonly tokens: number; readonly at: number }>();
  readonly #pending = new Set<Series>();
  /** Series with repetitions that are not written yet. */
  readonly #repeated = new Set<Series>();
  #flushTimer: Timer | undefined;
  /** Serializes writes, so that a count is never written before its Event exists. */
  #writing = Promise.resolve();
  #stopped = false;

  constructor(options: EventRecorderOptions) {
    this.#options = options;
  }

  /** Reports an event about `about`, which must exist in the API server. */
  record(regarding: KubeObject, note: EventNote): void {
    if (this.#stopped) return;
    const { clock, random, logger } = this.#options;
    const now = clock.now();
    const uid = regarding.metadata.uid ?? '';
    const key = [uid, note.type, note.reason, note.action, note.note].join('\0');
    const known = this.#known.get(key);
    if (known !== undefined && now - known.lastAt < SERIES_MS) {
      known.lastAt = now;
      known.count++;
      this.#repeated.add(known);
      this.#flushTimer ??= clock.after(FLUSH_INTERVAL_MS, () => this.#writeRepeated());
      return;
    }
    if (!this.#allows(uid, now) || this.#pending.size >= MAX_PENDING) {
      logger.debug({ object: regarding.metadata.name, ...note }, 'rate limit exceeded; dropping an event');
      return;
    }
    const name = `${regarding.metadata.name.slice(0, 230)}.${random.token(8)}`;
    const series = { regarding, note, name, firstAt: now, lastAt: now, count: 1, written: 0 };
    remember(this.#known, key, series);
    this.#enqueue(series);
  }

  /** Flushes pending Events, and ignores later ones. */
  async stop(): Promise<void> {
    this.#stopped = true;
    this.#writeRepeated();
    await this.#writing;
  }

  #writeRepeated(): void {
    this.#flushTimer?.cancel();
    this.#flushTimer = undefined;
    for (const series of this.#repeated) this.#enqueue(series);
    this.#repeated.clear();
  }

  #enqueue(series: Series): void {
    if (this.#pending.has(series)) return;
    this.#pending.add(series);
    this.#writing = this.#writing.then(() => this.#write(series));
  }

  async #write(series: Series): Promise<void> {
    this.#pending.delete(series);
    const { count } = series;
    try {
      if (series.written === 0) await this.#create(series);
      else if (series.written < count) await this.#count(series);
      series.written = count;
    } catch (error) {
      const { note, regarding } = series;
      this.#options.logger.debug(
        { object: regarding.metadata.name, ...note, error: (error as Error).message },
        'failed to write an event',
      );
    }
  }

  async #create(series: Series): Promise<void> {
    const { kube, controller, instance } = this.#options;
    const { regarding, note, name, firstAt } = series;
    const { namespace, uid, resourceVersion } = regarding.metadata;
    await kube.create(EVENT, {
      apiVersion: EVENT.apiVersion,
      kind: EVENT.kind,
      metadata: { name, namespace: namespaceOf(regarding) },
      ...note,
      note: truncate(note.note),
      eventTime: microTime(firstAt),
      reportingController: controller,
      reportingInstance: instance.slice(0, 128),
      regarding: {
        apiVersion: regarding.apiVersion,
        kind: regarding.kind,
        name: regarding.metadata.name,
        namespace,
        uid,
        resourceVersion,
      },
      ...(series.count === 1 ? {} : { series: seriesOf(series) }),
    });
  }

  async #count(series: Series): Promise<void> {
    const at = { namespace: namespaceOf(series.regarding), name: series.name };
    try {
      await this.#options.kube.patch(EVENT, at, { series: seriesOf(series) });
    } catch (error) {
      if (!isNotFound(error)) throw error;
      // The API server deletes Events after an hour.
      await this.#create(series);
    }
  }

  /** Whether the token bucket of an object allows another Event. */
  #allows(uid: string, now: number): boolean {
    const bucket = this.#buckets.get(uid) ?? { tokens: BURST, at: now };
    const tokens = Math.min(BURST, bucket.tokens + Math.max(0, now - bucket.at) / REFILL_MS);
    if (tokens < 1) return false;
    remember(this.#buckets, uid, { tokens: tokens - 1, at: now });
    return true;
  }
}

function seriesOf({ count, lastAt }: Series): NonNullable<Event['series']> {
  return { count, lastObservedTime: microTime(lastAt) };
}

/** Events about objects without a namespace are in `default`. */
function namespaceOf({ metadata }: KubeObject): string {
  return metadata.namespace ?? 'default';
}

function truncate(note: string): string {
  if (Buffer.byteLength(note) <= MAX_NOTE_BYTES) return note;
  // Truncation may split a character; its remaining bytes are removed.
  const cut = Buffer.from(note)
    .subarray(0, MAX_NOTE_BYTES - 3)
    .toString('utf8')
    .replace(/\uFFFD$/, '');
  return `${cut}…`;
}

function remember<V>(map: Map<string, V>, key: string, value: V): void {
  map.delete(key);
  map.set(key, value);
  for (const oldest of map.keys()) {
    if (map.size <= MAX_KNOWN) break;
    map.delete(oldest);
  }
}
