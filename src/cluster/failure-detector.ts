import type { Epoch } from '../core/shard/state.ts';
import { outranks } from '../core/shard/state.ts';
import type { Clock, Timer } from '../std/clock.ts';
import { toHubError } from '../std/errors.ts';
import type { Logger } from '../std/logger.ts';
import type { Heartbeat } from '../wire/documents/cluster-documents.ts';
import { readPulse, writePulse } from '../wire/documents/cluster-documents.ts';
import type { Bus, Heard } from './bus.ts';
import type { Claim, LoadReport } from './cluster.ts';

/** The {@link Bus} subject of all heartbeats. */
const PULSE = 'pulse';
/** Checks for silent brokers per heartbeat interval. */
const LOOKS = 4;
/** How many of its own heartbeats a broker may miss before it stops declaring others dead. */
const OWN_MISSED = 2;
/** How many own heartbeats are remembered until they are received back. */
const SENT = 64;
/** How long dead brokers are remembered, so that a late heartbeat does not revive them. */
const FORGET_MS = 600_000;

/** Options of {@link FailureDetector}. */
export interface PulsesOptions {
  readonly self: string;
  readonly bus: Bus;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The heartbeat interval, in milliseconds. */
  readonly pulseMs: number;
  /** Silence after which a broker counts as dead, in milliseconds. */
  readonly deadAfterMs: number;
  /** What this broker reports in each heartbeat. */
  readonly vitals: () => LoadReport;
  /** Called when the shard has another best claim, or none. */
  readonly claimChanged: (shard: number) => void;
  /** Called when a broker has become live or dead. */
  readonly lifeChanged: (broker: string) => void;
  /** Called when this broker receives its own heartbeats again, and so may declare others dead. */
  readonly hearingAgain: () => void;
}

interface Peer {
  readonly id: string;
  live: boolean;
  heardAt: number;
  /** The number of the last heartbeat; 0: none yet. */
  n: number;
  claims: ReadonlyMap<number, Epoch>;
  vitals: LoadReport | undefined;
}

/**
 * Tracks which brokers are live and which shards they serve, from the heartbeats of all brokers.
 *
 * A broker that does not receive its own heartbeats declares no other broker dead: it may be partitioned, or have been
 * suspended. When it receives them again, the timeouts of all other brokers restart.
 */
export class FailureDetector {
  private readonly options: PulsesOptions;
  private readonly peers = new Map<string, Peer>();
  private readonly own = new Map<number, Epoch>();
  /** The best claim by shard. */
  private readonly best = new Map<number, Claim>();
  private subscription: Heard | undefined;
  private timer: Timer | undefined;
  private ownHeardAt = -Infinity;
  /** The send times of own heartbeats that have not been received back yet, by number. */
  private readonly sent = new Map<number, number>();
  /** The send time of the last own heartbeat that was received back, and since when none has been late. */
  private confirmedAt = -Infinity;
  private unbrokenSince = Infinity;
  private n = 0;
  private telling = false;
  private stopped = false;

  constructor(options: PulsesOptions) {
    this.options = options;
    const { self } = options;
    this.peers.set(self, { id: self, live: true, heardAt: 0, n: 0, claims: this.own, vitals: undefined });
  }

  start(): void {
    const { bus } = this.options;
    this.subscription = bus.subscribe(PULSE, (bytes) => this.hear(bytes));
    bus.watch((connected) => {
      if (this.stopped) return;
      if (connected) this.tell();
      else this.ownHeardAt = this.confirmedAt = -Infinity;
    });
    this.beat(0);
  }

  /** Announces that this broker leaves, and stops sending heartbeats. */
  stop(): void {
    if (this.stopped) return;
    this.own.clear();
    if (this.subscription) this.publish(true);
    this.stopped = true;
    this.subscription?.stop();
    this.timer?.cancel();
  }

  /** Whether this broker receives its own heartbeats, and so may declare others dead. */
  get hearing(): boolean {
    return this.inTime(this.options.clock.now() - this.ownHeardAt);
  }

  /** See `Cluster.reachableSince`. */
  get heardSince(): number {
    return this.inTime(this.options.clock.now() - this.confirmedAt) ? this.unbrokenSince : Infinity;
  }

  isLive(broker: string): boolean {
    return this.peers.get(broker)?.live === true;
  }

  vitals(broker: string): LoadReport | undefined {
    const peer = this.peers.get(broker);
    return peer?.live === true ? peer.vitals : undefined;
  }

  claim(shard: number): Claim | undefined {
    return this.best.get(shard);
  }

  /** All shards that some broker claims. */
  claimed(): IterableIterator<number> {
    return this.best.keys();
  }

  /** Whether the claims of all live brokers are known. */
  get complete(): boolean {
    for (const { id, live, n } of this.peers.values()) {
      if (live && n === 0 && id !== this.options.self) return false;
    }
    return true;
  }

  /** Whether this broker serves the shard. */
  serves(shard: number): boolean {
    return this.own.has(shard);
  }

  serve(shard: number, epoch: Epoch): void {
    this.own.set(shard, epoch);
    this.rank(shard);
    this.tell();
  }

  release(shard: number): void {
    if (!this.own.delete(shard)) return;
    this.rank(shard);
    this.tell();
  }

  /** Adds a broker that is listed in the store. It counts as live until its first heartbeat is overdue. */
  expect(broker: string): void {
    if (this.peers.has(broker)) return;
    const heardAt = this.options.clock.now();
    this.peers.set(broker, { id: broker, live: true, heardAt, n: 0, claims: new Map(), vitals: undefined });
    this.options.lifeChanged(broker);
  }

  /** Sends an extra heartbeat at the end of this event-loop iteration. */
  tell(): void {
    if (this.telling || this.stopped) return;
    this.telling = true;
    this.options.clock.soon(() => {
      this.telling = false;
      if (!this.stopped && this.subscription) this.publish(false);
    });
  }

  private beat(look: number): void {
    const { clock, pulseMs } = this.options;
    if (look % LOOKS === 0) this.publish(false);
    this.judge(clock.now());
    this.timer = clock.after(pulseMs / LOOKS, () => this.beat(look + 1));
  }

  private publish(leaving: boolean): void {
    const { bus, self, clock, vitals } = this.options;
    const claims = [...this.own].map(([shard, { revision, counter }]) => [shard, revision, counter] as const);
    this.sent.set(++this.n, clock.now());
    this.sent.delete(this.n - SENT);
    bus.publish(PULSE, writePulse({ id: self, n: this.n, leaving, claims, vitals: vitals() }));
  }

  private hear(bytes: Buffer): void {
    const { self, clock, logger } = this.options;
    if (this.stopped) return;
    let pulse: Heartbeat;
    try {
      pulse = readPulse(bytes);
    } catch (error) {
      logger.debug({ error: toHubError(error).message }, 'ignored a malformed heartbeat');
      return;
    }
    const now = clock.now();
    if (pulse.id === self) this.hearSelf(pulse, now);
    else this.hearOther(pulse, now);
  }

  private hearSelf({ n, vitals }: Heartbeat, now: number): void {
    this.confirm(n, now);
    this.peers.get(this.options.self)!.vitals = vitals;
    const deaf = !this.inTime(now - this.ownHeardAt);
    this.ownHeardAt = now;
    if (!deaf) return;
    for (const peer of this.peers.values()) if (peer.live) peer.heardAt = now;
    this.options.hearingAgain();
  }

  /** An own heartbeat that is received back proves that this broker was reachable when it was sent, not now. */
  private confirm(n: number, now: number): void {
    const at = this.sent.get(n);
    if (at === undefined) return;
    for (const [former] of this.sent) if (former <= n) this.sent.delete(former);
    if (!this.inTime(now - this.confirmedAt)) this.unbrokenSince = now;
    this.confirmedAt = at;
  }

  private hearOther({ id, n, leaving, claims, vitals }: Heartbeat, now: number): void {
    let peer = this.peers.get(id);
    if (peer === undefined) {
      peer = { id, live: false, heardAt: now, n: 0, claims: new Map(), vitals: undefined };
      this.peers.set(id, peer);
    }
    if (n <= peer.n) return;
    // Reply to a new member at once, so that it learns the claims quickly.
    if (peer.n === 0) this.tell();
    peer.n = n;
    peer.heardAt = now;
    peer.vitals = vitals;
    if (leaving) return this.lose(peer);
    const came = !peer.live;
    peer.live = true;
    this.setClaims(peer, new Map(claims.map(([shard, revision, counter]) => [shard, { revision, counter }])));
    if (came) this.options.lifeChanged(id);
  }

  private judge(now: number): void {
    const { self, deadAfterMs, logger } = this.options;
    if (!this.hearing) return;
    for (const peer of this.peers.values()) {
      const silence = now - peer.heardAt;
      // The system clock was set back.
      if (silence < 0) peer.heardAt = now;
      if (peer.id === self) continue;
      if (!peer.live) {
        if (silence > FORGET_MS) this.peers.delete(peer.id);
      } else if (silence > deadAfterMs) {
        logger.warn(
          { broker: peer.id, silentMs: Math.round(silence) },
          'a broker has stopped sending heartbeats',
        );
        this.lose(peer);
      }
    }
  }

  private lose(peer: Peer): void {
    if (!peer.live) return;
    peer.live = false;
    this.setClaims(peer, new Map());
    this.options.lifeChanged(peer.id);
  }

  private setClaims(peer: Peer, claims: ReadonlyMap<number, Epoch>): void {
    const former = peer.claims;
    peer.claims = claims;
    for (const shard of former.keys()) if (!claims.has(shard)) this.rank(shard);
    for (const [shard, epoch] of claims) {
      const before = former.get(shard);
      if (before?.revision !== epoch.revision || before.counter !== epoch.counter) this.rank(shard);
    }
  }

  /** Updates the best claim of a shard. */
  private rank(shard: number): void {
    let best: Claim | undefined;
    for (const { id, claims } of this.peers.values()) {
      const epoch = claims.get(shard);
      if (epoch && (!best || outranks(epoch, best.epoch))) best = { broker: id, epoch };
    }
    const former = this.best.get(shard);
    if (best) this.best.set(shard, best);
    else this.best.delete(shard);
    const same =
      former?.broker === best?.broker &&
      former?.epoch.revision === best?.epoch.revision &&
      former?.epoch.counter === best?.epoch.counter;
    if (!same) this.options.claimChanged(shard);
  }

  private inTime(silence: number): boolean {
    return silence >= 0 && silence <= OWN_MISSED * this.options.pulseMs;
  }
}
