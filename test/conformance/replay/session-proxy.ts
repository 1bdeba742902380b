import { once } from 'node:events';
import type { Http2Stream } from 'node:http2';
import { connect, constants, createServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import type { DescMessage, MessageInitShape, MessageShape } from '@bufbuild/protobuf';
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import type { ClientFrame, ServerFrame } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { ClientFrameSchema, ServerFrameSchema } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';

const PREFIX_BYTES = 5;

/** Both ends of a session. */
export interface Link {
  toBroker(frame: MessageInitShape<typeof ClientFrameSchema>): void;
  toWorker(frame: MessageInitShape<typeof ServerFrameSchema>): void;
}

/** Decides what becomes of each frame. */
export interface Interceptor {
  fromWorker(frame: ClientFrame, link: Link): void;
  fromBroker(frame: ServerFrame, link: Link): void;
}

/** Starts a gRPC proxy for the broker at `127.0.0.1:port`. Calls other than sessions pass unchanged. */
export async function startSessionProxy(port: number, interceptor: Interceptor) {
  const broker = connect(`http://127.0.0.1:${port}`);
  const server = createServer().on('stream', (near, headers) => {
    const far = broker.request(headers);
    let trailers = {};
    far.on('response', (response) => {
      const endStream = 'grpc-status' in response;
      if (!near.closed) near.respond(response, { endStream, waitForTrailers: !endStream });
    });
    far.on('trailers', (received) => (trailers = received)).on('error', () => near.destroy());
    near.on('wantTrailers', () => near.sendTrailers(trailers)).on('error', () => {});
    near.on('close', () => far.close(constants.NGHTTP2_CANCEL));
    if (!headers[':path']!.endsWith('/Connect')) return void near.pipe(far).pipe(near);
    const link: Link = {
      toBroker: (frame) => send(far, ClientFrameSchema, frame),
      toWorker: (frame) => send(near, ServerFrameSchema, frame),
    };
    receive(near, ClientFrameSchema, (frame) => interceptor.fromWorker(frame, link));
    receive(far, ServerFrameSchema, (frame) => interceptor.fromBroker(frame, link));
    far.on('end', () => near.end());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    close(): void {
      server.close();
      broker.destroy();
    },
  };
}

function send<T extends DescMessage>(stream: Http2Stream, schema: T, frame: MessageInitShape<T>): void {
  const bytes = Buffer.concat([Buffer.alloc(PREFIX_BYTES), toBinary(schema, create(schema, frame))]);
  bytes.writeUInt32BE(bytes.length - PREFIX_BYTES, 1);
  if (stream.writable) stream.write(bytes);
}

function receive<T extends DescMessage>(
  stream: Http2Stream,
  schema: T,
  use: (frame: MessageShape<T>) => void,
): void {
  let rest = Buffer.alloc(0);
  stream.on('data', (data: Buffer) => {
    rest = Buffer.concat([rest, data]);
    while (rest.length >= PREFIX_BYTES && rest.length >= PREFIX_BYTES + rest.readUInt32BE(1)) {
      const end = PREFIX_BYTES + rest.readUInt32BE(1);
      use(fromBinary(schema, rest.subarray(PREFIX_BYTES, end)));
      rest = rest.subarray(end);
    }
  });
}
