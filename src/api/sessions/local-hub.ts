import { Hub } from '../../client/hub/hub.ts';
import type { Link, LinkEvents } from '../../client/connection/link.ts';
import type { Clock, Random } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import type { PausableTransport, SessionStream } from './backpressure.ts';

/**
 * Connects the TypeScript SDK to a session of this broker, without a socket. The session stays at this broker.
 *
 * @throws HubError as `connect` of the SDK does, without waiting for a broker that is not ready.
 */
export async function connectLocally(
  openSession: (transport: PausableTransport) => SessionStream,
  { name, peer = 'in-process', onClosed }: LocalHubOptions,
  { clock, random, logger }: LocalHubDependencies,
): Promise<Hub> {
  const open = (_address: string, events: LinkEvents): Link => localLink(openSession, peer, events, clock);
  const hub = new Hub(
    // An in-process session is never redirected.
    { open, probe: (_address, _timeoutMs, done) => clock.after(0, () => done(false)) },
    {
      address: 'this broker',
      agent: '',
      client: name,
      dialMs: TIMEOUT_MS,
      connectMs: 0,
      callMs: TIMEOUT_MS,
      publisher: { unacknowledgedBytes: 16 * 2 ** 20, timeoutMs: TIMEOUT_MS },
      // The rest of a long journal needs a unary call.
      readsJournals: false,
      clock,
      random,
      logger: {
        debug: logger.debug.bind(logger),
        info: logger.info.bind(logger),
        warn: logger.warn.bind(logger),
        // The failed task of a client is no error of the broker.
        error: (fields, message) => logger['task' in fields ? 'warn' : 'error'](fields, message),
      },
      onStateChange: (state, why) => {
        if (state === 'closed' && why) onClosed?.(why);
      },
    },
  );
  await hub.open();
  return hub;
}

/** Describes an in-process session. */
export interface LocalHubOptions {
  /** What the session is for, as shown in the list of agents. */
  readonly name: string;
  /** The address of the client that the session acts for, if any. */
  readonly peer?: string;
  /** Called when the session has ended permanently, as after `close` or when the caller's credentials expire. */
  readonly onClosed?: (why: HubError) => void;
}

/** The dependencies of {@link connectLocally}. */
export interface LocalHubDependencies {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

const TIMEOUT_MS = 30_000;

/** Frames are copied and passed on in a later tick, because neither side is reentrant and both reuse their buffers. */
function localLink(
  openSession: (transport: PausableTransport) => SessionStream,
  peer: string,
  events: LinkEvents,
  clock: Clock,
): Link {
  let isOpen = true;
  let isPaused = false;
  const later = (run: () => void): void =>
    clock.soon(() => {
      if (isOpen) run();
    });
  const destroy = (): void => {
    isOpen = false;
    clock.soon(() => session.closed());
  };
  const close = (error = new HubError('unavailable', 'the broker has closed the connection')): void => {
    destroy();
    events.closed(error);
  };
  const session = openSession({
    peer,
    busy: false,
    isPinned: true,
    write(frame) {
      const copy = Buffer.from(frame);
      later(() => events.frame(copy));
      return true;
    },
    end: (error) => later(() => close(error)),
    pause: () => void (isPaused = true),
    resume() {
      isPaused = false;
      later(() => events.drained());
    },
  });
  return {
    write(frame) {
      const copy = Buffer.from(frame);
      later(() => {
        try {
          session.receive(copy);
        } catch (error) {
          close(toHubError(error));
        }
      });
      return !isPaused;
    },
    end: () => later(close),
    destroy,
    call: (method) => Promise.reject(unsupported(method.name)),
    readEvents() {
      throw unsupported('ReadEvents');
    },
  };
}

function unsupported(method: string): HubError {
  return new HubError('unimplemented', `an in-process session can't call ${method}; use the Client`);
}
