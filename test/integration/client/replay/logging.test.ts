import { expect, test } from '@jest/globals';
import { pino } from 'pino';
import { pinoOptions } from '../../../../src/client/index.ts';
import { LimitedLog } from '../../../../src/client/base/limited-log.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { fail, ONCE, QUICK, Scene, success } from './fixture.ts';

const scene = new Scene();

function capture(options = {}) {
  const records: { level: number; msg: string; attempt?: number; step?: string }[] = [];
  const log = pino(pinoOptions(options), { write: (line) => void records.push(JSON.parse(line) as never) });
  return {
    log,
    records,
    lines: () => records.map(({ attempt, step, msg }) => [attempt, step, msg].join('/')),
  };
}

test('concurrent branches log each line once across suspensions', async () => {
  const [{ log, lines, records }, all] = [capture(), capture({ keepReplayed: true })];
  await scene.hub.work(scene.child, () => 1);
  await scene.start(async ({ step, ask, request }) => {
    all.log.info('run');
    await request({ to: scene.child });
    log.child({}).info('begun');
    const branch = async (name: string) => {
      await step(name, () => log.info('working'));
      log.info(`asking ${name}`);
      await ask(name, { answer: {} });
      log.info(`answered ${name}`);
    };
    await Promise.all([branch('a'), branch('b')]);
    return ask('last', { answer: {} });
  });
  for (const answer of ['a', 'b', 'last']) await scene.answer(answer);
  expect(await scene.ending()).toMatchObject(success('last'));
  expect(lines().sort().join()).toBe(
    '1//answered a,1//answered b,1//asking a,1//asking b,1//begun,1/a/working,1/b/working',
  );
  expect(records[0]).toMatchObject({ task: 'task', mailbox: scene.task.mailbox });
  expect(all.records).toHaveLength(scene.runs);
});

test('a retry and the replay of a dead letter keep new lines and warnings', async () => {
  const { log, lines } = capture();
  await scene.publish({ maxAttempts: 2 });
  await scene.work(async ({ step }) => {
    log.warn('careful');
    await step('read', () => 1);
    log.info('read');
    await step('pay', () => (log.info('paying'), scene.runs > 2 || fail()), ONCE);
    log.info('paid');
  });
  await scene.ending();
  await scene.replay();
  log.info('outside');
  expect(lines().join()).toBe(
    '1//careful,1//read,1/pay/paying,2//careful,2/pay/paying,1//careful,1/pay/paying,1//paid,//outside',
  );
});

test.each([
  ['the last attempt', ONCE, 5, 5],
  ['the last try', QUICK, 1, 2],
])('only %s is logged as an error', async (_, options, attempt, warnings) => {
  const { log, records } = capture();
  await scene.connect({ logger: log });
  await scene.run(({ step }) => step('pay', () => fail('declined'), options));
  await scene.hub.close();
  expect(records.filter(({ level }) => level === 40)).toHaveLength(warnings);
  expect(records.filter(({ level }) => level === 50)).toMatchObject([
    { task: 'task', attempt, err: { stack: expect.stringContaining('declined') } },
  ]);
});

test('each message has a limit, and the next window counts the omitted lines', () => {
  const [{ log, records }, clock] = [capture(), new VirtualClock()];
  const limited = new LimitedLog(log, clock);
  for (let count = 0; count < 13; count++) limited.log('warn', {}, 'down');
  limited.log('warn', {}, 'other');
  clock.advance(60_000);
  limited.log('warn', {}, 'down');
  expect(records.slice(9)).toMatchObject([{ msg: 'down' }, { msg: 'other' }, { msg: 'down', omitted: 3 }]);
});
