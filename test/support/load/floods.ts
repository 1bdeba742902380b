import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { pathOf } from '../../../src/wire/native/service.ts';
import type { RawConnection } from '../network/http2.ts';
import {
  ACK,
  callHeaders,
  END_HEADERS,
  frame,
  Frame,
  grpcMessage,
  headerBlock,
  settings,
  uint32,
} from '../network/http2.ts';

/** Returns the frames of one round of a flood. The first round may open a stream for the others. */
export type Flood = (round: number) => Buffer;

const CONNECT = headerBlock(callHeaders(pathOf(Broker.method.connect)));
const PUBLISH = headerBlock(callHeaders(pathOf(Broker.method.publish)));

const many = (count: number, make: (index: number) => Buffer): Buffer =>
  Buffer.concat(Array.from({ length: count }, (_, index) => make(index)));

/** A hundred calls a round, each followed by the frame that `follow` makes. */
const calls =
  (follow: (stream: number) => Buffer): Flood =>
  (round) =>
    many(100, (index) => {
      const stream = 2 * (round * 100 + index) + 1;
      return Buffer.concat([frame(Frame.headers, END_HEADERS, stream, CONNECT), follow(stream)]);
    });

/** Floods of frames that are each well-formed. */
export const floods = {
  openCalls: calls(() => Buffer.alloc(0)),
  /** CVE-2023-44487 */
  resetCalls: calls((stream) => frame(Frame.reset, 0, stream, uint32(8))),
  /** CVE-2025-8671 */
  provokedResets: calls((stream) => frame(Frame.window, 0, stream, uint32(0))),
  pings: () => many(10_000, () => frame(Frame.ping, 0, 0, Buffer.alloc(8))),
  settings: () => many(10_000, (index) => frame(Frame.settings, 0, 0, settings([[4, index]]))),
  /** CVE-2024-27983 */
  endlessHeaders: (round) =>
    round === 0
      ? frame(Frame.headers, 0, 1, PUBLISH)
      : many(100, () => frame(Frame.continuation, 0, 1, headerBlock([['x-more', 'y'.repeat(100)]]))),
  /** CVE-2019-9518 */
  emptyData: (round) =>
    round === 0 ? frame(Frame.headers, END_HEADERS, 1, CONNECT) : many(1000, () => frame(Frame.data, 0, 1)),
  strayAnswers: () => many(1000, () => frame(Frame.ping, ACK, 0, Buffer.alloc(8))),
} satisfies Readonly<Record<string, Flood>>;

/** Floods a connection until the broker closes it. */
export async function flood(connection: RawConnection, make: Flood): Promise<void> {
  for (let round = 0; !connection.isClosed; round++) await connection.write(make(round));
}

/** Starts `count` large messages, and completes none. Bytes that the broker doesn't read stay in this process. */
export async function sendPartialMessages(connection: RawConnection, count: number): Promise<void> {
  const chunk = Buffer.alloc(16_384);
  const first = grpcMessage(chunk.subarray(5), { length: 4 * 2 ** 20 });
  for (let call = 0; call < count && !connection.isClosed; call++) {
    const stream = 2 * call + 1;
    await connection.write(frame(Frame.headers, END_HEADERS, stream, PUBLISH));
    await connection.write(frame(Frame.data, 0, stream, first));
  }
  // More than an HTTP/2 window holds.
  for (let round = 0; round < 100 && !connection.isClosed; round++) {
    for (let call = 0; call < count; call++)
      await connection.write(frame(Frame.data, 0, 2 * call + 1, chunk));
  }
}
