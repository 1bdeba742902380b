import type { Connection } from '../../../../src/api/sessions/connection.ts';
import { Backpressure } from '../../../../src/api/sessions/backpressure.ts';
import { TakeoverBarrier } from '../../../../src/broker/remote/takeover-barrier.ts';
import { FailureDetector } from '../../../../src/cluster/failure-detector.ts';
import type { Clock } from '../../../../src/std/clock.ts';
import { Overload } from '../../../../src/core/overload/overload.ts';
import { HandshakeQueue } from '../../../../src/transport/grpc/handshake-queue.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace, together } from './planted.ts';

const LOST = { simulation: 'overload', symptom: /healthy worker .* has lost its task/ } as const;

/** A failure detector that remembers when the last heartbeat that it has received back was sent. */
interface LateReader {
  readonly options: { readonly clock: Clock };
  sentAt?: number;
}

/** The bugs, by description. */
export const OVERLOAD_BUGS: Readonly<Record<string, PlantedBug>> = {
  'a broker sends its heartbeat on every fourth timer, however late the timers are': {
    plant: () =>
      replace<{ checks?: number }>(
        FailureDetector,
        'isHeartbeatDue',
        (self) => (self.checks = (self.checks ?? -1) + 1) % 4 === 0,
      ),
    hint: 26,
    simulation: 'overload',
    symptom: /counts as dead/,
  },
  'a broker counts as cut off when it reads its own heartbeats late': {
    plant: () =>
      together(
        replace<LateReader, [{ at: number }]>(FailureDetector, 'onOwnHeartbeat', (self, original, args) => {
          self.sentAt = args[0].at;
          return original(...args);
        }),
        replace<LateReader>(
          FailureDetector,
          'isCutOff',
          ({ options, sentAt = 0 }) => options.clock.now() - sentAt > 1000,
        ),
      ),
    hint: 7,
    simulation: 'overload',
    symptom: /it is cut off|dead worker has not moved/,
  },
  'a grace period ends while connections wait to be accepted': {
    plant: () => replace(Overload, 'mayExpire', () => true),
    hint: 3,
    ...LOST,
  },
  'a broker does not tell the others that connections wait for it': {
    plant: () => replace(Overload, 'loadReport', () => ({})),
    hint: 3,
    ...LOST,
  },
  'a slow broker always counts as behind with connections': {
    plant: () => replace(Overload, 'isBehind', () => true),
    hint: 1,
    simulation: 'overload',
    symptom: /dead worker has not moved/,
  },
  'a paused connection is never read again': {
    plant: () => replace(Backpressure, 'scheduleCheck', () => {}),
    hint: 1,
    simulation: 'mesh',
    symptom: /missing heartbeat/,
  },
  'a paused connection gets no heartbeats': {
    plant: () =>
      replace<Backpressure, [Connection]>(Backpressure, 'apply', (_, apply, args) => {
        args[0].keepAlive = () => {};
        return apply(...args);
      }),
    hint: 29,
    simulation: 'mesh',
    symptom: /missing heartbeat|never connect/,
  },
  'handshakes start in the order of arrival, and do not count as waiting connections': {
    plant: () =>
      replace<unknown, [unknown, () => void]>(HandshakeQueue, 'add', (_, _add, [, start]) => start()),
    hint: 3,
    simulation: 'mesh',
    symptom: /has run twice/,
  },
  'a new owner waits only half a second for the leases at a slow broker': {
    plant: () =>
      replace<{ clock: Clock; pass(shard: number): void }, [number]>(
        TakeoverBarrier,
        'raise',
        (self, raise, args) => {
          raise(...args);
          self.clock.after(500, () => self.pass(args[0]));
        },
      ),
    hint: 1,
    simulation: 'overload',
    symptom: /has run twice/,
  },
};
