import { beforeEach, describe, expect, test } from '@jest/globals';
import { configSchema } from '../../../../src/config/schema.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { silent } from '../../../../src/std/logger.ts';
import type { FromWorker, Ready, ToWorker } from '../../../../src/server/processes/messages.ts';
import { faultOf } from '../../../../src/server/processes/messages.ts';
import { Supervisor } from '../../../../src/server/processes/supervisor.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { SeededRandom } from '../../../support/random.ts';

/** A process that does what the test has it do. */
class FakeProcess {
  readonly pid = 1;
  readonly told: ToWorker[] = [];
  killed = false;
  /** Whether it ends as soon as it is killed. */
  mortal = true;
  readonly said: (message: FromWorker) => void;
  readonly ended: (how: string) => void;

  constructor(said: (message: FromWorker) => void, ended: (how: string) => void) {
    this.said = said;
    this.ended = ended;
  }

  send(message: ToWorker): void {
    this.told.push(message);
  }

  kill(): void {
    this.killed = true;
    if (this.mortal) this.ended('was ended by SIGKILL');
  }

  serve(): void {
    const ready: Ready = { kind: 'ready', broker: 'b', grpcPort: 1, durability: 'stored' };
    this.said(ready);
  }

  /** Answers everything that it was asked and has not answered. */
  answer(value: unknown): void {
    for (const message of this.told.splice(0)) {
      if (message.kind === 'ask') this.said({ kind: 'answer', id: message.id, value });
    }
  }

  get last(): ToWorker | undefined {
    return this.told.at(-1);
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
    spawn: (said, ended) => {
      const process = new FakeProcess(said, ended);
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

describe('the start', () => {
  test('is over when all serve; each knows which it is', async () => {
    const started = supervisor.start();
    expect(made.map(({ told }) => told[0])).toMatchObject([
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

  test('fails with what the first says that can not, and nobody is left', async () => {
    const started = supervisor.start();
    made[0]!.serve();
    const error = new HubError('conflict', 'the port is taken', { field: 'grpc.port' });
    made[1]!.said({ kind: 'failed', error: faultOf(error) });
    made[1]!.ended('ended with code 1');
    await expect(started).rejects.toMatchObject({ code: 'conflict', field: 'grpc.port' });
    expect(made[0]!.killed).toBe(true);
    expect(made).toHaveLength(2);
  });

  test('that fails is over when nobody is left', async () => {
    const started = supervisor.start();
    made[0]!.mortal = false;
    made[1]!.ended('ended with code 1');
    const over = started.catch(() => 'over');
    await Promise.resolve();
    expect(await Promise.race([over, Promise.resolve('not yet')])).toBe('not yet');
    made[0]!.ended('was ended by SIGKILL');
    expect(await over).toBe('over');
    await expect(started).rejects.toMatchObject({
      message: expect.stringContaining('worker 2 ended with code 1 before it served'),
    });
  });
});

describe('a worker that ends', () => {
  test('is started again, later each time', async () => {
    await start();
    const waits: number[] = [];
    for (let time = 1; time <= 4; time++) {
      const before = clock.now();
      made.at(-1)!.ended('ended with code 1');
      while (made.length < 2 + time) clock.advance(1);
      waits.push(clock.now() - before);
      made.at(-1)!.serve();
    }
    expect(restarts).toBe(4);
    expect(waits[3]!).toBeGreaterThan(waits[0]!);
  });

  test('has its questions answered with `unavailable`', async () => {
    await start();
    const asked = supervisor.ask(1, 'capacity');
    made[0]!.ended('was ended by SIGKILL');
    await expect(asked).rejects.toMatchObject({ code: 'unavailable' });
    await expect(supervisor.ask(1, 'capacity')).rejects.toMatchObject({ code: 'unavailable' });
    expect(supervisor.any()).toBe(2);
  });

  test('stays away while they drain, and comes back when that is taken back', async () => {
    await start();
    const draining = supervisor.drain(true);
    for (const process of made) process.answer({});
    await draining;
    made[0]!.ended('ended with code 1');
    clock.advance(60_000);
    expect(made).toHaveLength(2);
    const back = supervisor.drain(false);
    expect(made).toHaveLength(3);
    made[1]!.answer({});
    await back;
    expect(supervisor.draining).toBe(false);
  });

  test('and is back after they were told to drain, hears of it', async () => {
    await start();
    made[0]!.ended('ended with code 1');
    while (made.length < 3) clock.advance(1);
    const draining = supervisor.drain(true);
    made[1]!.answer({});
    await draining;
    made[2]!.serve();
    expect(made[2]!.last).toMatchObject({ kind: 'ask', question: 'drain' });
  });
});

test('one that does not answer is not waited for', async () => {
  await start();
  const asked = supervisor.ask(2, 'health');
  clock.advance(5000);
  await expect(asked).rejects.toMatchObject({
    code: 'unavailable',
    message: expect.stringContaining('worker 2'),
  });
});

test('all are asked, and of those that are not missed nothing is awaited', async () => {
  await start();
  const [all, those] = [supervisor.askAll('metrics'), supervisor.askThose('metrics')];
  made[0]!.answer('a 1');
  clock.advance(5000);
  await expect(all).rejects.toMatchObject({ code: 'unavailable' });
  expect(await those).toEqual([[1, 'a 1']]);
});

test('what one refuses is refused', async () => {
  await start();
  const asked = supervisor.ask(1, 'place', { version: 1, defaultPool: 'default', rules: [] });
  const question = made[0]!.last as { id: number };
  made[0]!.said({ kind: 'refusal', id: question.id, error: faultOf(new HubError('aborted', 'later rules')) });
  await expect(asked).rejects.toMatchObject({ code: 'aborted' });
});

test('all drain when a client has one of them drain', async () => {
  await start();
  made[1]!.said({ kind: 'drains', draining: true });
  expect(made.map(({ last }) => last)).toMatchObject([
    { kind: 'ask', question: 'drain' },
    { kind: 'ask', question: 'drain' },
  ]);
});

test('the stop waits for all, and ends those that do not', async () => {
  await start();
  let over = false;
  void supervisor.stop();
  // Who asks again waits as long.
  const stopping = supervisor.stop().then(() => {
    over = true;
  });
  expect(made.map(({ last }) => last)).toEqual([{ kind: 'stop' }, { kind: 'stop' }]);
  made[0]!.ended('ended with code 0');
  await Promise.resolve();
  expect(over).toBe(false);
  clock.advance(25_000);
  await stopping;
  expect(made.map(({ killed }) => killed)).toEqual([false, true]);
  expect(restarts).toBe(0);
});
