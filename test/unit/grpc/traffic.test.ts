import { once } from 'node:events';
import type { ClientHttp2Session } from 'node:http2';
import { connect } from 'node:http2';
import { setImmediate as turn } from 'node:timers/promises';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { Client, credentials, status } from '@grpc/grpc-js';
import fc from 'fast-check';
import { MessageReader } from '../../../src/grpc/message-reader.ts';
import { CERTIFICATE } from '../../support/certificate.ts';
import { ECHO, EchoPort } from '../../support/echo-port.ts';
import { grpcMessage } from '../../support/http2.ts';

const MOST = 2 ** 24;

let port: EchoPort;
beforeEach(async () => {
  port = await EchoPort.open();
});
afterEach(() => port[Symbol.asyncDispose]());

/** A call, and how its client behaves. */
interface Plan {
  readonly method: keyof typeof ECHO;
  /** The sizes of the messages. */
  readonly sizes: readonly number[];
  /** The sizes of the parts in which they are sent. */
  readonly cuts: readonly number[];
  /** After how many parts of the response the client does not read for a moment. */
  readonly rest: number;
  /** After how many parts, of the request or the response, it gives up. */
  readonly patience: number;
  readonly headers: Readonly<Record<string, string>>;
}

const plan: fc.Arbitrary<Plan> = fc.record({
  method: fc.constantFrom(...(Object.keys(ECHO) as (keyof typeof ECHO)[])),
  sizes: fc.array(fc.oneof(fc.nat(100), fc.nat(3000), fc.nat(300_000)), { minLength: 1, maxLength: 5 }),
  cuts: fc.array(fc.oneof(fc.integer({ min: 1, max: 50 }), fc.integer({ min: 1, max: 70_000 })), {
    maxLength: 20,
  }),
  rest: fc.integer({ min: 1, max: 20 }),
  patience: fc.oneof({ weight: 4, arbitrary: fc.constant(Infinity) }, fc.integer({ min: 1, max: 10 })),
  headers: fc.dictionary(fc.stringMatching(/^x-[a-z]{1,8}$/), fc.stringMatching(/^[!-~]{0,300}$/), {
    maxKeys: 5,
  }),
});

function messagesOf({ method, sizes }: Plan): readonly Buffer[] {
  const messages = sizes.map((size, index) => Buffer.alloc(size, `${index}${method}`));
  if (method === 'bytes') return [messages[0]!.subarray(0, 500)];
  return method === 'one' ? messages.slice(0, 1) : messages;
}

function answersTo(method: keyof typeof ECHO, messages: readonly Buffer[]): readonly Buffer[] {
  if (method === 'bytes') return [...messages[0]!].map((byte) => Buffer.of(byte));
  if (method === 'first') return messages.slice(0, 1);
  return method === 'joined' ? [Buffer.concat(messages)] : messages;
}

/** Makes the call. Returns whether all came back that should, or undefined if the client gave up. */
async function succeeds(session: ClientHttp2Session, one: Plan): Promise<boolean | undefined> {
  const { method, cuts, rest, patience, headers } = one;
  const messages = messagesOf(one);
  const stream = session.request({
    ...headers,
    ':method': 'POST',
    ':path': ECHO[method].path,
    'content-type': 'application/grpc',
  });
  let parts = 0;
  const passed = (): void => {
    if (++parts === patience) stream.close(8);
  };
  const reader = new MessageReader(MOST);
  const read: Buffer[] = [];
  let code: unknown;
  stream.on('error', () => {});
  stream.on('trailers', (trailers) => (code = trailers['grpc-status']));
  stream.on('data', (chunk: Buffer) => {
    for (let at = 0; at < chunk.length;) {
      at = reader.next(chunk, at, chunk.length);
      const message = reader.take();
      if (message) read.push(message);
    }
    passed();
    if (parts % rest !== 0) return;
    stream.pause();
    setImmediate(() => stream.resume());
  });
  const closed = once(stream, 'close');
  const body = Buffer.concat(messages.map((each) => grpcMessage(each)));
  let at = 0;
  for (const cut of [...cuts, body.length]) {
    if (at >= body.length || !stream.writable) break;
    stream.write(body.subarray(at, (at += cut)));
    passed();
    await turn();
  }
  stream.end();
  await closed;
  if (parts >= patience) return undefined;
  return code === '0' && Buffer.concat(read).equals(Buffer.concat(answersTo(method, messages)));
}

test.each([false, true])('all comes back as it was sent, and nothing stays held (TLS: %s)', async (tls) => {
  await using served = await EchoPort.open({}, {}, tls);
  const address = `${tls ? 'https' : 'http'}://${served.address}`;
  await fc.assert(
    fc.asyncProperty(
      fc.record({
        initialWindowSize: fc.oneof(
          fc.integer({ min: 1000, max: 10_000 }),
          fc.integer({ min: 10_000, max: 1_000_000 }),
        ),
        maxFrameSize: fc.integer({ min: 16_384, max: 2 ** 24 - 1 }),
        headerTableSize: fc.nat(10_000),
      }),
      fc.array(plan, { minLength: 1, maxLength: 20 }),
      // After how many turns the server wants to end the connection.
      fc.nat(200),
      async (settings, plans, turns) => {
        const session = connect(address, { settings, ca: CERTIFICATE });
        const calls = Promise.all(plans.map((each) => succeeds(session, each)));
        for (let passed = 0; passed < turns; passed++) await turn();
        for (const connection of served.connections) connection.close();
        const outcomes = await calls;
        session.close();
        await served.empty();
        expect(outcomes).not.toContain(false);
        expect(served.held).toBe(0);
      },
    ),
    { numRuns: 50 },
  );
});

/** What a caller may do, and how its call may end then. */
const ENDS = { waits: ['OK'], hurries: ['OK', 'DEADLINE_EXCEEDED'], cancels: ['CANCELLED'] } as const;

test('clients of grpc-js get what they sent, or the status for what they did', async () => {
  const unlimited = { 'grpc.max_receive_message_length': -1 };
  const client = new Client(port.address, credentials.createInsecure(), unlimited);
  const { path, requestSerialize: same } = ECHO.one;
  const end = (size: number, caller: keyof typeof ENDS): Promise<string | undefined> =>
    new Promise((resolve) => {
      const message = Buffer.alloc(size, 'a');
      const options = caller === 'hurries' ? { deadline: Date.now() + 1 } : {};
      const call = client.makeUnaryRequest(path, same, same, message, options, (error, answer) =>
        resolve(error ? status[error.code] : answer?.equals(message) ? 'OK' : 'wrong'),
      );
      if (caller === 'cancels') call.cancel();
    });
  const caller = fc.constantFrom('waits', 'waits', 'waits', 'hurries', 'cancels');
  await fc.assert(
    fc.asyncProperty(
      fc.array(fc.tuple(fc.oneof(fc.nat(1000), fc.nat(5_000_000)), caller), { maxLength: 20 }),
      async (calls) => {
        const ends = await Promise.all(calls.map((call) => end(...call)));
        for (const [index, [, does]] of calls.entries()) expect(ENDS[does]).toContain(ends[index]);
      },
    ),
    { numRuns: 20 },
  );
  client.close();
  await port.empty();
  expect(port.held).toBe(0);
});
