import { grown } from '../../std/collections/typed-array.ts';
import { IdHomes } from './id-homes.ts';
import { NONE } from './task-table.ts';

/** How long a chosen id is promised to stay in use after its task has ended, in milliseconds. */
export const CHOSEN_ID_MS = 600_000;
/** The extra minute allows for the clocks of different owners. */
const HOLD_SECONDS = CHOSEN_ID_MS / 1000 + 60;
const SKEW_SECONDS = 20;

/** The fingerprint of all schedules, because a schedule may be replaced. Its id is free as soon as it ends. */
export const SCHEDULE_FINGERPRINT = 1;

/**
 * The fingerprints of the ids that callers have chosen, and a list of the ended ones, oldest first. Ids are given by
 * their entries in `Dedup`. The columns stay empty in a shard that has only generated ids.
 */
export class ChosenIds {
  /** The number of ended ids. */
  size = 0;
  /** The time of the last owner record, in Unix seconds. */
  time = 0;
  readonly homes = new IdHomes();
  /** Counts seconds, modulo 2^32. Unlike {@link time}, it never goes back. */
  private clock = 0;
  private fingerprints = new Float64Array(0);
  private endedAt = new Uint32Array(0);
  private previous = new Uint32Array(0);
  private next = new Uint32Array(0);
  private isListed = new Uint8Array(0);
  private first = NONE;
  private last = NONE;

  /** The fingerprint of the entry; 0 if its id is not a chosen one. */
  fingerprint(entry: number): number {
    return entry < this.fingerprints.length ? this.fingerprints[entry]! : 0;
  }

  /** Whether the entry is among the ended ids. */
  holds(entry: number): boolean {
    return entry < this.isListed.length && this.isListed[entry] === 1;
  }

  /** Sets the fingerprint of an entry, and removes the entry from the ended ids. */
  set(entry: number, fingerprint: number): void {
    if (entry >= this.fingerprints.length) {
      if (fingerprint === 0) return;
      this.grow(Math.ceil(entry * 1.25) + 64);
    }
    this.fingerprints[entry] = fingerprint;
    this.homes.delete(entry);
    if (this.isListed[entry] === 1) this.unlink(entry);
  }

  /** Appends the entry to the ended ids, if its id is a chosen one. It has ended `age` seconds ago. */
  end(entry: number, age = 0): void {
    if (this.fingerprint(entry) <= SCHEDULE_FINGERPRINT) return;
    if (this.isListed[entry] === 1) this.unlink(entry);
    this.endedAt[entry] = this.clock - age;
    this.previous[entry] = this.last;
    this.next[entry] = NONE;
    if (this.last === NONE) this.first = entry;
    else this.next[this.last] = entry;
    this.last = entry;
    this.isListed[entry] = 1;
    this.size++;
  }

  /** Takes the time of an owner record, in Unix milliseconds. */
  advance(now: number): void {
    this.clock = (this.clock + this.secondsUntil(now)) >>> 0;
    this.time = Math.floor(now / 1000);
  }

  /** The oldest ended entry, if its time is up at `now`; otherwise `NONE`. */
  due(now: number): number {
    return this.size > 0 && this.isDue(this.first, now) ? this.first : NONE;
  }

  /** Whether the time of an ended entry is up at `now`. */
  isDue(entry: number, now: number): boolean {
    return this.age(entry) + this.secondsUntil(now) > HOLD_SECONDS;
  }

  /** Like {@link advance}, for a time from another broker. It ignores what may be the difference of their clocks. */
  catchUp(now: number): void {
    if (this.secondsUntil(now) > SKEW_SECONDS) this.advance(now);
  }

  /** The seconds since an entry has ended. */
  age(entry: number): number {
    return (this.clock - this.endedAt[entry]!) >>> 0;
  }

  /** Calls `visit` with each ended entry, oldest first. */
  forEach(visit: (entry: number) => void): void {
    for (let entry = this.first; entry !== NONE; entry = this.next[entry]!) visit(entry);
  }

  private secondsUntil(now: number): number {
    return Math.max(0, Math.floor(now / 1000) - this.time);
  }

  private unlink(entry: number): void {
    const previous = this.previous[entry]!;
    const next = this.next[entry]!;
    if (previous === NONE) this.first = next;
    else this.next[previous] = next;
    if (next === NONE) this.last = previous;
    else this.previous[next] = previous;
    this.isListed[entry] = 0;
    this.size--;
  }

  private grow(length: number): void {
    this.fingerprints = grown(this.fingerprints, length);
    this.endedAt = grown(this.endedAt, length);
    this.previous = grown(this.previous, length);
    this.next = grown(this.next, length);
    this.isListed = grown(this.isListed, length);
  }
}
