/**
 * A grpc-js server that forwards each frame to the agent that the frame names, and checks and stores nothing. Its argument
 * is the port. ../go/bare.go describes the frames.
 */
import type { ServerDuplexStream } from '@grpc/grpc-js';
import { Server, ServerCredentials } from '@grpc/grpc-js';

type Stream = ServerDuplexStream<Buffer, Buffer>;

const HEARTBEAT = 0;
const RECEIVER_AT = 1;

const streams = new Map<number, Stream>();
const unchanged = (bytes: Buffer): Buffer => bytes;

function relay(stream: Stream): void {
  stream.on('data', (frame: Buffer) => {
    const receiver = frame.readUInt32BE(RECEIVER_AT);
    // An agent sends its heartbeats to itself.
    if (frame[0] === HEARTBEAT) streams.set(receiver, stream);
    streams.get(receiver)!.write(frame);
  });
}

const server = new Server({ 'grpc.enable_channelz': 0 });
server.register('/bare.Relay/Open', relay, unchanged, unchanged, 'bidi');
server.bindAsync(`127.0.0.1:${process.argv[2]}`, ServerCredentials.createInsecure(), (error) => {
  if (error) throw error;
});
