import { once } from 'node:events';
import { PassThrough } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { setImmediate as streamEvents } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { HandshakeQueue } from '../../../../src/transport/grpc/handshake-queue.ts';
import { VirtualClock } from '../../../support/clock.ts';

/** A queue whose only deferred call ends an iteration of the event loop. Connections are numbered as they arrive. */
class Loop {
  readonly clock = new VirtualClock();
  readonly sockets: PassThrough[] = [];
  readonly started: number[] = [];
  progress = 0;
  private readonly queue = new HandshakeQueue(this.clock, () => this.progress++);

  /** Runs an iteration for each character. The iteration of a `c` accepts a connection. */
  run(iterations: string): this {
    for (const iteration of iterations) {
      if (iteration === 'c') {
        const socket = new PassThrough().pause();
        const number = this.sockets.push(socket) - 1;
        this.queue.add(socket, () => this.started.push(number));
      }
      this.clock.tick();
    }
    return this;
  }
}

test.each([
  ['a single connection starts at once', 'c', [0]],
  ['connections with an iteration between them start at once', 'c.c.c', [0, 1, 2]],
  ['accepting comes before handshakes', 'cccc', [0]],
  ['an iteration starts one handshake, for the newest connection', 'cccc..', [0, 3, 2]],
  ['a new connection overtakes those that wait', 'cccc.c...', [0, 3, 4, 2, 1]],
  [
    'every eighth iteration starts the oldest handshake while connections keep arriving',
    'c'.repeat(17),
    [0, 1, 2],
  ],
  ['a connection after a burst starts at once', 'ccc..c', [0, 2, 1, 3]],
])('%s', (_, iterations, expected) => {
  expect(new Loop().run(iterations).started).toEqual(expected);
});

test('each connection of a burst starts once, and the queue then rests', () => {
  const loop = new Loop().run('c'.repeat(100));
  loop.clock.run();
  expect(loop.started.toSorted((a, b) => a - b)).toEqual([...loop.sockets.keys()]);
  expect(loop.clock.pending).toBe(0);
});

test('each iteration that accepts a connection or starts a handshake reports progress', () => {
  const loop = new Loop();
  expect(Array.from('ccc....', (iteration) => loop.run(iteration).progress)).toEqual([1, 2, 3, 4, 5, 5, 5]);
});

test.each<[string, (socket: PassThrough) => void]>([
  ['ends', (socket) => socket.end()],
  ['ends after its greeting', (socket) => socket.end('hello')],
  ['breaks', (socket) => socket.destroy()],
])('a connection that %s while it waits gets no handshake, and takes no turn', async (_, leave) => {
  const loop = new Loop().run('cccc');
  const leaving = loop.sockets.slice(2);
  for (const socket of leaving) leave(socket);
  await Promise.all(leaving.map((socket) => once(socket, 'close')));
  expect(loop.run('.').started).toEqual([0, 1]);
  expect(loop.clock.pending).toBe(0);
});

test.each([
  ['nothing', 0],
  ['a greeting', 3],
  ['more than the queue reads', 1000],
])('the handshake gets all data in order if the client has sent %s', async (_, count) => {
  const loop = new Loop().run('cc');
  const socket = loop.sockets[1]!;
  const chunks = Array.from({ length: count }, (_chunk, index) => Buffer.alloc(1024, index));
  for (const chunk of chunks) socket.write(chunk);
  await streamEvents();
  expect(loop.run('.').started).toEqual([0, 1]);
  socket.end('later');
  expect((await buffer(socket)).equals(Buffer.concat([...chunks, Buffer.from('later')]))).toBe(true);
});

test('a waiting connection is read only up to its high-water mark', async () => {
  const socket = new Loop().run('cc').sockets[1]!;
  const chunk = Buffer.alloc(socket.readableHighWaterMark);
  for (let count = 0; count < 10; count++) socket.write(chunk);
  await streamEvents();
  expect(socket.readableLength + socket.writableLength).toBeGreaterThanOrEqual(8 * chunk.length);
});
