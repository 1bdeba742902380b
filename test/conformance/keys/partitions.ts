import { beforeAll, expect, test } from '@jest/globals';
import type { TaskInfo } from '../../../src/client/index.ts';
import { Admin } from '../../../src/client/index.ts';
import { until } from '../../support/inbox.ts';
import type { KeysFixture } from './fixture.ts';
import type { Run, TestMailbox } from './test-mailbox.ts';
import { tasksWith } from './test-mailbox.ts';

const KEY = { serialKey: 'ada' };
const PARTITIONS = 6;
/** Enough ids that, without a key, some of them would be in different partitions. */
const IDS = ['a', 'b', 'c', 'd', 'e', 'f'];

/** Tests a capability whose tasks are partitioned by their serial key instead of their id. */
export function testPartitions(fixture: KeysFixture): void {
  const partitioned = () => fixture.mailbox(`type:${fixture.deployment.name('split')}`);

  beforeAll(async () => {
    const { near, brokers } = fixture.deployment;
    await near.call(Admin.method.setPlacement, {
      rules: [{ pool: 'default', match: { case: 'taskTypes', value: 'split-*' }, spread: PARTITIONS }],
    });
    await until(() =>
      brokers.every(({ broker }) => broker.shardMap.partitions('type:split-0').length === PARTITIONS),
    );
  });

  test('the tasks of a key stay in one partition and run in order, while keys spread over partitions', async () => {
    const [box, spread] = [await partitioned(), await partitioned()];
    await box.publish(...tasksWith(KEY, ...IDS));
    for (const serialKey of IDS) await spread.publish({ serialKey });
    const shardsOf = async (mailbox: string): Promise<number> =>
      new Set(await Array.fromAsync(box.requester.listTasks({ mailbox }), ({ shard }) => shard)).size;
    expect(await shardsOf(box.name)).toBe(1);
    expect(await shardsOf(spread.name)).toBeGreaterThan(1);
    await box.work('worker', { window: 60 });
    await box.expectSerial(...IDS);
  });

  test('a task with a key is found and cancelled by its id', async () => {
    const box = await partitioned();
    await box.publish(...tasksWith(KEY, ...IDS));
    for (const id of IDS) {
      const task = { mailbox: box.name, id };
      expect(await box.requester.getTask(task)).toMatchObject({ id, state: 'queued', ...KEY });
      expect(await box.requester.cancel(task)).toBe('cancelled');
      expect(await box.stateOf(id)).toBe('cancelled');
    }
  });

  test('the kept result of a task with a key is found by its id, and the task runs only once', async () => {
    const box = await partitioned();
    await box.work();
    const later = await fixture.connect(fixture.deployment.far);
    for (const id of IDS) {
      const task = { ...KEY, id, to: box.name, keepResult: true, requester: 'planner' };
      const first = box.requester.request(task);
      (await box.started(id)).finish();
      expect((await first).text()).toBe(`result of ${id}`);
      const found = await later.getTask({ mailbox: box.name, id, includeResult: true });
      expect(found?.result?.text()).toBe(`result of ${id}`);
      expect((await later.request(task)).text()).toBe(`result of ${id}`);
    }
    expect(box.runs.pending).toEqual([]);
  });

  test('a suspended task with a key is answered and its events are read by its id', async () => {
    const box = await partitioned();
    await box.work();
    for (const id of IDS.slice(0, 3)) {
      const task = { mailbox: box.name, id };
      await box.publish({ ...KEY, id });
      (await box.started(id)).suspend();
      await box.untilState(id, 'suspended');
      await box.requester.answer(task, 'yes');
      await box.expectSerial(id);
      const kinds = await Array.fromAsync(box.requester.events(task), ({ kind }) => kind);
      expect(kinds.filter((kind) => kind !== 'attempt')).toEqual(['question', 'input', 'end']);
    }
  });

  test('a schedule with a key is updated and cancelled by its id', async () => {
    const box = await partitioned();
    const schedules = () => Array.fromAsync(box.requester.listTasks({ mailbox: box.name }));
    for (const id of IDS.slice(0, 3)) {
      for (const cron of ['0 0 1 1 *', '0 0 2 1 *']) {
        await box.publish({ ...KEY, id, repeat: { cron } });
        await box.listed(({ repeat }) => repeat?.cron === cron);
      }
      expect(await schedules()).toHaveLength(1);
      expect(await box.requester.cancel({ mailbox: box.name, id })).toBe('cancelled');
      expect(await schedules()).toEqual([]);
    }
  });

  test.each([
    [{}, KEY],
    [KEY, { serialKey: 'bob' }],
    [{ affinityKey: 'ada' }, {}],
  ])('a schedule with %j is not published again with %j, because both would run', async (keys, others) => {
    const box = await partitioned();
    const schedule = { id: 'digest', repeat: { cron: '0 0 1 1 *' } };
    await box.publish({ ...schedule, ...keys });
    await expect(box.publish({ ...schedule, ...others })).rejects.toMatchObject({
      code: 'conflict',
      message: expect.stringContaining('cancel it'),
    });
    await box.publish({ ...schedule, ...keys });
    expect(await Array.fromAsync(box.requester.listTasks({ mailbox: box.name }))).toHaveLength(1);
    await box.requester.cancel({ mailbox: box.name, id: schedule.id });
  });

  test('a schedule that is cancelled and published with another key exists once', async () => {
    const box = await partitioned();
    const schedule = { id: 'digest', repeat: { cron: '0 0 1 1 *' } };
    // Many times, because a cancel that is late at one broker could hit the next schedule.
    for (const serialKey of Array<string[]>(10).fill(IDS).flat()) {
      await box.publish({ ...schedule, serialKey });
      await box.listed((task) => task.serialKey === serialKey);
      expect(await Array.fromAsync(box.requester.listTasks({ mailbox: box.name }))).toHaveLength(1);
      expect(await box.requester.cancel({ mailbox: box.name, id: schedule.id })).toBe('cancelled');
    }
  });

  test('reject and replace see the earlier tasks of their key, whatever their ids', async () => {
    const box = await partitioned();
    await box.publish({ ...KEY, id: 'first' });
    for (const id of IDS)
      await expect(box.publish({ ...KEY, id, ifBusy: 'reject' })).rejects.toMatchObject({ code: 'conflict' });
    await box.publish(...tasksWith({ ...KEY, ifBusy: 'replace' }, ...IDS));
    expect(Object.keys(await box.results(IDS.length)).toSorted()).toEqual([...IDS.slice(0, -1), 'first']);
  });

  /** Splits the capability of the mailbox, and waits until all brokers know. */
  async function split({ name }: TestMailbox): Promise<void> {
    const { near, brokers } = fixture.deployment;
    const { version, rules } = (await near.call(Admin.method.getPlacement, {})).placement!;
    const match = { case: 'taskTypes', value: name.slice('type:'.length) } as const;
    await near.call(Admin.method.setPlacement, {
      version,
      rules: [...rules, { pool: 'default', match, spread: PARTITIONS }],
    });
    await until(() => brokers.every(({ broker }) => broker.shardMap.partitions(name).length === PARTITIONS));
  }

  const isInPartition = (box: TestMailbox, id: string) => (task: TaskInfo) =>
    task.id === id && task.mailbox !== box.name;

  test('the waiting tasks of a key keep their order when their capability is split', async () => {
    const box = await fixture.mailbox();
    await box.publish(...tasksWith(KEY, ...IDS));
    await split(box);
    await box.listed(isInPartition(box, IDS.at(-1)!));
    await box.work('worker', { window: 60 });
    await box.expectSerial(...IDS);
  });

  test.each([
    ['ends', (run: Run) => run.finish(), ['waiting', 'new']],
    ['fails', (run: Run) => run.fail(new Error('try again')), ['running', 'waiting', 'new']],
  ])(
    'a task that runs during a split keeps its key, but not the others, until it %s',
    async (_, settle, next) => {
      const box = await fixture.mailbox();
      await box.work('worker', { window: 60 });
      await box.publish(...tasksWith({ ...KEY, backoffMs: 1 }, 'running', 'waiting'));
      const running = await box.started('running');
      await split(box);
      await box.publish({ ...KEY, id: 'new' }, { serialKey: 'bob', id: 'other' });
      await box.finish(await box.started('other'));
      await box.expectBlocked('new', '');
      settle(running);
      expect(await box.finishNext(next.length)).toEqual(next);
    },
  );

  test('a purge reaches the tasks that wait in the former shard for a running one', async () => {
    const box = await fixture.mailbox();
    await box.work('worker', { window: 60 });
    await box.publish(...tasksWith(KEY, 'running', 'waiting'));
    const running = await box.started('running');
    await split(box);
    await box.publish({ ...KEY, id: 'new' });
    expect(await box.requester.call(Admin.method.purgeMailbox, { mailbox: box.name })).toMatchObject({
      purged: 2n,
    });
    await box.publish({ ...KEY, id: 'last' });
    running.finish();
    await box.expectSerial('last');
  });

  test.each([
    ['a schedule', {}, {}],
    ['a schedule with a new key', KEY, { serialKey: 'bob' }],
  ])(
    '%s whose run is running during a split creates the next run after that one',
    async (_, keys, newKeys) => {
      const box = await fixture.mailbox();
      const repeat = { cron: '* * * * * *' };
      await box.work('worker', { window: 60 });
      await box.publish({ id: 'slow', repeat, ...keys });
      const run = await box.runs.next();
      await until(() => Date.now() > Date.parse(run.id.slice('slow@'.length)) + 1000);
      await box.publish({ id: 'slow', repeat, ...newKeys });
      await split(box);
      await box.listed(isInPartition(box, 'slow'));
      await box.publish({ id: 'quick', repeat });
      expect(await box.finishNext(2)).toEqual(Array(2).fill(expect.stringMatching(/^quick@/)));
      run.finish();
      await until(async () => (await box.finishNext(1))[0]!.startsWith('slow@'));
      for (const id of ['slow', 'quick']) await box.requester.cancel({ mailbox: box.name, id });
    },
  );
}
