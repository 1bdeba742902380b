import type { sendUnaryData, ServerDuplexStream, ServerUnaryCall } from '@grpc/grpc-js';
import { Server, ServerCredentials } from '@grpc/grpc-js';
import { widenConnections, widenStreams } from '../../../src/transport/grpc/windows.ts';
import { CALL, MOVE, WORKER } from '../bare/method.ts';

/**
 * A bare grpc-js server: forwards each message of a publisher to the worker and acknowledges it, without decoding or
 * storing it.
 */
const ACK = Buffer.alloc(8);
const server = new Server({ 'grpc.max_receive_message_length': -1, 'grpc.enable_channelz': 0 });
let worker: ServerDuplexStream<Buffer, Buffer> | undefined;

server.addService(
  { move: MOVE, call: CALL },
  {
    move(stream: ServerDuplexStream<Buffer, Buffer>) {
      stream.on('data', (frame: Buffer) => {
        if (frame.equals(WORKER)) worker = stream;
        else if (stream !== worker) {
          stream.write(ACK);
          worker?.write(frame);
        }
      });
      stream.on('end', () => stream.end());
      stream.on('error', () => {});
    },
    call(call: ServerUnaryCall<Buffer, Buffer>, done: sendUnaryData<Buffer>) {
      worker?.write(call.request);
      done(null, ACK);
    },
  },
);
widenStreams(server);
server.bindAsync(`127.0.0.1:${process.argv[2]}`, ServerCredentials.createInsecure(), (error) => {
  if (error) throw error;
  widenConnections(server);
});
