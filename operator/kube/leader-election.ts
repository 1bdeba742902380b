import type { Clock, Random, Timer } from '../../src/std/clock.ts';
import type { Logger } from '../../src/std/logger.ts';
import type { ObjectName } from '../api/object.ts';
import { isConflict, isNotFound } from './errors.ts';
import type { Kube } from './kube.ts';
import type { Lease, LeaseSpec } from './lease.ts';
import { LEASE, microTime } from './lease.ts';

/** Options of an {@link Elector}. */
export interface ElectorOptions {
  readonly kube: Kube;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** The Lease that all candidates share. */
  readonly lease: Required<ObjectName>;
  /** This candidate's identity: the pod's name, with a suffix that is unique to the process. */
  readonly identity: string;
  /** How long other candidates must see no renewal before they take over. Default: 15 s. */
  readonly leaseMs?: number;
  /** How long a leader continues without a renewal; well below `leaseMs`. Default: 10 s. */
  readonly renewWithinMs?: number;
  /** Interval between attempts; well below `renewWithinMs`. Default: 2 s. */
  readonly retryMs?: number;
  /** Called when this candidate becomes the leader. */
  lead(): void;
  /**
   * Called when leadership ends; must stop all work. A stopping elector releases the lease only after this has
   * resolved.
   */
  lost(): void | Promise<void>;
}

type State = 'stopped' | 'waiting' | 'leading';

/**
 * Leader election with a Lease, as in client-go, so that only one of several operators is active.
 *
 * Clocks are never compared. A candidate takes over only after it has itself seen the same renewal for the duration of
 * the lease. A leader steps down before that, even if a request hangs, because its time counts from before the last
 * successful renewal was sent. The elector retries after API errors and after losing the lease.
 *
 * This is not fencing: a suspended process continues until it notices. All writes of a leader must therefore tolerate a
 * second leader.
 */
export class Elector {
  readonly #options: ElectorOptions;
  readonly #leaseMs: number;
  readonly #renewWithinMs: number;
  readonly #retryMs: number;
  #state: State = 'stopped';
  #leader: string | undefined;
  /** The last known state of the lease, and whether it has not changed for longer than it is valid. */
  #seen: Lease | undefined;
  #seenExpired = false;
  #seenTimer: Timer | undefined;
  /** The next attempt. */
  #next: Timer | undefined;
  /** Ends leadership unless it is renewed. The deadline is checked too, because timers pause during a suspend. */
  #end: Timer | undefined;
  #endsAt = 0;
  #calls = new AbortController();
  #running: Promise<void> = Promise.resolve();
  /** Resolves when the work of the previous term has stopped. */
  #ended: Promise<void> = Promise.resolve();

  constructor(options: ElectorOptions) {
    this.#options = options;
    this.#leaseMs = options.leaseMs ?? 15_000;
    this.#renewWithinMs = options.renewWithinMs ?? 10_000;
    this.#retryMs = options.retryMs ?? 2_000;
  }

  get leading(): boolean {
    return this.#state === 'leading';
  }

  /** The identity of the leader, as far as known. */
  get leader(): string | undefined {
    return this.#leader;
  }

  /** Starts to compete for the lease. */
  start(): void {
    if (this.#state !== 'stopped') return;
    this.#state = 'waiting';
    this.#calls = new AbortController();
    this.#attempt();
  }

  /**
   * Stops competing. A leader stops its work, then releases the lease, so that another candidate can take over
   * immediately.
   */
  async stop(): Promise<void> {
    const led = this.#state === 'leading';
    this.#state = 'stopped';
    this.#next?.cancel();
    this.#end?.cancel();
    this.#seenTimer?.cancel();
    this.#calls.abort();
    await this.#running;
    if (led) this.#notifyLost();
    await this.#ended;
    if (led) await this.#release();
  }

  #stopped(): boolean {
    return this.#state === 'stopped';
  }

  #attempt(): void {
    this.#running = this.#tryAcquireOrRenew().then(() => {
      if (this.#stopped()) return;
      const { clock, random } = this.#options;
      // Candidates add jitter; a leader renews at a fixed interval.
      const waitMs = this.#retryMs * (this.leading ? 1 : 1 + random.float());
      this.#next = clock.after(waitMs, () => this.#attempt());
    });
  }

  async #tryAcquireOrRenew(): Promise<void> {
    const { clock, logger } = this.#options;
    // The machine may have been suspended.
    if (this.leading && clock.now() >= this.#endsAt) this.#lose('the process was suspended');
    const startedAt = clock.now();
    try {
      const won = await this.#acquire();
      if (this.#stopped()) return;
      if (!won) this.#lose('another candidate has acquired the lease');
      else {
        // The work of the previous term must stop first.
        if (!this.leading) await this.#ended;
        if (!this.#stopped()) this.#hold(startedAt);
      }
    } catch (error) {
      if (this.#stopped()) return;
      logger.warn(
        { error: (error as Error).message, leading: this.leading },
        'failed to acquire or renew the lease',
      );
    }
  }

  /** Acquires or renews the lease if possible. Returns whether this candidate holds it. */
  async #acquire(): Promise<boolean> {
    const { kube, lease, identity } = this.#options;
    // An uninterrupted leader knows the lease's state; other candidates must read it first.
    let known = this.leading && this.#seen?.spec?.holderIdentity === identity;
    for (let tries = 1; ; tries++) {
      if (!known) await this.#readLease();
      if (!this.#mayHold()) return false;
      const seen = this.#seen;
      const spec = this.#claim(seen?.spec);
      try {
        const { apiVersion, kind } = LEASE;
        const written =
          seen === undefined
            ? await kube.create(LEASE, { apiVersion, kind, metadata: lease, spec }, this.#callOptions())
            : await kube.patch(
                LEASE,
                lease,
                { metadata: { resourceVersion: seen.metadata.resourceVersion }, spec },
                this.#callOptions(),
              );
        this.#observeLease(written);
        return true;
      } catch (error) {
        // Another candidate was faster, or the previous write succeeded but its response was lost.
        if (tries === 2 || !(isConflict(error) || isNotFound(error))) throw error;
        known = false;
      }
    }
  }

  #mayHold(): boolean {
    const holder = this.#seen?.spec?.holderIdentity ?? '';
    return holder === '' || holder === this.#options.identity || this.#seenExpired;
  }

  #claim(before: LeaseSpec = {}): LeaseSpec {
    const { clock, identity } = this.#options;
    const now = microTime(clock.now());
    const same = before.holderIdentity === identity;
    return {
      holderIdentity: identity,
      leaseDurationSeconds: Math.ceil(this.#leaseMs / 1000),
      renewTime: now,
      acquireTime: same ? (before.acquireTime ?? now) : now,
      leaseTransitions:
        (before.leaseTransitions ?? 0) + (same || before.holderIdentity === undefined ? 0 : 1),
    };
  }

  async #readLease(): Promise<void> {
    const { kube, lease } = this.#options;
    try {
      this.#observeLease(await kube.get(LEASE, lease, this.#callOptions()));
    } catch (error) {
      if (!isNotFound(error)) throw error;
      this.#observeLease(undefined);
    }
  }

  /** Stores the state of the lease. Any change restarts its expiry timer. */
  #observeLease(lease: Lease | undefined): void {
    const { clock, logger } = this.#options;
    const before = this.#seen?.metadata;
    this.#seen = lease;
    const holder = lease?.spec?.holderIdentity ?? '';
    if (holder !== (this.#leader ?? '')) {
      this.#leader = holder === '' ? undefined : holder;
      if (holder !== '') logger.info({ leader: holder }, 'new leader elected');
    }
    if (before?.resourceVersion === lease?.metadata.resourceVersion && before?.uid === lease?.metadata.uid)
      return;
    this.#seenTimer?.cancel();
    this.#seenExpired = false;
    const holdsMs = (lease?.spec?.leaseDurationSeconds ?? 0) * 1000;
    this.#seenTimer = clock.after(holdsMs, () => (this.#seenExpired = true));
  }

  /** Starts or extends leadership, counting from before the request was sent. */
  #hold(startedAt: number): void {
    const { clock } = this.#options;
    this.#end?.cancel();
    this.#endsAt = startedAt + this.#renewWithinMs;
    const leftMs = Math.min(this.#endsAt - clock.now(), this.#renewWithinMs);
    if (leftMs <= 0) return this.#lose(`a renewal took ${this.#renewWithinMs} ms`);
    this.#end = clock.after(leftMs, () => this.#lose(`no renewal within ${this.#renewWithinMs} ms`));
    if (this.leading) return;
    this.#state = 'leading';
    this.#options.lead();
  }

  #lose(reason: string): void {
    if (!this.leading) return;
    this.#state = 'waiting';
    this.#end?.cancel();
    this.#options.logger.error({ reason }, 'lost leadership');
    this.#notifyLost();
  }

  #notifyLost(): void {
    const { logger } = this.#options;
    this.#ended = (async () => this.#options.lost())().catch((error: unknown) => {
      logger.error({ error }, 'failed to stop the work of the leader');
    });
  }

  async #release(): Promise<void> {
    const { kube, lease, clock, logger, identity } = this.#options;
    const limits = { timeoutMs: this.#retryMs };
    try {
      // The stop may have aborted a renewal, so the last known state may be outdated.
      const { metadata, spec } = await kube.get(LEASE, lease, limits);
      if (spec?.holderIdentity !== identity) return;
      const free = { holderIdentity: '', leaseDurationSeconds: 1, renewTime: microTime(clock.now()) };
      const patch = { metadata: { resourceVersion: metadata.resourceVersion }, spec: free };
      await kube.patch(LEASE, lease, patch, limits);
    } catch (error) {
      logger.warn(
        { error: (error as Error).message },
        'failed to release the lease; another operator takes over when it expires',
      );
    }
  }

  #callOptions(): { readonly signal: AbortSignal; readonly timeoutMs: number } {
    return { signal: this.#calls.signal, timeoutMs: Math.max(1000, this.#renewWithinMs / 2) };
  }
}
