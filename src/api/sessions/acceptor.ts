import { createHmac } from 'node:crypto';
import { fromBinary } from '@bufbuild/protobuf';
import type { Random } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import { ANONYMOUS } from '../../auth/policy/principal.ts';
import { newSessionId } from '../../broker/sessions/session-id.ts';
import type { Hello } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { ClientFrameSchema } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Caller } from '../../auth/access-control.ts';
import { AckTimer } from './ack-timer.ts';
import { Connection } from './connection.ts';
import { FramePool } from './frame-pool.ts';
import { LeaseTokens } from './lease-token.ts';
import type { Transport } from './frame-sender.ts';
import type { SessionServices } from './session.ts';
import { Session } from './session.ts';
import { requireReady } from './readiness.ts';

/** The dependencies of a {@link SessionAcceptor}. */
export interface SessionAcceptorOptions extends SessionServices {
  readonly random: Random;
}

/** Opens and resumes sessions: the first frame of a connection contains the hello, the others go to its session. */
export class SessionAcceptor {
  private readonly options: SessionAcceptorOptions;
  private readonly frames = new FramePool();
  private readonly ackTimer: AckTimer;

  constructor(options: SessionAcceptorOptions) {
    this.options = options;
    this.ackTimer = new AckTimer(options.clock);
  }

  /** Accepts a connection from an authenticated caller. Frames for the client are written to `transport`. */
  accept(transport: Transport, caller: Caller): Connection {
    return new Connection(this.options, transport, (frame) => this.open(frame, transport, caller));
  }

  /** Opens or resumes the session for a connection, given its first frame. */
  private open(frame: Buffer, transport: Transport, caller: Caller): Session {
    const { broker } = this.options;
    requireReady(broker);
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
    const { isolated, names } = caller;
    const inOtherNamespace = known instanceof Session && known.namespace !== names.namespace;
    if (inOtherNamespace || (isolated && sessionId !== '' && !this.mayResume(sessionId, caller))) {
      caller.refuse(
        new HubError(
          'permission',
          `the session does not belong to ${caller.principal.name}; open a new one`,
          {
            field: 'hello.session_id',
          },
        ),
      );
    }
    if (known instanceof Session) {
      known.connect(transport, hello, true, caller);
      return known;
    }
    // The session may come from another broker, or from before a restart. Subscriptions can't be resumed.
    const resumable = sessionId !== '' && broker.sessions.isResumable(sessionId, incarnation);
    const fresh = this.newId(hello, transport, caller);
    const session = this.create(resumable ? sessionId : fresh, hello, caller, resumable);
    session.connect(transport, hello, resumable, caller);
    return session;
  }

  private newId(hello: Hello, transport: Transport, caller: Caller): string {
    const { broker, random } = this.options;
    const speed = hello.failsOverQuickly ? 'quick' : 'slow';
    const kind = transport.isPinned === true ? 'pinned' : speed;
    let id: string;
    // An id may have only 39 random bits.
    do id = newSessionId(random.token(6) + this.idSuffixOf(caller), kind);
    while (broker.sessions.get(id));
    return id;
  }

  /**
   * Whether the caller may resume a session. A session id ends with a keyed hash of its principal, which any broker can
   * verify. Every id has this suffix, because isolation may be turned on while a session is open.
   */
  private mayResume(id: string, caller: Caller): boolean {
    const local = this.options.broker.sessions.get(id);
    if (local instanceof Session) return local.principal === caller.principal.name;
    // A session that was opened without credentials may be resumed with credentials, once those are required.
    const anonymous = { principal: ANONYMOUS, names: caller.names };
    return id.endsWith(this.idSuffixOf(caller)) || id.endsWith(this.idSuffixOf(anonymous));
  }

  private idSuffixOf({ principal, names }: Pick<Caller, 'principal' | 'names'>): string {
    const { generation } = this.options.broker.log;
    const owner = names.isDefault ? principal.name : `${names.namespace}\n${principal.name}`;
    return createHmac('sha256', `${generation} sessions`).update(owner).digest('hex').slice(0, 4);
  }

  private create(id: string, hello: Hello, caller: Caller, resumed: boolean): Session {
    const { options, frames, ackTimer } = this;
    options.quotas.addSession(caller, resumed);
    const tokens = new LeaseTokens(options.broker.log.generation, id);
    const client = hello.client.slice(0, 256);
    return new Session({ ...options, id, client, caller, tokens, frames, ackTimer });
  }
}

function helloOf(frame: Buffer): Hello {
  let hello: Hello | undefined;
  try {
    ({ hello } = fromBinary(ClientFrameSchema, frame));
  } catch (error) {
    throw new HubError('invalid', 'malformed message: the first frame cannot be decoded', { cause: error });
  }
  if (!hello) throw new HubError('invalid', 'the first frame must contain a hello', { field: 'hello' });
  if (hello.sessionId !== '' && !/^[0-9a-f]{16}$/.test(hello.sessionId)) {
    throw new HubError('invalid', 'hello.session_id must be the id from a welcome, or empty', {
      field: 'hello.session_id',
    });
  }
  return hello;
}
