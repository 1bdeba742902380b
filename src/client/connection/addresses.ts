import { backoff } from '../../std/backoff.ts';
import type { Clock, Random } from '../../std/clock.ts';

const RECONNECT = { initialMs: 100, maxMs: 2_000 };
/** How long a redirect address is avoided after it could not be reached. */
const AVOID_MS = 600_000;
/** After failures, the timeout of a connection attempt grows up to this multiple of `dialMs`. */
const MAX_DIAL_TIMEOUT_FACTOR = 4;
/**
 * After the death of its broker, a session makes so many short attempts at the witness, which may be a proxy that sends it back
 * to that broker. Each may take `QUICK_DIAL_MS` longer than the last successful one. They don't count as failures.
 */
const QUICK_DIALS = 5;
const QUICK_DIAL_MS = 750;

/** Decides where a session dials next, when, and with what timeout. */
export class Addresses {
  /** The address of the current or last connection. */
  target = '';
  /** The address that a broker has redirected the session to, or empty. */
  redirect = '';
  /** Failed attempts since the last welcome. */
  failures = 0;
  private readonly address: string;
  private readonly clock: Clock;
  /**
   * Redirect addresses that were unreachable or refused the session, and until when to avoid them. Clients outside the
   * brokers' network can reach none of them.
   */
  private readonly avoidedUntil = new Map<string, number>();
  /** The index of the configured address from which failures are counted. */
  private first = 0;
  private quickDials = 0;
  private dialedAt = 0;
  private lastDialMs = 0;

  /** @param address one or more addresses, separated by commas */
  constructor(address: string, clock: Clock) {
    this.address = address;
    this.clock = clock;
  }

  get configured(): string[] {
    return this.address.split(',');
  }

  /** The configured addresses except {@link target}. */
  get others(): string[] {
    return this.configured.filter((address) => address !== this.target);
  }

  /** Chooses the {@link target} of an attempt that begins now. */
  next(): string {
    const { configured } = this;
    this.dialedAt = this.clock.elapsed();
    return (this.target = this.redirect || configured[(this.first + this.failures) % configured.length]!);
  }

  /** The timeout of the next attempt, in milliseconds. `leftMs` is the time that remains for all attempts. */
  timeoutMs(dialMs: number, leftMs: number): number {
    if (this.quickDials > 0) return Math.min(dialMs, this.lastDialMs + QUICK_DIAL_MS);
    // Lengthen the timeout after failures. A broker that is slow because all its clients reconnect at once would become
    // slower still if they all timed out and started over. Half of the time stays for the other addresses.
    return Math.max(dialMs, Math.min(dialMs * Math.min(this.failures, MAX_DIAL_TIMEOUT_FACTOR), leftMs / 2));
  }

  /** The pause before the next attempt, in milliseconds. */
  pauseMs(random: Random): number {
    return backoff(this.failures, RECONNECT, random.float());
  }

  welcomed(): void {
    this.failures = this.first = this.quickDials = 0;
    this.lastDialMs = this.clock.elapsed() - this.dialedAt;
  }

  /** Counts a failed attempt or a lost connection. */
  failed(isFailedRedirect: boolean): void {
    if (isFailedRedirect) {
      this.avoid(this.redirect);
      this.redirect = '';
    } else if (this.quickDials > 0) this.quickDials--;
    else this.failures++;
  }

  avoid(address: string): void {
    this.avoidedUntil.set(address, this.clock.now() + AVOID_MS);
  }

  isAvoided(address: string): boolean {
    return this.clock.now() < (this.avoidedUntil.get(address) ?? 0);
  }

  /** Makes a configured address the next one after a failed redirect, which does not count as a failure. */
  fallBackTo(address: string): void {
    const { length } = this.configured;
    this.first = this.configured.indexOf(address) + length - (this.failures % length);
  }

  /** Makes the loss of the connection lead to a configured address. */
  failOverTo(address: string): void {
    this.redirect = '';
    this.first = this.configured.indexOf(address) + this.configured.length - 1;
  }

  /** Makes the loss of the connection lead to another address than {@link target}. */
  skipTarget(): void {
    this.first = Math.max(0, this.configured.indexOf(this.target));
  }

  /** See {@link QUICK_DIALS}. */
  dialQuickly(): void {
    this.quickDials = QUICK_DIALS;
  }
}
