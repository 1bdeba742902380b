import { beforeEach, describe, expect, test } from '@jest/globals';
import { configSchema } from '../../../../src/config/schema.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { silent } from '../../../../src/std/logger.ts';
import type { FromChild, Ready, ToChild } from '../../../../src/server/processes/messages.ts';
import { serializeError } from '../../../../src/server/processes/messages.ts';
import { Supervisor } from '../../../../src/server/processes/supervisor.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { SeededRandom } from '../../../support/random.ts';

/** A scripted child process. */
class FakeProcess {
  readonly pid = 1;
  readonly received: ToChild[] = [];
  killed = false;
  /** Whether it exits as soon as it is killed. */
  exitsWhenKilled = true;
  readonly onMessage: (message: FromChild) => void;
  readonly ended: (how: string) => void;

  constructor(onMessage: (message: FromChild) => void, ended: (how: string) => void) {
    this.onMessage = onMessage;
    this.ended = ended;
  }

  send(message: ToChild): void {
    this.received.push(message);
  }

  kill(): void {
    this.killed = true;
    if (this.exitsWhenKilled) this.ended('was killed by SIGKILL');
  }

  serve(): void {
    const api = { port: made.indexOf(this), secret: '' };
    const ready: Ready = { kind: 'ready', broker: 'b', grpcPort: 1, durability: 'stored', api };
    this.onMessage(ready);
  }

  /** Responds to all pending requests. */
  answer(value: unknown): void {
    for (const message of this.received.splice(0)) {
      if (message.kind === 'ask') this.onMessage({ kind: 'answer', id: message.id, value });
    }
  }

  get last(): ToChild | undefined {
    return this.received.at(-1);
  }
}

let clock: VirtualClock;
let made: FakeProcess[];
let restarts: number;
let supervisor: Supervisor;

beforeEach(() => {
  clock = new VirtualClock();
  made = [];
  restarts = 0;
  supervisor = new Supervisor({
    config: configSchema(2 ** 30).parse({ workers: '2', data: { log: 'jetstream' } }),
    spawn: (onMessage, ended) => {
      const process = new FakeProcess(onMessage, ended);
      made.push(process);
      return process;
    },
    clock,
    random: new SeededRandom(1),
    logger: silent,
    threshold: { level: 'warn' },
    restarted: () => restarts++,
  });
});

async function start(): Promise<void> {
  const started = supervisor.start();
  for (const process of made) process.serve();
  await started;
}

describe('starting', () => {
  test('start resolves when all children are ready, each with its own index', async () => {
    const started = supervisor.start();
    expect(made.map(({ received }) => received[0])).toMatchObject([
      { kind: 'start', index: 1, level: 'warn' },
      { kind: 'start', index: 2, level: 'warn' },
    ]);
    made[0]!.serve();
    expect(supervisor.states).toEqual([
      [1, 'ready'],
      [2, 'starting'],
    ]);
    made[1]!.serve();
    expect(await started).toHaveLength(2);
  });

  test('start fails with the error of the first failing child, and leaves no process', async () => {
    const started = supervisor.start();
    made[0]!.serve();
    const error = new HubError('conflict', 'the port is taken', { field: 'grpc.port' });
    made[1]!.onMessage({ kind: 'failed', error: serializeError(error) });
    made[1]!.ended('exited with code 1');
    await expect(started).rejects.toMatchObject({ code: 'conflict', field: 'grpc.port' });
    expect(made[0]!.killed).toBe(true);
    expect(made).toHaveLength(2);
  });

  test('a failed start rejects only after all children have exited', async () => {
    const started = supervisor.start();
    made[0]!.exitsWhenKilled = false;
    made[1]!.ended('exited with code 1');
    const over = started.catch(() => 'over');
    await Promise.resolve();
    expect(await Promise.race([over, Promise.resolve('not yet')])).toBe('not yet');
    made[0]!.ended('was killed by SIGKILL');
    expect(await over).toBe('over');
    await expect(started).rejects.toMatchObject({
      message: expect.stringContaining('worker 2 exited with code 1 before it was ready'),
    });
  });
});

describe('a child that exits', () => {
  test('an exited child is restarted with exponential back-off', async () => {
    await start();
    const waits: number[] = [];
    for (let time = 1; time <= 4; time++) {
      const before = clock.now();
      made.at(-1)!.ended('exited with code 1');
      while (made.length < 2 + time) clock.advance(1);
      waits.push(clock.now() - before);
      made.at(-1)!.serve();
    }
    expect(restarts).toBe(4);
    expect(waits[3]!).toBeGreaterThan(waits[0]!);
  });

  test('pending requests to an exited child fail as unavailable', async () => {
    await start();
    const pending = supervisor.request(1, 'capacity');
    made[0]!.ended('was killed by SIGKILL');
    await expect(pending).rejects.toMatchObject({ code: 'unavailable' });
    await expect(supervisor.request(1, 'capacity')).rejects.toMatchObject({ code: 'unavailable' });
    expect(supervisor.anyReady()).toBe(2);
  });

  test('requests of the HTTP API go to the ready children in turn', async () => {
    await start();
    const ports = () => [supervisor.nextApi().port, supervisor.nextApi().port];
    expect(ports()).toEqual([0, 1]);
    made[0]!.ended('was killed by SIGKILL');
    expect(ports()).toEqual([1, 1]);
    made[1]!.ended('was killed by SIGKILL');
    expect(ports).toThrow('no worker is ready');
  });

  test('a child that exits during a drain is restarted only when the drain is cancelled', async () => {
    await start();
    const draining = supervisor.drain(true);
    for (const process of made) process.answer({});
    await draining;
    made[0]!.ended('exited with code 1');
    clock.advance(60_000);
    expect(made).toHaveLength(2);
    const back = supervisor.drain(false);
    expect(made).toHaveLength(3);
    made[1]!.answer({});
    await back;
    expect(supervisor.draining).toBe(false);
  });

  test('a child that restarts after a drain began is told to drain', async () => {
    await start();
    made[0]!.ended('exited with code 1');
    while (made.length < 3) clock.advance(1);
    const draining = supervisor.drain(true);
    made[1]!.answer({});
    await draining;
    made[2]!.serve();
    expect(made[2]!.last).toMatchObject({ kind: 'ask', question: 'drain' });
  });
});

test('a request to an unresponsive child times out', async () => {
  await start();
  const pending = supervisor.request(2, 'health');
  clock.advance(5000);
  await expect(pending).rejects.toMatchObject({
    code: 'unavailable',
    message: expect.stringContaining('worker 2'),
  });
});

test('a request to all children can leave out those that do not respond', async () => {
  await start();
  const [all, those] = [supervisor.requestAll('metrics'), supervisor.requestAvailable('metrics')];
  made[0]!.answer('a 1');
  clock.advance(5000);
  await expect(all).rejects.toMatchObject({ code: 'unavailable' });
  expect(await those).toEqual([[1, 'a 1']]);
});

test('the error of a child is passed to the caller', async () => {
  await start();
  const pending = supervisor.request(1, 'place', { version: 1, defaultPool: 'default', rules: [] });
  const request = made[0]!.last as { id: number };
  made[0]!.onMessage({
    kind: 'refusal',
    id: request.id,
    error: serializeError(new HubError('aborted', 'later rules')),
  });
  await expect(pending).rejects.toMatchObject({ code: 'aborted' });
});

test('all children drain when a client drains one of them', async () => {
  await start();
  made[1]!.onMessage({ kind: 'drains', draining: true });
  expect(made.map(({ last }) => last)).toMatchObject([
    { kind: 'ask', question: 'drain' },
    { kind: 'ask', question: 'drain' },
  ]);
});

test('stop waits for all children, and kills those that do not exit', async () => {
  await start();
  let over = false;
  void supervisor.stop();
  // A second call waits just as long.
  const stopping = supervisor.stop().then(() => {
    over = true;
  });
  expect(made.map(({ last }) => last)).toEqual([{ kind: 'stop' }, { kind: 'stop' }]);
  made[0]!.ended('exited with code 0');
  await Promise.resolve();
  expect(over).toBe(false);
  clock.advance(25_000);
  await stopping;
  expect(made.map(({ killed }) => killed)).toEqual([false, true]);
  expect(restarts).toBe(0);
});
