import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import type { Client, Metadata } from '@grpc/grpc-js';
import { Broker } from '../wire/gen/agenthub/v1/broker_pb.ts';
import type { ServerFrame } from '../wire/gen/agenthub/v1/session_pb.ts';
import { ClientFrameSchema, ServerFrameSchema } from '../wire/gen/agenthub/v1/session_pb.ts';

const HELLO_AND_GOODBYE = create(ClientFrameSchema, {
  hello: { incarnation: 1, client: 'agenthub-cli' },
  goodbye: true,
});

/**
 * Opens and ends a session, and resolves with the frame that has its welcome. Unlike `DescribeCluster`, that needs no
 * permission. Undefined if the broker is unreachable, or refuses the session.
 */
export function firstFrame(
  client: Client,
  metadata: Metadata,
  deadline: number,
): Promise<ServerFrame | undefined> {
  const call = client.makeBidiStreamRequest(
    `/${Broker.typeName}/${Broker.method.connect.name}`,
    (frame: typeof HELLO_AND_GOODBYE) => Buffer.from(toBinary(ClientFrameSchema, frame)),
    (bytes) => fromBinary(ServerFrameSchema, bytes),
    metadata,
    { deadline },
  );
  call.end(HELLO_AND_GOODBYE);
  return new Promise((resolve) => {
    call.on('data', resolve);
    call.on('error', () => resolve(undefined));
    call.on('end', () => resolve(undefined));
  });
}
