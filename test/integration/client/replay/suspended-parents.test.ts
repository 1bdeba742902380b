/** test/conformance/shutdown/parents.ts has the cases for all SDKs. */
import { describe, expect, jest, test } from '@jest/globals';
import type { TaskContext, WorkOptions } from '../../../../src/client/index.ts';
import { connect, PermanentError, upload } from '../../../../src/client/index.ts';
import { ParentSuspension } from '../../../../src/client/steps/waits/parent-suspension.ts';
import { MIN_FEATURE_LEVEL } from '../../../../src/wire/feature-level.ts';
import { TestBroker } from '../../../support/brokers/broker.ts';
import { until } from '../../../support/inbox.ts';
import { CONTINUE, HOUR, Scene, success } from './fixture.ts';

const scene = new Scene();
const untilChild = (key: number) =>
  until(async () => (await scene.hub.taskTree(scene.task))!.tasks.length > key + 1);
const child = ({ request }: TaskContext, key: number, options = {}) =>
  request({ to: scene.child }, { key: `${key}`, ...options }).then((result) => result.text());

async function endChild(key: number): Promise<void> {
  const task = (await scene.hub.taskTree(scene.task))!.tasks[key + 1]!;
  await until(async () => (await scene.hub.getTask(task))?.state === 'suspended');
  await scene.hub.answer(task, 'done');
}

const serveChildren = () => scene.hub.work(scene.child, (_task, { ask }) => ask('Done?', { answer: {} }));

async function onPinnedBroker(run: () => Promise<void>): Promise<void> {
  const broker = new TestBroker({ cluster: { featureLevel: MIN_FEATURE_LEVEL } });
  await broker.start();
  await scene.hub.close();
  scene.hub = await connect({ address: `127.0.0.1:${broker.embedded.grpcPort}`, env: {}, logger: false });
  try {
    await run();
  } finally {
    await scene.hub.close({ graceMs: 0 });
    await broker.remove();
  }
}

describe('a parent with a step', () => {
  test('waits twice as long after each suspension that has followed progress', async () => {
    const quiet = jest.spyOn(ParentSuspension.prototype, 'quietMs', 'get');
    const handler = async (context: TaskContext) => {
      await context.step('list', () => 3);
      for (const key of [0, 1, 2]) await child(context, key);
    };
    await Promise.all([scene.publish(), serveChildren()]);
    const periods: unknown[] = [];
    for (const key of [0, 1, 2]) {
      const worker = await scene.work(handler);
      await untilChild(key);
      periods.push(quiet.mock.results.at(-1)!.value);
      await worker.close({ graceMs: HOUR });
      await scene.untilState('delayed');
      await endChild(key);
    }
    quiet.mockRestore();
    expect(periods).toEqual([10_000, 20_000, 40_000]);
  });

  /** The worker requeues the parent for the question of its child, unless it has suspended the parent. */
  async function expectRequeued(options?: WorkOptions, request = {}): Promise<void> {
    await serveChildren();
    const worker = await scene.start(
      (context) => context.step('list', () => 1).then(() => child(context, 0, request)),
      options,
    );
    await untilChild(0);
    await worker.close({ graceMs: HOUR });
    await until(async () => (await scene.hub.getTask(scene.task))!.state !== 'running');
    expect(await scene.hub.getTask(scene.task)).toMatchObject({ state: 'queued', attempts: 0 });
  }

  test('is not suspended if it may continue after a change', () => expectRequeued(CONTINUE));
  test('is not suspended if a timer may abort its request', () =>
    expectRequeued({}, { signal: new AbortController().signal }));
  test('is not suspended by a broker that would refuse that', () => onPinnedBroker(expectRequeued));
});

describe('the upload of a sub-task with a key', () => {
  async function replayAfterFailure(): Promise<string[]> {
    const [read, received] = [[] as string[], [] as string[]];
    async function* source(key: string) {
      read.push(key);
      yield Buffer.from(key);
    }
    await scene.hub.work(scene.child, async (task) => {
      received.push(Buffer.concat(await Array.fromAsync(task.open())).toString());
      if (received.length === 2) throw new PermanentError('a bad release');
    });
    const ending = await scene.run(async ({ step, request }) => {
      for (const key of await step('list', () => ['good', 'bad']))
        await request({ to: scene.child, payload: upload(source(key)) }, { key });
      return 'done';
    });
    expect(ending.outcome).toBe('failed');
    expect([await scene.replay(), received]).toMatchObject([success('done'), ['good', 'bad', 'bad']]);
    return read;
  }

  test('is sent again only if the sub-task runs again', async () => {
    expect(await replayAfterFailure()).toEqual(['good', 'bad', 'bad']);
  });

  test('is always sent to a broker that would create the sub-task without it', () =>
    onPinnedBroker(async () => expect(await replayAfterFailure()).toEqual(['good', 'bad', 'good', 'bad'])));

  test('still must not differ from another one with that key in a later run', async () => {
    await scene.hub.work(scene.child, () => {});
    const ending = await scene.run(async ({ sleep, request }) => {
      await sleep(50);
      for (const text of ['a', 'b'])
        await request({ to: scene.child, payload: upload(Buffer.from(text)) }, { key: 'file' });
    });
    expect(ending.error).toContain('is used by two different sub-tasks');
  });
});
