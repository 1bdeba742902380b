import type { ServerDuplexStream } from '@grpc/grpc-js';
import { Server, ServerCredentials } from '@grpc/grpc-js';
import { widenConnections, widenStreams } from '../../../src/transport/grpc/windows.ts';
import { serveCalls } from '../child.ts';
import { UsageProbe } from '../usage.ts';
import { CALL, MOVE, WORKER } from './method.ts';

/** A bare grpc-js server: receives and sends as many bytes as the broker would, and decodes none of them. */
const probe = new UsageProbe();
const server = new Server({ 'grpc.max_receive_message_length': -1, 'grpc.enable_channelz': 0 });

/** The frames with which the server replies. */
export interface BareReplies {
  readonly delivery: Uint8Array;
  readonly ack: Uint8Array;
}

const calls = {
  /**
   * The stream that opens with {@link WORKER} is the worker's; all others are publishers'. Every frame of a publisher
   * is answered with an ack, and a delivery frame goes to the worker. Every frame of the worker is answered with an
   * ack.
   */
  start({ delivery, ack }: BareReplies): Promise<number> {
    let worker: ServerDuplexStream<Buffer, Buffer> | undefined;
    const deliveryFrame = Buffer.from(delivery);
    const ackFrame = Buffer.from(ack);
    server.addService(
      { move: MOVE, call: CALL },
      {
        move(stream: ServerDuplexStream<Buffer, Buffer>) {
          stream.on('data', (frame: Buffer) => {
            if (frame.equals(WORKER)) {
              worker = stream;
              return;
            }
            stream.write(ackFrame);
            if (stream !== worker) worker?.write(deliveryFrame);
          });
          stream.on('end', () => stream.end());
          stream.on('error', () => {});
        },
        call: (_call: unknown, done: (error: null, reply: Buffer) => void) => done(null, ackFrame),
      },
    );
    widenStreams(server);
    return new Promise((resolve, reject) => {
      server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, port) => {
        if (error) reject(error);
        else {
          widenConnections(server);
          resolve(port);
        }
      });
    });
  },
  usage: (options: { readonly collect: boolean }) => probe.read(options),
};

/** The functions that this process offers. */
export type BareCalls = typeof calls;

serveCalls(calls, () => server.forceShutdown());
