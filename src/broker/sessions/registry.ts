import type { Counter, Labelled } from '../../obs/instruments.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import { BoundedCache } from '../../std/collections/bounded-cache.ts';
import type { Sink } from '../owner/consumer.ts';
import type { Binding } from './binding.ts';

/** Number of ended sessions that are remembered. */
const ENDED = 100_000;
/** No incarnation comes after this one. */
const GOODBYE = Infinity;
/** How often to ask whether sessions from before the restart may still come, in milliseconds. */
const STRANGERS_MS = 100;

/** A session in the registry: that of a client, or one stream of a protocol without sessions. */
export interface RegisteredSession extends Sink {
  /** Raised by each reconnect of its client. */
  readonly incarnation: number;
  readonly connected: boolean;
  /** Whether it is connected, and has said where it is attached. */
  readonly isOpen: boolean;
  /**
   * A later incarnation has appeared, here or at another broker, so this one is void. The session keeps what it holds.
   */
  replaced(by: number): void;
}

/** A session whose client is connected to this broker, or was last. */
export interface LocalSession extends RegisteredSession {
  /** For people: where the client is. */
  readonly peer: string;
  /** Whether its protocol can't tell the client to go to another broker. */
  readonly stays: boolean;
  /** Number of agents that it hosts. */
  readonly agents: number;
  /** The namespace that it is in. Default: the default one. */
  readonly namespace?: string;
  /** The name of the principal that it belongs to. */
  readonly principal?: string;
  /** Unix milliseconds. */
  readonly startedAt: number;
  /** Its attachments. */
  seats(): Iterable<Binding>;
  /** Number of tasks that it has sent and received since the last call, by shard. There are gaps. */
  traffic(): readonly number[];
  /** The attachment with this number. */
  seat(attachment: number): Binding | undefined;
  /** An owner serves the attachment now, here or elsewhere. This may be repeated. */
  attached(seat: Binding): void;
  /** Placement may have changed: attaches where the mailboxes live now. */
  rebind(): void;
  /** Permissions have changed: lets go of what the client is no longer allowed to have. */
  reauthorize(): void;
  /** Asks the client to reconnect: at this address, or if it is '', elsewhere or later. */
  goAway(reason: string, deadlineMs: number, draining: boolean, address: string): void;
  /** Closes the connection if it seems to be dead. */
  checkAlive(now: number): void;
  /** Closes the connection after everything has been sent. */
  close(): void;
}

/**
 * A session will not come back. `counts`: its leases count as attempts. `ours`: the session, if it was one of this
 * broker's clients.
 */
type Gone = (session: string, counts: boolean, ours: LocalSession | undefined) => void;

/** Counts sessions that were `opened`, `resumed`, `lost`, `expired` or `closed`. */
type SessionEvents = Labelled<Counter>;

/**
 * Knows which sessions there are, at this broker and at others, and which of those without a connection may still come
 * back.
 *
 * A session that is not resumed within the grace period is given up: `gone` is called, and its tasks go to others. A
 * session that a log names, but that nobody has reported, counts as lost from then on.
 */
export class SessionRegistry {
  private readonly live = new Map<string, RegisteredSession>();
  private readonly own = new Map<string, LocalSession>();
  private readonly lost = new Map<string, Timer>();
  private readonly clock: Clock;
  private readonly graceMs: number;
  private readonly gone: Gone;
  /** Runs as long as unknown sessions may be from before the restart. */
  private recoveryGrace: Timer | undefined;
  /**
   * The last incarnations of sessions that ended recently, because connections that their clients have given up may still
   * say hello. `GOODBYE`: the client will not come back.
   */
  private readonly ended = new BoundedCache<number>(ENDED);
  private readonly shared: boolean;
  private readonly events: SessionEvents | undefined;

  /** `shared`: other brokers have sessions, too, and this one may not have heard of them yet. */
  constructor(clock: Clock, graceMs: number, shared: boolean, gone: Gone, events?: SessionEvents) {
    this.clock = clock;
    this.graceMs = graceMs;
    this.shared = shared;
    this.events = events;
    this.gone = gone;
  }

  /**
   * Until this time at least, unknown sessions may be from before the restart, in Unix milliseconds. Ask again then: the
   * clock may be set meanwhile.
   */
  get strangersUntil(): number {
    return this.recoveryGrace === undefined ? 0 : this.clock.now() + STRANGERS_MS;
  }

  /** Number of sessions of this broker's clients. */
  get size(): number {
    return this.own.size;
  }

  get agents(): number {
    let sum = 0;
    for (const session of this.own.values()) sum += session.agents;
    return sum;
  }

  get connected(): number {
    let count = 0;
    for (const id of this.own.keys()) if (!this.lost.has(id)) count++;
    return count;
  }

  /** Number of connected sessions whose clients can be asked to go to another broker. */
  get movable(): number {
    let count = 0;
    for (const [id, { stays }] of this.own) if (!stays && !this.lost.has(id)) count++;
    return count;
  }

  /** The sessions of this broker's clients. */
  values(): IterableIterator<LocalSession> {
    return this.own.values();
  }

  /** Whether the session is one of this broker's clients. */
  isHere(id: string): boolean {
    return this.own.has(id);
  }

  get(id: string): RegisteredSession | undefined {
    return this.live.get(id);
  }

  /** The session, if it is one of this broker's clients. */
  ours(id: string): LocalSession | undefined {
    return this.own.get(id);
  }

  /**
   * Whether the session is connected, or may still come back. If another broker may have it, it counts as lost from now
   * on.
   */
  isAlive(id: string): boolean {
    if (this.live.has(id) || this.lost.has(id)) return true;
    if (this.ended.get(id) !== undefined) return false;
    if (this.recoveryGrace !== undefined) return true;
    if (this.shared) this.lose(id);
    return this.shared;
  }

  /** Whether the session may still say where it is attached: it is not open now, but may come back. */
  isAway(id: string): boolean {
    return this.live.get(id)?.isOpen !== true && this.isAlive(id);
  }

  /**
   * Whether a client may go on with this session, however long it was away. What became of its leases, their owners
   * know.
   */
  isResumable(id: string, incarnation: number): boolean {
    return !this.own.has(id) && incarnation > (this.ended.get(id) ?? -1);
  }

  /**
   * A log was read. The sessions that it names, and others from that time, may come back during the grace period, unless
   * they have said goodbye.
   */
  remember(named: Iterable<string>): void {
    for (const id of named) {
      if (this.ended.get(id) === GOODBYE) this.gone(id, false, undefined);
      else if (!this.live.has(id)) this.lose(id);
    }
    this.recoveryGrace?.cancel();
    this.recoveryGrace = this.clock.after(this.graceMs, () => (this.recoveryGrace = undefined));
  }

  /** Registers a session whose client has connected to this broker. */
  connect(session: LocalSession): void {
    const { session: id } = session;
    this.events?.of(this.live.has(id) || this.lost.has(id) ? 'resumed' : 'opened').add();
    this.enter(session);
    this.own.set(session.session, session);
  }

  /** Registers a session that another broker has reported. */
  relay(session: RegisteredSession): void {
    this.enter(session);
    this.own.delete(session.session);
  }

  private enter(session: RegisteredSession): void {
    const { session: id } = session;
    this.lost.get(id)?.cancel();
    this.lost.delete(id);
    this.ended.delete(id);
    const former = this.live.get(id);
    this.live.set(id, session);
    if (former !== undefined && former !== session) former.replaced(session.incarnation);
  }

  /** The session has lost its connection. It ends after the grace period, unless it comes back. */
  lose(id: string): void {
    if (this.lost.has(id)) return;
    const timer = this.clock.after(this.graceMs, () => this.end(id, true, 'expired'));
    if (this.own.has(id)) this.events?.of('lost').add();
    this.lost.set(id, timer);
  }

  /** Forgets a session that continues elsewhere. It has not ended. */
  forget(session: RegisteredSession): void {
    const { session: id } = session;
    if (this.live.get(id) !== session) return;
    this.lost.get(id)?.cancel();
    this.lost.delete(id);
    this.live.delete(id);
    this.own.delete(id);
  }

  /** Ends the session for good. `counts`: its leases count as attempts. */
  end(id: string, counts = true, how: 'closed' | 'expired' = 'closed'): void {
    const ours = this.own.get(id);
    if (ours !== undefined) this.events?.of(how).add();
    this.ended.set(id, counts ? (this.live.get(id)?.incarnation ?? -1) : GOODBYE);
    this.lost.get(id)?.cancel();
    this.lost.delete(id);
    this.live.delete(id);
    this.own.delete(id);
    this.gone(id, counts, ours);
  }

  /** Cancels all timers. */
  close(): void {
    this.recoveryGrace?.cancel();
    for (const timer of this.lost.values()) timer.cancel();
    this.lost.clear();
  }
}
