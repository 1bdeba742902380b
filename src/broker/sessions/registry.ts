import type { SessionEnd } from '../../core/requeue-cause.ts';
import { EXPIRED, GOODBYE } from '../../core/requeue-cause.ts';
import type { SessionTraffic } from '../../core/placement/session-affinity.ts';
import type { Counter, Labelled } from '../../obs/instruments.ts';
import type { Throttles } from '../../core/throttles.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import { BoundedCache } from '../../std/collections/bounded-cache.ts';
import type { Sink } from '../owner/queues/consumer.ts';
import type { Binding } from './binding.ts';

/** Number of ended sessions that are remembered. */
const MAX_ENDED = 100_000;
/** The recorded incarnation of a session that was closed by its client: higher than any other. */
const CLOSED = Infinity;
/** Stands for the sessions from before a recovery that neither the log nor a gateway has named. */
const UNKNOWN_SESSION = '';
/** The polling interval for the end of the recovery grace period, in milliseconds. */
const RECOVERY_POLL_MS = 100;

/** A session in the registry: that of a client, or one stream of a protocol without sessions. */
export interface RegisteredSession extends Sink {
  /** Incremented by each reconnect of the client. */
  readonly incarnation: number;
  readonly connected: boolean;
  /** Whether the session is connected and has reported its attachments. */
  readonly isOpen: boolean;
  /** Whether nothing waits for the acks of its settlements. Default: false. */
  readonly acksMayWait?: boolean;
  /** Called when a later incarnation has appeared, here or at another broker. The session keeps its leases. */
  replaced(by: number): void;
}

/** A session whose client is, or last was, connected to this broker. */
export interface LocalSession extends RegisteredSession {
  /** The client's address, for display. */
  readonly peer: string;
  /** Whether its protocol has no way to redirect the client. */
  readonly isPinned: boolean;
  /** Number of agents that it hosts. */
  readonly agents: number;
  /** Default: the default namespace. */
  readonly namespace?: string;
  /** The name of the principal that it belongs to. */
  readonly principal?: string;
  /** Unix milliseconds. */
  readonly startedAt: number;
  /** The number of leases that its client holds, if the client can move with them. */
  readonly inFlightLeases?: number;
  /** How its last connection ended, and the time since its last frame. */
  readonly silence?: Omit<SessionEnd, 'cause'>;
  /** Tells the client that this broker can't reach its cluster, if its protocol can. */
  cutOff?(): void;
  /** Its attachments. */
  bindings(): Iterable<Binding>;
  /** The tasks that it has published and received since the last call. */
  traffic(): SessionTraffic;
  /** The attachment with this number. */
  binding(attachment: number): Binding | undefined;
  /** Called when a local or remote owner serves the attachment. May be called repeatedly. */
  attached(binding: Binding): void;
  /** Attaches where the mailboxes live now, after a possible change of placement. */
  rebind(): void;
  /** Drops what the client is no longer authorized for, after a change of permissions. */
  reauthorize(): void;
  /** Tells the client which of its mailboxes have got or lost their throttles, if its protocol can. */
  throttlesChanged?(before: Throttles): void;
  /** Asks the client to reconnect: at this address, or if it is '', elsewhere or later. */
  goAway(reason: string, deadlineMs: number, draining: boolean, address: string): void;
  /** Closes the connection if it seems to be dead. */
  checkAlive(now: number): void;
  /**
   * If the session gets copies, stops its deliveries, and closes it once those on their way are written. Call repeatedly
   * until it returns true, which means that {@link close} loses no copy.
   */
  closeAfterCopies?(): boolean;
  /** Closes the connection after everything has been sent. */
  close(): void;
}

/** Called when a session has ended. `local` is the session, if its client was connected to this broker. */
type OnEnded = (session: string, end: SessionEnd, local: LocalSession | undefined) => void;

/** Counts sessions that were `opened`, `resumed`, `lost`, `expired` or `closed`. */
type SessionEvents = Labelled<Counter>;

/** Times the grace periods of sessions. */
interface GraceTimers {
  afterGrace(session: string, isLocal: boolean, graceMs: number, expire: () => void): Timer;
}

/**
 * The sessions of this broker and those that other brokers have reported, including disconnected ones that may still
 * resume.
 *
 * A session that does not resume within the grace period expires: `onEnded` is called, and its tasks are requeued. A
 * session that appears in a log but that no broker has reported counts as lost from that moment.
 */
export class SessionRegistry {
  private readonly live = new Map<string, RegisteredSession>();
  private readonly locals = new Map<string, LocalSession>();
  private readonly lost = new Map<string, Timer>();
  private readonly clock: Clock;
  private readonly graceMs: number;
  private readonly onEnded: OnEnded;
  /** Runs while unknown sessions may be from before the restart. */
  private recoveryGrace: Timer | undefined;
  /**
   * The last incarnations of recently ended sessions, because connections that their clients have abandoned may still
   * send a hello. `CLOSED` if the client closed the session.
   */
  private readonly ended = new BoundedCache<number>(MAX_ENDED);
  private readonly clustered: boolean;
  private readonly events: SessionEvents | undefined;
  private readonly failover: GraceTimers | undefined;

  /** `clustered` means that other brokers may have sessions that this one does not know yet. */
  constructor(
    clock: Clock,
    graceMs: number,
    clustered: boolean,
    onEnded: OnEnded,
    events?: SessionEvents,
    failover?: GraceTimers,
  ) {
    this.failover = failover;
    this.clock = clock;
    this.graceMs = graceMs;
    this.clustered = clustered;
    this.events = events;
    this.onEnded = onEnded;
  }

  /**
   * The recovery grace period lasts at least until this time, in Unix milliseconds. Read it again then, because the
   * clock may be set meanwhile.
   */
  get recoveryGraceUntil(): number {
    return this.recoveryGrace === undefined ? 0 : this.clock.now() + RECOVERY_POLL_MS;
  }

  /** Number of sessions of this broker's clients. */
  get size(): number {
    return this.locals.size;
  }

  get agents(): number {
    let sum = 0;
    for (const session of this.locals.values()) sum += session.agents;
    return sum;
  }

  get connected(): number {
    let count = 0;
    for (const id of this.locals.keys()) if (!this.lost.has(id)) count++;
    return count;
  }

  /** Number of connected sessions that can be redirected to another broker. */
  get movable(): number {
    let count = 0;
    for (const [id, { isPinned }] of this.locals) if (!isPinned && !this.lost.has(id)) count++;
    return count;
  }

  /** The sessions of this broker's clients. */
  values(): IterableIterator<LocalSession> {
    return this.locals.values();
  }

  /** Whether the session is one of this broker's clients. */
  isLocal(id: string): boolean {
    return this.locals.has(id);
  }

  get(id: string): RegisteredSession | undefined {
    return this.live.get(id);
  }

  /** The session, if it is one of this broker's clients. */
  getLocal(id: string): LocalSession | undefined {
    return this.locals.get(id);
  }

  /**
   * Whether the session is connected or may still resume. An unknown session that another broker may have counts as
   * lost from now on.
   */
  isAlive(id: string): boolean {
    if (this.live.has(id) || this.lost.has(id)) return true;
    if (this.ended.get(id) !== undefined) return false;
    if (this.recoveryGrace !== undefined) return true;
    if (this.clustered) this.lose(id, 'broker_failed');
    return this.clustered;
  }

  /** Whether the session is not open, but may still resume and report its attachments. */
  isAway(id: string): boolean {
    return this.live.get(id)?.isOpen !== true && this.isAlive(id);
  }

  /**
   * Whether a client may resume this session, however long it was away. The owners decide what becomes of its leases.
   */
  isResumable(id: string, incarnation: number): boolean {
    return !this.locals.has(id) && incarnation > (this.ended.get(id) ?? -1);
  }

  /**
   * Starts the recovery grace period after a replay. The sessions that the log names, and others from that time, may
   * resume during it, unless they were closed.
   */
  beginRecovery(named: Iterable<string>): void {
    for (const id of named) {
      if (this.ended.get(id) === CLOSED) this.onEnded(id, GOODBYE, undefined);
      else if (!this.live.has(id)) this.lose(id, 'broker_failed');
    }
    this.recoveryGrace?.cancel();
    this.recoveryGrace = this.afterGrace(UNKNOWN_SESSION, () => (this.recoveryGrace = undefined));
  }

  /** Registers a session whose client has connected to this broker. */
  connect(session: LocalSession): void {
    const { id } = session;
    this.events?.of(this.live.has(id) || this.lost.has(id) ? 'resumed' : 'opened').add();
    this.register(session);
    this.locals.set(session.id, session);
  }

  /** Registers a session that another broker has reported. */
  relay(session: RegisteredSession): void {
    this.register(session);
    this.locals.delete(session.id);
  }

  private register(session: RegisteredSession): void {
    const { id } = session;
    this.lost.get(id)?.cancel();
    this.lost.delete(id);
    this.ended.delete(id);
    const former = this.live.get(id);
    this.live.set(id, session);
    if (former !== undefined && former !== session) former.replaced(session.incarnation);
  }

  /** Call when the session has lost its connection or its broker. It expires after the grace period, unless it resumes. */
  lose(id: string, cause: 'session_expired' | 'broker_failed' = 'session_expired'): void {
    if (this.lost.has(id)) return;
    const lostAt = this.clock.elapsed();
    const timer = this.afterGrace(id, () => {
      const silentMs = Math.round(this.clock.elapsed() - lostAt);
      this.end(id, { cause, silentMs, ...this.locals.get(id)?.silence }, 'expired');
    });
    if (this.locals.has(id)) this.events?.of('lost').add();
    this.lost.set(id, timer);
  }

  private afterGrace(id: string, expire: () => void): Timer {
    const { failover, clock, graceMs } = this;
    return failover?.afterGrace(id, this.locals.has(id), graceMs, expire) ?? clock.after(graceMs, expire);
  }

  /** Forgets a session that continues elsewhere. It has not ended. */
  forget(session: RegisteredSession): void {
    if (this.live.get(session.id) === session) this.remove(session.id);
  }

  /** Ends the session. */
  end(id: string, end = EXPIRED, how: 'closed' | 'expired' = 'closed'): void {
    const local = this.locals.get(id);
    if (local !== undefined) this.events?.of(how).add();
    this.ended.set(id, end.cause === 'released' ? CLOSED : (this.live.get(id)?.incarnation ?? -1));
    this.remove(id);
    this.onEnded(id, end, local);
  }

  private remove(id: string): void {
    this.lost.get(id)?.cancel();
    this.lost.delete(id);
    this.live.delete(id);
    this.locals.delete(id);
  }

  /** Cancels all timers. */
  close(): void {
    this.recoveryGrace?.cancel();
    for (const timer of this.lost.values()) timer.cancel();
    this.lost.clear();
  }
}
