import { afterEach, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import type { Settings } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';

const hubs: Hub[] = [];

afterEach(async () => {
  await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
});

const { start } = brokers();

/** Connects to a new broker, and publishes a task that emits `a` and then waits until the test calls `finish`. */
async function streaming(settings: Settings) {
  const { embedded } = await start(settings);
  const hub = await connect({ address: `127.0.0.1:${embedded.grpcPort}`, logger: false });
  hubs.push(hub);
  const gate = Promise.withResolvers<void>();
  await hub.work('w', async function* () {
    yield 'a';
    await gate.promise;
  });
  const task = await hub.publish({ to: 'w' });
  /** Resolves with a loop that has read the first event. */
  const join = async () => {
    const loop = hub.events(task)[Symbol.asyncIterator]();
    await loop.next();
    return loop;
  };
  return { hub, task, join, finish: gate.resolve };
}

test('more readers than one connection allows all get their events, and leave room for unary calls', async () => {
  const { hub, task, join, finish } = await streaming({ grpc: { maxConcurrentStreams: 100 } });
  const loops = await Promise.all(Array.from({ length: 250 }, join));
  expect(await hub.getTask(task)).toMatchObject({ state: 'running' });
  finish();
  const kinds = await Promise.all(loops.map((loop) => Array.fromAsync(loop, ({ kind }) => kind)));
  expect(kinds).toEqual(loops.map(() => ['output', 'end']));
});

test('a reader beyond limits.readers is refused, and leaving a loop makes room', async () => {
  const { join } = await streaming({ limits: { readers: 1 } });
  const first = await join();
  await expect(join()).rejects.toMatchObject({ code: 'exhausted', limit: 'limits.readers' });
  await first.return(undefined);
  await until(() => join().then(Boolean, () => false));
});

test('closing the connection ends the loops of its readers', async () => {
  const { hub, join } = await streaming({});
  const rest = Array.fromAsync(await join()).catch((error: unknown) => error);
  await hub.close({ graceMs: 0 });
  expect(await rest).toMatchObject({ code: 'cancelled' });
});
