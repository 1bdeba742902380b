import { createHmac } from 'node:crypto';
import { fromBinary } from '@bufbuild/protobuf';
import type { Broker } from '../../broker/broker.ts';
import type { Clock, Random } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import { ANONYMOUS } from '../../auth/policy/principal.ts';
import { ClientFrameReader } from '../../wire/native/client-frame.ts';
import type { Hello } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { ClientFrameSchema } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Caller } from '../../auth/access-control.ts';
import type { FairQueue } from '../../std/fair-queue.ts';
import { noRoom, notReady } from './errors.ts';
import { FramePool } from './frame-pool.ts';
import { LeaseTokens } from './lease-token.ts';
import type { PrincipalQuotas } from '../quotas/principal-quotas.ts';
import type { Transport } from './frame-sender.ts';
import type { SessionSettings } from './session.ts';
import { Session } from './session.ts';
import type { TaskLookup } from '../tasks/lookup.ts';
import { NamespaceQuotas } from '../quotas/namespace-quotas.ts';

/**
 * A connection is not read while more bytes than this of its frames wait for their turn, or of our answers for the
 * client.
 */
const BEHIND_BYTES = 1024 * 1024;

/** The minimum time between two log lines about too many sessions, in milliseconds. */
const TELL_MS = 60_000;

/** The dependencies of a {@link SessionAcceptor}. */
export interface SessionsDoorOptions {
  readonly broker: Broker;
  readonly clock: Clock;
  readonly random: Random;
  readonly finder: Pick<TaskLookup, 'cancel'>;
  readonly settings: SessionSettings;
  readonly maxSessions: number;
  /** By default, nothing is logged. */
  readonly logger?: Logger | undefined;
  /** By default, namespaces have no limits. */
  readonly tenants?: NamespaceQuotas | undefined;
  /** By default, frames are handled at once. */
  readonly fair?: FairQueue | undefined;
  /** By default, principals have no limits of their own. */
  readonly principals?: PrincipalQuotas | undefined;
}

/** A client's connection, independent of the protocol that carries its frames. */
export interface Connection {
  /** Handles a frame. Throws HubError if the connection must be closed with that error. */
  receive(frame: Buffer): void;
  /**
   * Whether reading should pause, because many received frames wait for their turn or the client does not read its
   * answers.
   */
  readonly behind: boolean;
  /** Whether it has published something that the log has not answered. */
  readonly publishes: boolean;
  /** The connection accepts frames again. */
  drained(): void;
  /** The connection has ended. May be called more than once. */
  gone(): void;
}

/** Opens and resumes sessions: the first frame of a connection contains the hello, the others go to its session. */
export class SessionAcceptor {
  private readonly options: SessionsDoorOptions;
  private readonly tenants: NamespaceQuotas;
  private readonly frames = new FramePool();
  private toldAt = -Infinity;

  constructor(options: SessionsDoorOptions) {
    this.options = options;
    this.tenants = options.tenants ?? new NamespaceQuotas(options);
  }

  /** Accepts a new connection from an admitted caller. The frames for the client are written to `transport`. */
  enter(transport: Transport, caller: Caller): Connection {
    const { clock } = this.options;
    const reader = new ClientFrameReader();
    const { fair } = this.options;
    let session: Session | undefined;
    let waiting = 0;
    const read = (frame: Buffer): void => {
      try {
        const first = session === undefined;
        session ??= this.open(frame, transport, caller);
        if (!session.isOn(transport)) return;
        session.heard(clock.now());
        reader.read(frame, session);
        if (first) session.opened();
      } catch (error) {
        session?.disconnected(transport);
        throw error;
      }
    };
    const later = (on: Session, bytes: number, act: () => void): void => {
      waiting += bytes;
      fair!.run(on.tenant, bytes, () => {
        waiting -= bytes;
        try {
          act();
        } catch (error) {
          transport.end(toHubError(error));
        }
      });
    };
    return {
      receive: (frame) => {
        if (session === undefined || fair === undefined || fair.isFree) return read(frame);
        session.heard(clock.now());
        later(session, frame.length, () => read(frame));
      },
      get behind() {
        // Who has gone will never read them.
        const unread = session?.isOn(transport) === true ? session.unreadBytes : 0;
        return waiting > BEHIND_BYTES || unread > BEHIND_BYTES;
      },
      get publishes() {
        return session?.isOn(transport) === true && session.publishing;
      },
      drained: () => {
        if (session?.isOn(transport)) session.drained();
      },
      gone: () => {
        // The frames that it sent before still count.
        if (session && waiting > 0) later(session, 0, () => session?.disconnected(transport));
        else session?.disconnected(transport);
      },
    };
  }

  /** Opens or resumes the session for a connection, given its first frame. */
  private open(frame: Buffer, transport: Transport, caller: Caller): Session {
    const { broker, random } = this.options;
    if (broker.phase !== 'ready') throw notReady(broker, 'connect');
    const hello = helloOf(frame);
    const { sessionId, incarnation } = hello;
    const known = broker.sessions.get(sessionId);
    if (known && incarnation <= known.incarnation) {
      throw new HubError(
        'aborted',
        `the session was resumed by incarnation ${known.incarnation}; open a new one`,
        { field: 'hello.incarnation' },
      );
    }
    const { isolated: apart, names } = caller;
    const elsewhere = known instanceof Session && known.namespace !== names.namespace;
    if (elsewhere || (apart && sessionId !== '' && !this.belongs(sessionId, caller))) {
      caller.refuse(
        new HubError('permission', `the session is not one of ${caller.principal.name}; open a new one`, {
          field: 'hello.session_id',
        }),
      );
    }
    if (known instanceof Session) {
      known.connect(transport, hello, true, caller);
      return known;
    }
    // The session comes from another broker, or from before a restart. Streams of other protocols can't be resumed.
    const resumable = sessionId !== '' && broker.sessions.isResumable(sessionId, incarnation);
    const fresh = random.token(6) + this.markOf(caller);
    const session = this.create(resumable ? sessionId : fresh, hello, caller, resumable);
    session.connect(transport, hello, resumable, caller);
    return session;
  }

  /**
   * Whether a session may belong to that principal. The id ends with a mark that shows this, whichever broker opened
   * it. Every id has one, because sessions may have to be kept apart later.
   */
  private belongs(id: string, caller: Caller): boolean {
    const here = this.options.broker.sessions.get(id);
    if (here instanceof Session) return here.principal === caller.principal.name;
    // Anybody could have opened a session without credentials. Its client may have to show some since then.
    const anybody = { principal: ANONYMOUS, names: caller.names };
    return id.endsWith(this.markOf(caller)) || id.endsWith(this.markOf(anybody));
  }

  private markOf({ principal, names }: Pick<Caller, 'principal' | 'names'>): string {
    const { generation } = this.options.broker.log;
    const owner = names.isDefault ? principal.name : `${names.namespace}\n${principal.name}`;
    return createHmac('sha256', `${generation} sessions`).update(owner).digest('hex').slice(0, 4);
  }

  private create(id: string, hello: Hello, caller: Caller, resumed: boolean): Session {
    const { broker, clock, settings, maxSessions, principals, finder } = this.options;
    if (broker.sessions.size >= maxSessions) {
      this.tellWhoIsHere();
      throw noRoom(broker, maxSessions, 'connect');
    }
    principals?.enter(caller);
    const tenant = this.tenants.of(caller.names);
    tenant.enter(resumed);
    return new Session({
      settings,
      tenant,
      principals,
      id,
      client: hello.client.slice(0, 256),
      caller,
      seal: new LeaseTokens(broker.log.generation, id),
      cancel: (call, by, done) => finder.cancel(call, by, done),
      frames: this.frames,
      broker,
      clock,
    });
  }

  /**
   * A single program that keeps opening sessions can lock out everybody else, so the log names the hosts with the most.
   */
  private tellWhoIsHere(): void {
    const { broker, clock, logger } = this.options;
    const now = clock.now();
    if (Math.abs(now - this.toldAt) < TELL_MS) return;
    this.toldAt = now;
    const byHost = Map.groupBy(broker.sessions.values(), ({ peer }) => peer.replace(/:\d+$/, ''));
    const hosts = [...byHost].map(([host, { length }]) => ({ host, sessions: length }));
    const most = hosts.toSorted((a, b) => b.sessions - a.sessions).slice(0, 3);
    logger?.warn(
      { limit: 'limits.sessions', most },
      'no room for another session; most come from these hosts',
    );
  }
}

function helloOf(frame: Buffer): Hello {
  let hello: Hello | undefined;
  try {
    ({ hello } = fromBinary(ClientFrameSchema, frame));
  } catch (error) {
    throw new HubError('invalid', 'malformed message: the first frame can not be decoded', { cause: error });
  }
  if (!hello) throw new HubError('invalid', 'the first frame must say hello', { field: 'hello' });
  if (hello.sessionId !== '' && !/^[0-9a-f]{16}$/.test(hello.sessionId)) {
    throw new HubError('invalid', 'hello.session_id must be the id that a welcome gave, or empty', {
      field: 'hello.session_id',
    });
  }
  return hello;
}
