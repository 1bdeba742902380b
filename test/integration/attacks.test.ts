import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect as connectTcp } from 'node:net';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { Broker } from '../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { pathOf } from '../../src/wire/native/service.ts';
import type { Hub, PublishOutcome } from '../../src/client/index.ts';
import { connect } from '../../src/client/index.ts';
import type { Flood } from '../support/floods.ts';
import { flood, floods, hoard } from '../support/floods.ts';
import { HonestClients } from '../support/honest.ts';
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
} from '../support/http2.ts';
import { until } from '../support/inbox.ts';
import { part } from '../support/proto.ts';
import { ServeProcess } from '../support/serve.ts';

const BUFFER_MIB = 32;
/** What a broker that is attacked may take beside what it needs anyway; without limits it takes gigabytes. */
const SPARE_MIB = 256;
const MIB = 2 ** 20;
const PING = frame(Frame.ping, 0, 0, Buffer.alloc(8));

const [CONNECT, PUBLISH, LIST, GET] = [
  Broker.method.connect,
  Broker.method.publish,
  Broker.method.listTasks,
  Broker.method.getTask,
].map(pathOf) as [string, string, string, string];

const TOKEN = 'honest-0123456789abcdef0123456789abcdef';

const dir = mkdtempSync(join(tmpdir(), 'agenthub-attacks-'));
const SETTINGS = {
  'data-log': 'memory',
  shards: '4',
  'limits-mailboxes': '2000',
  'grpc-max-connections': '200',
  'grpc-max-connection-bytes': '16MiB',
  'grpc-max-buffer-bytes': `${BUFFER_MIB}MiB`,
  'grpc-max-resets-per-second': '20',
  'grpc-max-pings-per-second': '100',
  'http-max-connections': '50',
  // Attackers and honest clients have one address here.
  'grpc-penalty-ms': '0',
};
/** With the usual patience it takes minutes until a broker has had enough. */
const IMPATIENT = {
  'grpc-handshake-timeout-ms': '300ms',
  'grpc-request-timeout-ms': '1s',
  'grpc-idle-timeout-ms': '1s',
  'grpc-keepalive-ms': '1s',
  'grpc-keepalive-timeout-ms': '500ms',
  'http-request-timeout-ms': '300ms',
};

let broker: ServeProcess;
let port: number;
let honest: HonestClients;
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
  honest = await HonestClients.start(broker.grpc);
  await honest.progress();
  before = await memoryMiB();
});

/** After every attack: the broker lives, honest clients have lost nothing, and memory is what it may be. */
afterEach(async () => {
  await honest.progress();
  expect(await honest.finish()).toEqual({ published: expect.any(Number), lost: [] });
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
  const scrape = async (): Promise<string> => (await fetch(`http://${broker.http}/metrics`)).text();
  // A broker that is busy for longer than the short HTTP timeout of these tests closes the connection.
  const text = await scrape().catch(scrape);
  const line = text.split('\n').find((each) => each.startsWith(`${series} `));
  return line === undefined ? 0 : Number(line.slice(series.length + 1));
}

const memoryMiB = async (): Promise<number> => (await metric('process_resident_memory_bytes')) / MIB;
const met = (limit: string): Promise<number> => metric(`agenthub_limits_hit_total{limit="${limit}"}`);
const broken = (): Promise<number> => metric('agenthub_connections_broken_total{reason="protocol"}');

/** Does something to the broker that counts as having met that limit. */
async function meets(limit: string, attack: () => Promise<unknown>): Promise<void> {
  const was = await met(limit);
  await attack();
  await until(async () => (await met(limit)) > was);
}

describe('floods of frames', () => {
  test('of calls that are reset at once (CVE-2023-44487)', async () => {
    await meets('grpc.maxResetsPerSecond', async () => flood(await attacker(), floods.resetCalls));
  });

  test('of pings, whose answers are read', async () => {
    await meets('grpc.maxPingsPerSecond', async () => {
      const connection = await attacker();
      for (let sent = 500; !connection.isClosed; sent += 500) {
        await connection.write(...Array.from({ length: 500 }, () => PING));
        await until(() => connection.isClosed || connection.frames.get(Frame.ping)! >= sent);
      }
    });
  });

  test.each<[string, Flood]>([
    ['of pings, faster than can be answered', floods.pings],
    ['of settings', floods.settings],
  ])('%s', async (_, make) => {
    await meets('grpc.maxPingsPerSecond', async () => flood(await attacker(), make));
  });

  test.each<[string, Flood]>([
    ['of calls that the broker is made to reset (CVE-2025-8671)', floods.provokedResets],
    ['of headers that never end (CVE-2024-27983)', floods.endlessHeaders],
    ['of empty data (CVE-2019-9518)', floods.emptyData],
    ['of answers to no question', floods.strayAnswers],
  ])('%s', async (_, make) => {
    const was = await broken();
    await flood(await attacker(), make);
    await until(async () => (await broken()) > was);
  });

  test('of calls that are left open', async () => {
    await meets('grpc.maxResetsPerSecond', async () => flood(await attacker(), floods.openCalls));
  });

  test('of windows and priorities cost a connection no memory', async () => {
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

describe('bombs', () => {
  /** The status that the only call of a connection is answered with; 99: it is reset, or the connection ends. */
  async function answered(connection: RawConnection): Promise<boolean> {
    await until(
      () => connection.isClosed || connection.frames.has(Frame.headers) || connection.frames.has(Frame.reset),
    );
    return connection.frames.has(Frame.headers);
  }

  test('of headers are refused', async () => {
    for (const fields of [
      [['x-large', 'y'.repeat(100_000)] as const],
      Array.from({ length: 1000 }, (_, index) => [`x-${index}`, 'y'] as const),
    ]) {
      const connection = await attacker();
      const block = headerBlock(callHeaders(PUBLISH, fields));
      // As large as frames may be.
      const parts = Array.from({ length: Math.ceil(block.length / 16_384) }, (_, index) =>
        block.subarray(index * 16_384, (index + 1) * 16_384),
      );
      for (const [index, each] of parts.entries()) {
        const flags = index === parts.length - 1 ? END_HEADERS : 0;
        await connection.write(frame(index === 0 ? Frame.headers : Frame.continuation, flags, 1, each));
      }
      await answered(connection);
    }
  });

  test('of headers that are remembered and named again and again are refused', async () => {
    const connection = await attacker();
    const large = Buffer.concat([Buffer.of(0x40), headerBlock([['x-large', 'y'.repeat(3000)]]).subarray(1)]);
    // The first entry of the table that grows has the index 62 (https://www.rfc-editor.org/rfc/rfc7541#section-2.3.3).
    const block = Buffer.concat([headerBlock(callHeaders(PUBLISH)), large, Buffer.alloc(12_000, 0x80 | 62)]);
    await connection.write(frame(Frame.headers, END_HEADERS, 1, block));
    await answered(connection);
  });

  test('that announce more than may come are answered', async () => {
    for (const length of [9 * MIB, 0xffffffff]) {
      const connection = await attacker();
      await connection.call(1, PUBLISH);
      await connection.write(frame(Frame.data, 0, 1, grpcMessage(Buffer.alloc(1000), { length })));
      expect(await answered(connection)).toBe(true);
    }
  });

  test('that would inflate are refused before they do', async () => {
    const bomb = grpcMessage(gzipSync(Buffer.alloc(64 * MIB)), { compressed: true });
    for (const path of [PUBLISH, CONNECT]) {
      const connection = await attacker();
      await meets('grpc-encoding', () => connection.call(1, path, [['grpc-encoding', 'gzip']]));
      for (let at = 0; at < bomb.length; at += 16_384)
        await connection.write(frame(Frame.data, 0, 1, bomb.subarray(at, at + 16_384)));
      expect(await answered(connection)).toBe(true);
    }
  });
});

describe('who takes memory', () => {
  test('with one connection loses it', async () => {
    await meets('grpc.maxConnectionBytes', async () => {
      const connection = await attacker();
      void hoard(connection, 40);
      await connection.closed;
    });
  });

  test('with many connections loses the largest of them', async () => {
    await meets('grpc.maxBufferBytes', async () => {
      const connections = await Promise.all(Array.from({ length: 60 }, () => attacker()));
      // In turn, so that the memory does not depend on how much is on its way when it is measured.
      for (const connection of connections) await hoard(connection, 3);
      await Promise.race(connections.map(({ closed }) => closed));
    });
  });

  test('by opening connections finds the door shut, and leaves room for others', async () => {
    await meets('grpc.maxConnections', async () => {
      await Promise.all(Array.from({ length: 400 }, () => attacker()));
    });
  });
});

describe('names that are made up', () => {
  let hub: Hub;
  beforeEach(async () => {
    hub = await connect({ address: broker.grpc });
  });
  afterEach(() => hub.close());

  test('millions of mailboxes are refused above the limit, by name', async () => {
    let last: readonly PublishOutcome[] = [];
    // What is on its way is not counted yet, so a batch may pass the limit.
    for (let batch = 0; batch < 20; batch++) {
      const tasks = Array.from({ length: 500 }, (_, index) => ({ to: `nobody-${batch * 500 + index}` }));
      ({ outcomes: last } = await hub.publishBatch(tasks));
    }
    expect(last.map(({ error }) => error?.limit)).toEqual(last.map(() => 'limits.mailboxes'));
    expect(await met('limits.mailboxes')).toBeGreaterThan(5_000);
    expect(await metric('agenthub_mailboxes')).toBeLessThan(5_000);
  });

  test('one id for many tasks is one task in each mailbox, and nobody else is in it', async () => {
    const tasks = Array.from({ length: 500 }, (_, index) => ({ to: `honest-${index % 5}`, id: 'the-same' }));
    const { outcomes } = await hub.publishBatch(tasks);
    expect(outcomes).toHaveLength(500);
    // Ids that others might have.
    const guesses = Array.from({ length: 200 }, (_, index) =>
      hub.cancel({ id: `task-${index}` }).catch(() => {}),
    );
    await Promise.all(guesses);
  });
});

describe('who says nothing, or says it slowly,', () => {
  beforeAll(async () => {
    await broker.end('SIGTERM');
    await serve({ ...SETTINGS, ...IMPATIENT });
  });

  test('is not waited for: connections that never begin', async () => {
    await meets('grpc.handshakeTimeoutMs', async () => {
      const silent = await Promise.all(
        Array.from({ length: 60 }, async (_, index) => {
          const connection = await attacker({ greet: false });
          // Some begin, and go on with a byte now and then.
          if (index % 2 === 0) await connection.write(PREFACE.subarray(0, 1 + (index % PREFACE.length)));
          return connection;
        }),
      );
      await Promise.all(silent.map(({ closed }) => closed));
    });
  });

  test('headers that come by and by, and never end', async () => {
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

  test('requests that never come, or never completely', async () => {
    await meets('grpc.requestTimeoutMs', async () => {
      const connection = await attacker();
      await connection.call(1, PUBLISH);
      await connection.call(3, CONNECT);
      await connection.call(5, PUBLISH);
      await connection.write(frame(Frame.data, 0, 5, grpcMessage(Buffer.alloc(10), { length: 1000 })));
      // Refused at once, and left open.
      await connection.call(7, CONNECT, [['grpc-encoding', 'gzip']]);
      await until(() => connection.frames.get(Frame.reset) === 4);
    });
  });

  test('connections without calls', async () => {
    const connections = await Promise.all(Array.from({ length: 20 }, () => attacker()));
    await Promise.all(connections.map(({ closed }) => closed));
  });

  test('HTTP requests that never end', async () => {
    const to = Number(broker.http.split(':').at(-1));
    const ended = Array.from({ length: 20 }, async (_, index) => {
      const socket = await tcp(to);
      if (index % 2 === 0) socket.write('GET /healthz HTTP/1.1\r\nHost: ');
      await new Promise((resolve) => socket.once('close', resolve));
    });
    await Promise.all(ended);
  });

  test('answers that are asked for, and not read', async () => {
    const hub: Hub = await connect({ address: broker.grpc });
    const payload = Buffer.alloc(100_000);
    await Promise.all(
      Array.from({ length: 10 }, (_, index) => hub.publish({ to: 'big', id: `big-${index}`, payload })),
    );
    await hub.close();
    await meets('grpc.requestTimeoutMs', async () => {
      const connection = await RawConnection.open(port, { greet: false });
      raw.push(connection);
      // No window: nothing of an answer may be sent.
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

describe('who comes back after a flood', () => {
  beforeAll(async () => {
    await broker.end('SIGTERM');
    await serve({ ...SETTINGS, 'grpc-penalty-ms': '100ms', 'grpc-handshake-timeout-ms': '1s' });
  });

  test('is not who ended a connection as clients in Go do, with a frame that names a call', async () => {
    const was = [await broken(), await met('grpc.penaltyMs')];
    const connection = await attacker();
    await connection.write(frame(Frame.goaway, 0, 0, Buffer.concat([uint32(1), uint32(0)])));
    await connection.closed;
    const next = await Promise.all(Array.from({ length: 30 }, () => attacker()));
    await until(() => next.every(({ frames }) => frames.has(Frame.settings)));
    expect([await broken(), await met('grpc.penaltyMs')]).toEqual(was);
  });

  test('waits for his turn, however much he says meanwhile, or is refused', async () => {
    await meets('grpc.penaltyMs', async () => {
      await flood(await attacker(), floods.emptyData);
      const connections = await Promise.all(Array.from({ length: 30 }, () => attacker()));
      await Promise.all(connections.map((connection) => flood(connection, floods.emptyData)));
    });
    // The next one comes in as soon as there is a place.
    await (await connect({ address: broker.grpc })).close();
  });
});

describe('calls in vain', () => {
  const calls = async (path: string): Promise<void> => {
    const connection = await attacker();
    for (let call = 0; !connection.isClosed; call++) {
      await connection.call(2 * call + 1, path, [], END_HEADERS | END_STREAM);
    }
  };

  test('of what does not exist', () => meets('grpc.maxResetsPerSecond', () => calls('/agenthub/Nothing')));

  test('of strangers', async () => {
    await honest.finish();
    await broker.end('SIGTERM');
    const tokens = join(dir, 'tokens');
    writeFileSync(tokens, `sha256:${createHash('sha256').update(TOKEN).digest('hex')} honest\n`, {
      mode: 0o600,
    });
    await serve({ ...SETTINGS, 'auth-tokens-file': tokens });
    honest = await HonestClients.start(broker.grpc, TOKEN);
    await meets('grpc.maxResetsPerSecond', () => calls(LIST));
  });
});
