import { randomFillSync } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import type { Clock, Random, Timer } from './clock.ts';

/** The longest delay that setTimeout accepts; a longer one would fire at once. */
const MAX_DELAY_MS = 0x7fffffff;
/** How far the monotonic clock may drift from the wall clock before it is adjusted. */
const MAX_DRIFT_MS = 5;
const POOLED_WORDS = 1024;
const LIMITS = '/proc/self/limits';

type Timers = Pick<typeof globalThis, 'setTimeout' | 'clearTimeout' | 'setImmediate'> & {
  readonly performance: Pick<typeof performance, 'now' | 'timeOrigin'>;
};

/**
 * The system clock.
 *
 * Its timers keep the process alive, so cancel those that are not needed.
 */
export const systemClock: Clock = createSystemClock(globalThis);

/**
 * The clock of a broker, which runs all `soon` callbacks of one tick in a single immediate. Node.js runs microtasks after
 * each immediate, and the NATS client writes to its socket in a microtask, so each immediate would cost a system call.
 */
export const brokerClock: Clock = { ...systemClock, soon: createTickQueue() };

/** Replaces a leading `~` with the home folder, as a shell does. */
export function expandHome(path: string): string {
  return path.replace(/^~(?=$|[/\\])/, () => homedir());
}

/** A cryptographically strong random number generator. */
export const systemRandom: Random = createSystemRandom();

/** Returns a function that reports the milliseconds since this call, on the monotonic clock. */
export function stopwatch(): () => number {
  const since = performance.now();
  return () => performance.now() - since;
}

/** Caps a connection limit at that fraction of the open-file limit, because running out of descriptors is fatal. */
export function capConnections(fraction: number, connections: number): number {
  // Only Linux reports the limit. Node.js has raised the soft limit to the hard one.
  const limits = existsSync(LIMITS) ? readFileSync(LIMITS, 'utf8') : '';
  const [, files = Infinity] = /^Max open files +(\d+)/m.exec(limits) ?? [];
  return Math.min(connections, Math.floor(Number(files) * fraction));
}

/** A clock that uses these timers. */
export function createSystemClock(timers: Timers): Clock {
  // performance.now() has microsecond resolution, but stands still while a laptop sleeps and ignores NTP corrections.
  // Date.now() has only milliseconds.
  let origin = timers.performance.timeOrigin;
  return {
    now() {
      const elapsed = timers.performance.now();
      const wall = Date.now();
      if (Math.abs(wall - (origin + elapsed)) > MAX_DRIFT_MS) origin = wall - elapsed;
      return origin + elapsed;
    },
    elapsed() {
      return timers.performance.now();
    },
    after(ms, run) {
      return startTimer(timers, ms, run);
    },
    soon(run) {
      timers.setImmediate(run);
    },
  };
}

function createTickQueue(): Clock['soon'] {
  let queue: (() => void)[] = [];
  const runAll = (): void => {
    const callbacks = queue;
    queue = [];
    for (const run of callbacks) run();
  };
  return (run) => {
    if (queue.push(run) === 1) setImmediate(runAll);
  };
}

function startTimer(timers: Timers, ms: number, run: () => void): Timer {
  const due = timers.performance.now() + ms;
  let timeout: NodeJS.Timeout;
  // Node.js may fire up to a millisecond early, and can't wait for more than 24 days at a time.
  const wait = (): void => {
    const left = due - timers.performance.now();
    if (left > 0) timeout = timers.setTimeout(wait, Math.min(Math.ceil(left), MAX_DELAY_MS));
    else run();
  };
  timeout = timers.setTimeout(wait, Math.min(Math.ceil(ms), MAX_DELAY_MS));
  return {
    cancel() {
      timers.clearTimeout(timeout);
    },
  };
}

function createSystemRandom(): Random {
  // Refilled 4 KiB at a time, because calling the generator for every number would cost microseconds.
  const pool = new Uint32Array(POOLED_WORDS);
  let next = POOLED_WORDS;
  const uint32 = (): number => {
    if (next === POOLED_WORDS) {
      randomFillSync(pool);
      next = 0;
    }
    return pool[next++]!;
  };
  return {
    uint32,
    float: () => ((uint32() >>> 5) * 0x400_0000 + (uint32() >>> 6)) / 0x20_0000_0000_0000,
    token(bytes) {
      let digits = '';
      while (digits.length < 2 * bytes) digits += (uint32() >>> 16).toString(16).padStart(4, '0');
      return digits.slice(0, 2 * bytes);
    },
  };
}
