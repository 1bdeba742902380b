import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect as connectHttp2, constants } from 'node:http2';
import { connect as connectTcp } from 'node:net';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { status } from '@grpc/grpc-js';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { pathOf } from '../../../src/wire/native/service.ts';
import type { Hub, PublishOutcome } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import type { Flood } from '../../support/load/floods.ts';
import { flood, floods, sendPartialMessages } from '../../support/load/floods.ts';
import { BackgroundClients } from '../../support/load/background-clients.ts';
import {
  callHeaders,
  END_HEADERS,
  END_STREAM,
  frame,
  Frame,
  grpcMessage,
  headerBlock,
  PREFACE,
  RawConnection,
  settings,
  uint32,
} from '../../support/network/http2.ts';
import { until } from '../../support/inbox.ts';
import { part } from '../../support/proto.ts';
import { ServeProcess } from '../../support/brokers/serve.ts';

const BUFFER_MIB = 32;
/** How much a broker's memory may grow under attack. Without limits it grows by gigabytes. */
const SPARE_MIB = 256;
const MIB = 2 ** 20;

const [CONNECT, PUBLISH, LIST, GET] = [
  Broker.method.connect,
  Broker.method.publish,
  Broker.method.listTasks,
  Broker.method.getTask,
].map(pathOf) as [string, string, string, string];

const dir = mkdtempSync(join(tmpdir(), 'agenthub-attacks-'));
const SETTINGS = {
  'data-log': 'memory',
  shards: '4',
  'limits-mailboxes': '2000',
  'grpc-max-connections': '200',
  'grpc-max-connection-bytes': '16MiB',
  'grpc-max-buffer-bytes': `${BUFFER_MIB}MiB`,
  'http-max-connections': '50',
};
/** With the default timeouts, the tests of slow clients would take minutes. */
const SHORT_TIMEOUTS = {
  'grpc-handshake-timeout-ms': '300ms',
  'grpc-request-timeout-ms': '1s',
  'grpc-idle-timeout-ms': '1s',
  'grpc-keepalive-ms': '1s',
  'grpc-keepalive-timeout-ms': '500ms',
  'http-request-timeout-ms': '300ms',
};

let broker: ServeProcess;
let port: number;
let background: BackgroundClients;
let before: number;
const raw: RawConnection[] = [];
const sockets: Socket[] = [];

async function serve(settings: Readonly<Record<string, string>>): Promise<void> {
  const flags = Object.entries(settings).flatMap(([name, value]) => [`--${name}`, value]);
  broker = await ServeProcess.start(dir, flags);
  port = Number(broker.grpc.split(':').at(-1));
}

beforeAll(() => serve(SETTINGS));

afterAll(async () => {
  await broker.end('SIGTERM');
  rmSync(dir, { recursive: true, force: true });
});

beforeEach(async () => {
  background = await BackgroundClients.start(broker.grpc);
  await background.progress();
  before = await memoryMiB();
});

/** After every attack: the broker runs, the background clients have lost nothing, and memory is bounded. */
afterEach(async () => {
  await background.progress();
  expect(await background.finish()).toEqual({ published: expect.any(Number), lost: [] });
  expect((await memoryMiB()) - before).toBeLessThan(SPARE_MIB);
  for (const connection of raw.splice(0)) connection.destroy();
  for (const socket of sockets.splice(0)) socket.destroy();
  expect(broker.running).toBe(true);
});

async function attacker(options = {}): Promise<RawConnection> {
  const connection = await RawConnection.open(port, options);
  raw.push(connection);
  return connection;
}

function tcp(to: number): Promise<Socket> {
  const socket = connectTcp({ host: '127.0.0.1', port: to });
  sockets.push(socket);
  socket.on('error', () => {});
  socket.resume();
  return new Promise((resolve) => socket.once('connect', () => resolve(socket)));
}

async function metric(series: string): Promise<number> {
  if (!broker.running) throw new Error(`the broker has ended: ${JSON.stringify(await broker.ended)}`);
  // A broker that is busy for longer than the short HTTP timeout of these tests closes the connection.
  const response = await fetch(`http://${broker.http}/metrics`).catch(() => undefined);
  if (!response?.ok) return metric(series);
  const line = (await response.text()).split('\n').find((each) => each.startsWith(`${series} `));
  return line === undefined ? 0 : Number(line.slice(series.length + 1));
}

const memoryMiB = async (): Promise<number> => (await metric('process_resident_memory_bytes')) / MIB;
const limitHits = (limit: string): Promise<number> => metric(`agenthub_limits_hit_total{limit="${limit}"}`);

/** Runs an attack, and waits until the counter of that limit has risen. */
async function expectLimitHit(limit: string, attack: () => Promise<unknown>): Promise<void> {
  const initial = await limitHits(limit);
  await attack();
  await until(async () => (await limitHits(limit)) > initial);
}

describe('frame floods', () => {
  test.each<[string, Flood]>([
    ['calls that are reset at once (CVE-2023-44487)', floods.resetCalls],
    ['calls that the broker is made to reset (CVE-2025-8671)', floods.provokedResets],
    ['calls that are left open', floods.openCalls],
    ['headers that never end (CVE-2024-27983)', floods.endlessHeaders],
    ['empty DATA frames (CVE-2019-9518)', floods.emptyData],
    ['pings', floods.pings],
    ['SETTINGS frames', floods.settings],
    ['unsolicited ping acknowledgements', floods.strayAnswers],
  ])('a flood of %s ends its connection', async (_, make) => {
    await flood(await attacker(), make);
  });

  test('a flood of WINDOW_UPDATE and PRIORITY frames takes no memory', async () => {
    const connection = await attacker();
    await connection.call(1, CONNECT);
    for (let round = 0; round < 50; round++) {
      const frames = Array.from({ length: 1000 }, (_, index) => [
        frame(Frame.priority, 0, 2 * index + 3, Buffer.alloc(5)),
        frame(Frame.window, 0, 1, uint32(1)),
      ]);
      await connection.write(...frames.flat());
    }
  });
});

describe('oversized input', () => {
  /** Completes the only call of a connection. If the broker had accepted its headers, the call would get a response. */
  async function expectRefusedHeaders(connection: RawConnection): Promise<void> {
    await connection.write(frame(Frame.data, END_STREAM, 1, grpcMessage(Buffer.alloc(0))));
    const { frames, errorCodes } = connection;
    await until(() => connection.isClosed || frames.has(Frame.headers) || errorCodes.length > 0);
    expect({ hasResponse: frames.has(Frame.headers), code: errorCodes[0] }).toEqual({
      hasResponse: false,
      code: constants.NGHTTP2_ENHANCE_YOUR_CALM,
    });
  }

  async function expectTooLarge(message: Buffer, headers = []): Promise<void> {
    const session = connectHttp2(`http://127.0.0.1:${port}`);
    try {
      const call = session.request(Object.fromEntries(callHeaders(PUBLISH, headers)));
      const [response] = await once(call.end(message), 'response');
      expect(response).toMatchObject({
        'grpc-status': String(status.RESOURCE_EXHAUSTED),
        'grpc-message': expect.stringContaining('larger'),
      });
    } finally {
      session.destroy();
    }
  }

  test('oversized headers are refused', async () => {
    for (const fields of [
      ['x-large', 'x-larger'].map((name) => [name, 'y'.repeat(50_000)] as const),
      Array.from({ length: 1000 }, (_, index) => [`x-${index}`, 'y'] as const),
    ]) {
      const connection = await attacker();
      const block = headerBlock(callHeaders(PUBLISH, fields));
      // The maximum frame size.
      const parts = Array.from({ length: Math.ceil(block.length / 16_384) }, (_, index) =>
        block.subarray(index * 16_384, (index + 1) * 16_384),
      );
      for (const [index, each] of parts.entries()) {
        const flags = index === parts.length - 1 ? END_HEADERS : 0;
        await connection.write(frame(index === 0 ? Frame.headers : Frame.continuation, flags, 1, each));
      }
      await expectRefusedHeaders(connection);
    }
  });

  test('a single header above the limit of HPACK ends its connection', async () => {
    const connection = await attacker();
    const block = headerBlock(callHeaders(PUBLISH, [['x-large', 'y'.repeat(100_000)]]));
    await connection.write(frame(Frame.headers, 0, 1, block.subarray(0, 16_384)));
    await until(() => connection.isClosed || connection.errorCodes.length > 0);
    expect(connection.errorCodes[0]).toBe(constants.NGHTTP2_COMPRESSION_ERROR);
  });

  test('an HPACK bomb is refused', async () => {
    const connection = await attacker();
    const large = Buffer.concat([Buffer.of(0x40), headerBlock([['x-large', 'y'.repeat(3000)]]).subarray(1)]);
    // The first entry of the dynamic table has the index 62 (https://www.rfc-editor.org/rfc/rfc7541#section-2.3.3).
    const block = Buffer.concat([headerBlock(callHeaders(PUBLISH)), large, Buffer.alloc(12_000, 0x80 | 62)]);
    await connection.write(frame(Frame.headers, END_HEADERS, 1, block));
    await expectRefusedHeaders(connection);
  });

  test('a message that announces more than the limit is refused with a status', async () => {
    for (const length of [9 * MIB, 0xffffffff])
      await expectTooLarge(grpcMessage(Buffer.alloc(1000), { length }));
  });

  test('compressed messages are not inflated beyond the message limit', async () => {
    const bomb = grpcMessage(gzipSync(Buffer.alloc(15 * MIB)), { compressed: true });
    await expectTooLarge(bomb, [['grpc-encoding', 'gzip']]);
    const connection = await attacker();
    for (let stream = 1; stream < 100; stream += 2) {
      await connection.call(stream, PUBLISH, [['grpc-encoding', 'gzip']]);
      await connection.write(frame(Frame.data, END_STREAM, stream, bomb));
    }
    await until(() => (connection.frames.get(Frame.headers) ?? 0) >= 2);
  });
});

describe('memory exhaustion', () => {
  test('incomplete requests on one connection are refused', async () => {
    await expectLimitHit('grpc.maxConnectionBytes', async () => sendPartialMessages(await attacker(), 40));
  });

  test('incomplete requests on many connections are refused', async () => {
    await expectLimitHit('grpc.maxBufferBytes', async () => {
      const connections = await Promise.all(Array.from({ length: 15 }, () => attacker()));
      for (const connection of connections) await sendPartialMessages(connection, 3);
    });
  });

  test('connections beyond the limit are refused', async () => {
    await expectLimitHit('grpc.maxConnections', async () => {
      await Promise.all(Array.from({ length: 400 }, () => attacker()));
    });
  });
});

describe('arbitrary names', () => {
  let hub: Hub;
  beforeEach(async () => {
    hub = await connect({ address: broker.grpc });
  });
  afterEach(() => hub.close());

  test('mailboxes beyond the limit are refused with the name of the limit', async () => {
    let last: readonly PublishOutcome[] = [];
    // Tasks in flight are not counted yet, so one batch may exceed the limit.
    for (let batch = 0; batch < 20; batch++) {
      const tasks = Array.from({ length: 500 }, (_, index) => ({ to: `nobody-${batch * 500 + index}` }));
      ({ outcomes: last } = await hub.publishBatch(tasks));
    }
    expect(last.map(({ error }) => error?.limit)).toEqual(last.map(() => 'limits.mailboxes'));
    expect(await limitHits('limits.mailboxes')).toBeGreaterThan(5_000);
    expect(await metric('agenthub_mailboxes')).toBeLessThan(5_000);
  });

  test('reusing and guessing task ids does not affect the tasks of other mailboxes', async () => {
    const tasks = Array.from({ length: 500 }, (_, index) => ({ to: `honest-${index % 5}`, id: 'the-same' }));
    const { outcomes } = await hub.publishBatch(tasks);
    expect(outcomes).toHaveLength(500);
    // Ids that others might have.
    const guesses = Array.from({ length: 200 }, (_, index) => hub.cancel({ id: `task-${index}` }));
    expect(new Set(await Promise.all(guesses))).toEqual(new Set(['not_found']));
  });
});

describe('slow clients', () => {
  beforeAll(async () => {
    await broker.end('SIGTERM');
    await serve({ ...SETTINGS, ...SHORT_TIMEOUTS });
  });

  test('connections that never complete the handshake are closed', async () => {
    await expectLimitHit('grpc.handshakeTimeoutMs', async () => {
      const silent = await Promise.all(
        Array.from({ length: 60 }, async (_, index) => {
          const connection = await attacker({ greet: false });
          // Half of them send a part of the preface.
          if (index % 2 === 0) await connection.write(PREFACE.subarray(0, 1 + (index % PREFACE.length)));
          return connection;
        }),
      );
      await Promise.all(silent.map(({ closed }) => closed));
    });
  });

  test('connections whose headers trickle in and never end are closed', async () => {
    const connections = await Promise.all(Array.from({ length: 20 }, () => attacker()));
    const slow = connections.map(async (connection) => {
      const block = headerBlock(callHeaders(PUBLISH));
      await connection.write(frame(Frame.headers, 0, 1, block.subarray(0, 20)));
      for (let at = 20; at < block.length && !connection.isClosed; at++) {
        await new Promise((resolve) => setTimeout(resolve, 20));
        await connection.write(frame(Frame.continuation, 0, 1, block.subarray(at, at + 1)));
      }
      await connection.closed;
    });
    await Promise.all(slow);
  });

  test('requests that are missing or incomplete are reset', async () => {
    await expectLimitHit('grpc.requestTimeoutMs', async () => {
      const connection = await attacker();
      await connection.call(1, PUBLISH);
      await connection.call(3, CONNECT);
      await connection.call(5, PUBLISH);
      await connection.write(frame(Frame.data, 0, 5, grpcMessage(Buffer.alloc(10), { length: 1000 })));
      await connection.call(7, CONNECT, [['grpc-encoding', 'gzip']]);
      await until(() => connection.frames.get(Frame.reset) === 4);
    });
  });

  test('idle connections are closed', async () => {
    const connections = await Promise.all(Array.from({ length: 20 }, () => attacker()));
    await Promise.all(connections.map(({ closed }) => closed));
  });

  test('HTTP requests that never end are closed', async () => {
    const to = Number(broker.http.split(':').at(-1));
    const ended = Array.from({ length: 20 }, async (_, index) => {
      const socket = await tcp(to);
      if (index % 2 === 0) socket.write('GET /healthz HTTP/1.1\r\nHost: ');
      await new Promise((resolve) => socket.once('close', resolve));
    });
    await Promise.all(ended);
  });

  test('responses that are not read are reset', async () => {
    const hub: Hub = await connect({ address: broker.grpc });
    const payload = Buffer.alloc(100_000);
    await Promise.all(
      Array.from({ length: 10 }, (_, index) => hub.publish({ to: 'big', id: `big-${index}`, payload })),
    );
    await hub.close();
    await expectLimitHit('grpc.requestTimeoutMs', async () => {
      const connection = await RawConnection.open(port, { greet: false });
      raw.push(connection);
      // A window of 0 blocks all responses.
      await connection.write(PREFACE, frame(Frame.settings, 0, 0, settings([[4, 0]])));
      for (let call = 0; call < 200; call++) {
        const stream = 2 * call + 1;
        await connection.call(stream, call % 2 === 0 ? LIST : GET);
        const request = call % 2 === 0 ? Buffer.alloc(0) : part(1, 'big-1');
        await connection.write(frame(Frame.data, END_STREAM, stream, grpcMessage(request)));
      }
    });
  });
});
