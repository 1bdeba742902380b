import { constants, setPriority } from 'node:os';
import { setImmediate } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { pathOf } from '../../../src/wire/native/service.ts';
import { floods, sendPartialMessages } from '../../support/load/floods.ts';
import { frame, Frame, grpcMessage, PREFACE, RawConnection } from '../../support/network/http2.ts';

/** Number of connections that attack at the same time. */
const CONCURRENCY = 8;
/** A message that inflates to about a thousand times its size. */
const BOMB = grpcMessage(gzipSync(Buffer.alloc(2 * 2 ** 20)), { compressed: true });

type Attack = (connection: RawConnection) => Promise<void>;

const flooding = Object.fromEntries(
  Object.entries(floods).map(([name, make]): [string, Attack] => [
    name,
    repeated((connection, round) => connection.write(make(round))),
  ]),
) as Record<keyof typeof floods, Attack>;

/** Each attack uses a connection until the broker closes it. The attacker then reconnects. */
const ATTACKS = {
  ...flooding,
  /** Sends a part of the preface, and nothing more. */
  silence: async (connection) => {
    await connection.write(PREFACE.subarray(0, 10));
    await connection.closed;
  },
  hoard: (connection) => sendPartialMessages(connection, 40),
  bombs: repeated(async (connection, round) => {
    const stream = 2 * round + 1;
    await connection.call(stream, pathOf(Broker.method.publish), [['grpc-encoding', 'gzip']]);
    await connection.write(frame(Frame.data, 1, stream, BOMB));
  }),
} satisfies Readonly<Record<string, Attack>>;

/** The names of the attacks. */
export type AttackName = keyof typeof ATTACKS;

/** Attacks a broker as long as this process lives. Returns when the attack has begun. */
export function attackLoad({ port, name }: { readonly port: number; readonly name: AttackName }): void {
  // A real attacker has its own machine, so it must not take CPU time from the broker here.
  setPriority(constants.priority.PRIORITY_LOW);
  const again = async (): Promise<never> => {
    for (;;) {
      const connection = await RawConnection.open(port, { greet: name !== 'silence' });
      await ATTACKS[name](connection);
      connection.destroy();
    }
  };
  for (let one = 0; one < CONCURRENCY; one++) void again();
}

/** An attack that sends round after round until the connection closes. */
function repeated(send: (connection: RawConnection, round: number) => Promise<void>): Attack {
  return async (connection) => {
    for (let round = 0; !connection.isClosed; round++) {
      await send(connection, round);
      // A write to a destroyed socket resolves at once, so without this the `close` event would never be handled.
      await setImmediate();
    }
  };
}
