import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import type { AddressInfo, Server, Socket } from 'node:net';
import { createServer } from 'node:net';
import type { NatsConnection } from 'nats';
import { StoredMsgImpl } from 'nats/lib/jetstream/jsmstream_api.js';
import { connectNats, watchConnection } from '../../../src/nats/connection.ts';
import type { Logger } from '../../../src/std/logger.ts';
import { silent } from '../../../src/std/logger.ts';
import { until } from '../../support/inbox.ts';

const INFO = 'INFO {"version":"2.12.0","proto":1,"headers":true,"max_payload":1048576}\r\n';

test.each([0, 1, 2, 3, 300_000])('a stored message of %i bytes is decoded unchanged', (length) => {
  const bytes = Buffer.from(Uint8Array.from({ length }, (_, index) => 255 - index * 7));
  const message = { subject: 's', seq: 1, time: '', hdrs: '', data: bytes.toString('base64') };
  expect(bytes.equals(new StoredMsgImpl({ type: '', message }).data)).toBe(true);
});

describe('servers that advertise each other', () => {
  const servers: Server[] = [];
  const addresses: string[] = [];
  /** The clients that have connected, by the index of the server. */
  const seen: Socket[][] = [];
  let answer: string;

  beforeEach(async () => {
    for (let index = 0; index < 2; index++) {
      seen[index] = [];
      const server = createServer((socket) => {
        seen[index]!.push(socket);
        socket.on('error', () => {});
        socket.write(INFO.replace('{', `{"connect_urls":${JSON.stringify(addresses)},`));
        socket.on('data', () => socket.write(answer));
      });
      await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
      servers.push(server);
      addresses[index] = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    }
  });

  afterEach(async () => {
    for (const socket of seen.splice(0).flat()) socket.destroy();
    await Promise.all(servers.splice(0).map((server) => new Promise((resolve) => server.close(resolve))));
  });

  const connect = (): Promise<NatsConnection> =>
    connectNats({ servers: [addresses[0]!], prefix: 't', logger: silent }, 'test', 'bus');

  test('a refusal by all servers is reported instead of being retried forever', async () => {
    answer = "-ERR 'Authorization Violation'\r\n";
    await expect(connect()).rejects.toMatchObject({ code: 'unauthenticated' });
  });

  test('a server is left when it is silent, but not while it sends a long message, and is not dialed again', async () => {
    answer = 'PONG\r\n';
    const nats = await connect();
    const socket = seen[0]![0]!.removeAllListeners('data');
    let pings = 0;
    socket.write('MSG s 1 1000\r\n');
    socket.on('data', () => ++pings <= 3 && socket.write('.'));
    await new Promise((resolve) => socket.once('close', resolve));
    expect(pings).toBeGreaterThan(4);
    await until(() => seen[1]!.length > 0);
    expect(seen[0]).toHaveLength(1);
    await nats.close();
  });

  test('an advertised server replaces a configured one that is gone', async () => {
    answer = 'PONG\r\n';
    const nats = await connect();
    servers[0]!.close();
    seen[0]![0]!.destroy();
    await until(() => seen[1]!.length === 1);
    await nats.close();
  });
});

describe('a connection to NATS', () => {
  /** All connections that the server has accepted. */
  const connections: Socket[] = [];
  /** The logged errors. */
  const failures: string[] = [];
  let hangs = false;
  let server: Server;
  let nats: NatsConnection;

  const sendInfo = (socket: Socket): void => {
    socket.write(INFO);
    socket.on('data', (bytes) => {
      for (const _ of bytes.toString('latin1').matchAll(/PING\r\n/g)) socket.write('PONG\r\n');
    });
  };

  beforeEach(async () => {
    server = createServer((socket) => {
      connections.push(socket);
      socket.on('error', () => {});
      if (!hangs) sendInfo(socket);
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    const { port } = server.address() as AddressInfo;
    const logger: Logger = {
      ...silent,
      warn: ({ error }) => void failures.push(String(error)),
      error: ({ error }) => void failures.push((error as Error).message),
    };
    nats = await connectNats({ servers: [`127.0.0.1:${port}`], prefix: 't', logger }, 'test', 'bus');
  });

  afterEach(async () => {
    jest.restoreAllMocks();
    failures.length = 0;
    await nats.close();
    for (const socket of connections.splice(0)) socket.destroy();
    await new Promise((resolve) => server.close(resolve));
  });

  test('the client reconnects after the clock was set back', async () => {
    const now = Date.now;
    jest.spyOn(Date, 'now').mockImplementation(() => now() - 3_600_000);
    connections[0]!.destroy();
    await until(() => connections.length === 2);
  });

  test('the client keeps reading after a subscription callback has thrown', async () => {
    const received: string[] = [];
    nats.subscribe('s', {
      callback: (_, message) => {
        received.push(message.string());
        if (received.length === 1) throw new Error('out of order');
      },
    });
    connections[0]!.write('MSG s 1 1\r\na\r\n');
    await until(() => received.length === 1);
    connections[0]!.write('MSG s 1 1\r\nb\r\n');
    await until(() => received.length === 2);
    expect(failures).toEqual(['out of order']);
    expect(connections).toHaveLength(1);
  });

  test('a protocol error from the server is logged once', async () => {
    const serverError = "-ERR 'maximum subscriptions exceeded'\r\n";
    connections[0]!.write(`${serverError}${serverError}PING\r\n`);
    await until(() => failures.length > 0);
    await nats.flush();
    expect(failures).toEqual(["'maximum subscriptions exceeded'"]);
  });

  test('a late response to an earlier attempt does not end the current connection', async () => {
    const states: string[] = [];
    void watchConnection(nats, {
      lost: () => states.push('lost'),
      restored: () => states.push('back'),
      denied: () => {},
    });
    hangs = true;
    connections[0]!.destroy();
    await until(() => connections.length === 2);
    hangs = false;
    await until(() => states.join() === 'lost,back');
    const late = connections[1]!;
    sendInfo(late);
    late.end();
    await until(() => late.closed);
    await nats.flush();
    expect(states).toEqual(['lost', 'back']);
    expect(connections).toHaveLength(3);
  });
});
