import type { DescMessage, DescMethodClientStreaming, MessageInitShape } from '@bufbuild/protobuf';
import { create, toBinary } from '@bufbuild/protobuf';
import type { Client, Metadata } from '@grpc/grpc-js';
import type { Clock } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import { errorOf } from '../../wire/native/status.ts';

/** How long the broker may take to read a message, or to respond after the last one, in milliseconds. */
const STALL_MS = 30_000;

/**
 * Makes a call with a streaming request, one message at a time. The broker may respond early. Resolves with the error
 * of the call, if there is one, and rejects with that of `requests`.
 */
export async function sendStream<I extends DescMessage>(
  client: Client,
  { parent, name, input }: DescMethodClientStreaming<I>,
  requests: AsyncIterable<MessageInitShape<I>>,
  metadata: Metadata,
  clock: Clock,
): Promise<HubError | undefined> {
  const ended = Promise.withResolvers<{ readonly error: HubError | undefined }>();
  const call = client.makeClientStreamRequest(
    `/${parent.typeName}/${name}`,
    (request: MessageInitShape<I>) => Buffer.from(toBinary(input, create(input, request))),
    (response) => response,
    metadata,
    (error) => ended.resolve({ error: error ? errorOf(error) : undefined }),
  );
  const stalled = (): void =>
    ended.resolve({ error: new HubError('unavailable', 'the broker does not respond') });
  let timer = clock.after(STALL_MS, stalled);
  try {
    for await (const request of requests) {
      const written = new Promise<undefined>((resolve) => call.write(request, () => resolve(undefined)));
      if (await Promise.race([ended.promise, written])) break;
      timer.cancel();
      timer = clock.after(STALL_MS, stalled);
    }
    call.end();
    return (await ended.promise).error;
  } finally {
    timer.cancel();
    call.cancel();
  }
}
