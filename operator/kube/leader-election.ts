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
  /** Our identity: the pod's name, with a suffix that no earlier process had. */
  readonly identity: string;
  /** How long others must see no renewal before they take over, in milliseconds. Default: 15 s. */
  readonly leaseMs?: number;
  /** How long a leader continues without a renewal, in milliseconds; well below `leaseMs`. Default: 10 s. */
  readonly renewWithinMs?: number;
  /** Time between two attempts, in milliseconds; well below `renewWithinMs`. Default: 2 s. */
  readonly retryMs?: number;
  /** We are the leader now. */
  lead(): void;
  /**
   * We are no longer the leader, and must stop all work. When the elector is stopped, it releases the lease only after
   * this has ended.
   */
  lost(): void | Promise<void>;
}

type State = 'stopped' | 'waiting' | 'leading';

/**
 * Leader election with a Lease, like in client-go, so that only one of several operators is active.
 *
 * Clocks are never compared. A candidate takes over only after it has itself seen the same renewal for the duration of
 * the lease. A leader stops by itself before that, even if a request hangs, because its time counts from before the
 * last successful renewal was sent. After errors of the API server, and after losing the lease, it tries again.
 *
 * This is no fence: a process that was suspended goes on until it notices. So all writes of a leader must tolerate a
 * second one.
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
  /** Ends our leadership unless it is renewed. The time is checked, too, because timers stop while a machine sleeps. */
  #end: Timer | undefined;
  #endsAt = 0;
  #calls = new AbortController();
  #running: Promise<void> = Promise.resolve();
  /** Resolves when the work of our last leadership has ended. */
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
   * Stops competing. A leader ends its work, and then releases the lease, so that another one can take over at once.
   */
  async stop(): Promise<void> {
    const led = this.#state === 'leading';
    this.#state = 'stopped';
    this.#next?.cancel();
    this.#end?.cancel();
    this.#seenTimer?.cancel();
    this.#calls.abort();
    await this.#running;
    if (led) this.#tellLost();
    await this.#ended;
    if (led) await this.#release();
  }

  #stopped(): boolean {
    return this.#state === 'stopped';
  }

  #attempt(): void {
    this.#running = this.#try().then(() => {
      if (this.#stopped()) return;
      const { clock, random } = this.#options;
      // Spread the candidates; a leader keeps a steady pace.
      const waitMs = this.#retryMs * (this.leading ? 1 : 1 + random.float());
      this.#next = clock.after(waitMs, () => this.#attempt());
    });
  }

  async #try(): Promise<void> {
    const { clock, logger } = this.#options;
    // The machine may have slept.
    if (this.leading && clock.now() >= this.#endsAt) this.#lose('the machine stood still');
    const begun = clock.now();
    try {
      const won = await this.#acquire();
      if (this.#stopped()) return;
      if (!won) this.#lose('another one has taken the lease');
      else {
        // Our former leadership must have ended its work.
        if (!this.leading) await this.#ended;
        if (!this.#stopped()) this.#hold(begun);
      }
    } catch (error) {
      if (this.#stopped()) return;
      logger.warn(
        { error: (error as Error).message, leading: this.leading },
        'can not renew or get the lease',
      );
    }
  }

  /** Takes or renews the lease if possible. Returns whether we hold it. */
  async #acquire(): Promise<boolean> {
    const { kube, lease, identity } = this.#options;
    // A leader that was not disturbed knows the lease; everybody else must read it first.
    let known = this.leading && this.#seen?.spec?.holderIdentity === identity;
    for (let tries = 1; ; tries++) {
      if (!known) await this.#look();
      if (!this.#mayHold()) return false;
      const seen = this.#seen;
      const spec = this.#claim(seen?.spec);
      try {
        const { apiVersion, kind } = LEASE;
        const written =
          seen === undefined
            ? await kube.create(LEASE, { apiVersion, kind, metadata: lease, spec }, this.#limits())
            : await kube.patch(
                LEASE,
                lease,
                { metadata: { resourceVersion: seen.metadata.resourceVersion }, spec },
                this.#limits(),
              );
        this.#see(written);
        return true;
      } catch (error) {
        // Somebody else was faster, or our own previous write succeeded, but its answer was lost.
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

  async #look(): Promise<void> {
    const { kube, lease } = this.#options;
    try {
      this.#see(await kube.get(LEASE, lease, this.#limits()));
    } catch (error) {
      if (!isNotFound(error)) throw error;
      this.#see(undefined);
    }
  }

  /** Stores the state of the lease. If it has changed, its holder has the full time again. */
  #see(lease: Lease | undefined): void {
    const { clock, logger } = this.#options;
    const before = this.#seen?.metadata;
    this.#seen = lease;
    const holder = lease?.spec?.holderIdentity ?? '';
    if (holder !== (this.#leader ?? '')) {
      this.#leader = holder === '' ? undefined : holder;
      if (holder !== '') logger.info({ leader: holder }, 'the operator that leads');
    }
    if (before?.resourceVersion === lease?.metadata.resourceVersion && before?.uid === lease?.metadata.uid)
      return;
    this.#seenTimer?.cancel();
    this.#seenExpired = false;
    const holdsMs = (lease?.spec?.leaseDurationSeconds ?? 0) * 1000;
    this.#seenTimer = clock.after(holdsMs, () => (this.#seenExpired = true));
  }

  /** We hold the lease; the time counts from before the request was sent. */
  #hold(begun: number): void {
    const { clock } = this.#options;
    this.#end?.cancel();
    this.#endsAt = begun + this.#renewWithinMs;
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
    this.#options.logger.error({ reason }, 'this operator does not lead any more');
    this.#tellLost();
  }

  #tellLost(): void {
    const { logger } = this.#options;
    this.#ended = (async () => this.#options.lost())().catch((error: unknown) => {
      logger.error({ error }, 'the work of the leader did not end well');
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
        'the lease was not released; another takes over when it ends',
      );
    }
  }

  #limits(): { readonly signal: AbortSignal; readonly timeoutMs: number } {
    return { signal: this.#calls.signal, timeoutMs: Math.max(1000, this.#renewWithinMs / 2) };
  }
}
