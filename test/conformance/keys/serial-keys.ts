import { expect, test } from '@jest/globals';
import { Admin, PermanentError, RetryLater } from '../../../src/client/index.ts';
import { WaitCause } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Inbox } from '../../support/inbox.ts';
import type { KeysFixture } from './fixture.ts';
import { HOUR } from './fixture.ts';
import { tasksWith } from './test-mailbox.ts';

const KEY = { serialKey: 'ada' };

/** Tests that the tasks of a serial key run one at a time and in order, whatever happens to one of them. */
export function testSerialKeys(fixture: KeysFixture): void {
  test('the tasks of each key run one at a time and in order, across two workers', async () => {
    const { near, far } = fixture.deployment;
    const box = await fixture.mailbox();
    const keys = ['a', 'b', 'c', 'd', 'e'];
    const turns = Array.from({ length: 12 }, (_, turn) => turn);
    const events = new Map(keys.map((key) => [key, [] as string[]]));
    const workers = new Set<number>();
    for (const [index, broker] of [near, far].entries()) {
      const hub = await fixture.connect(broker);
      await hub.work(
        box.name,
        async (task) => {
          const [key, turn] = task.json<[string, number]>()!;
          workers.add(index);
          events.get(key)!.push(`start ${turn}`);
          await new Promise((resolve) => setTimeout(resolve, turn % 3));
          events.get(key)!.push(`end ${turn}`);
        },
        { window: 3 },
      );
    }
    await box.requester.publishBatch(
      turns.flatMap((turn) => keys.map((key) => ({ to: box.name, serialKey: key, payload: [key, turn] }))),
    );
    await box.results(keys.length * turns.length);
    const inOrder = turns.flatMap((turn) => [`start ${turn}`, `end ${turn}`]);
    expect([...events.values()]).toEqual(keys.map(() => inOrder));
    expect(workers.size).toBe(2);
  });

  test('a busy key holds up neither other keys, nor tasks without a key, nor another mailbox', async () => {
    const [box, other] = [await fixture.mailbox(), await fixture.mailbox()];
    await Promise.all([box.work(), other.work()]);
    await box.publish(...tasksWith(KEY, 'first', 'second'), { id: 'bob', serialKey: 'bob' }, { id: 'plain' });
    const first = await box.started('first');
    await box.finish(await box.started('bob'));
    await box.finish(await box.started('plain'));
    await other.publish({ ...KEY, id: 'elsewhere' });
    await other.expectSerial('elsewhere');
    await box.expectBlocked('second', 'first');
    first.finish();
    await box.expectSerial('second');
  });

  test('neither a higher priority nor another type overtakes within a key', async () => {
    const box = await fixture.mailbox();
    await box.publish(
      { ...KEY, id: 'low', priority: 'low' },
      { ...KEY, id: 'urgent', priority: 'urgent' },
      { ...KEY, id: 'typed', type: 'other' },
    );
    await box.work();
    await box.expectSerial('low', 'urgent', 'typed');
  });

  test('a waiting task names the task that has its key, and how many are ahead of it', async () => {
    const box = await fixture.mailbox();
    await box.publish({ id: 'plain' }, ...tasksWith({ ...KEY, fairnessKey: 'acme' }, 'a', 'b', 'c'));
    expect(await box.waitOf('b')).toMatchObject({ cause: WaitCause.NO_WORKER, blockedBy: 'a' });
    await box.work('worker', { window: 1 });
    await box.started('plain');
    expect(await box.waitOf('a')).toMatchObject({ cause: WaitCause.CREDIT, blockedBy: '' });
    expect(await box.waitOf('b')).toMatchObject({ cause: WaitCause.SERIAL_KEY, blockedBy: 'a', ahead: 1 });
    expect(await box.waitOf('c')).toMatchObject({ cause: WaitCause.SERIAL_KEY, blockedBy: 'a', ahead: 2 });
    expect(await Array.fromAsync(box.requester.listTasks({ mailbox: box.name }))).toMatchObject([
      { id: 'plain', state: 'running', serialKey: undefined },
      { id: 'a', state: 'queued', waitsFor: 'credit', ...KEY, fairnessKey: 'acme' },
      { id: 'b', state: 'queued', waitsFor: 'serial-key', ...KEY },
      { id: 'c', state: 'queued', waitsFor: 'serial-key', ...KEY },
    ]);
  });

  test('a failed attempt is retried before the next task of its key', async () => {
    const box = await fixture.mailbox();
    await box.work();
    await box.publish(...tasksWith({ ...KEY, backoffMs: 20 }, 'first', 'second'));
    (await box.started('first')).fail(new Error('flaky'));
    (await box.started('first')).fail(new RetryLater(20));
    await box.expectSerial('first', 'second');
  });

  test('a task keeps its key during a back-off, and frees it when it is cancelled', async () => {
    const box = await fixture.mailbox();
    await box.work();
    await box.publish(...tasksWith({ ...KEY, backoffMs: HOUR }, 'first', 'second'));
    (await box.started('first')).fail(new Error('flaky'));
    await box.untilState('first', 'delayed');
    await box.expectBlocked('second', 'first');
    await box.requester.cancel({ mailbox: box.name, id: 'first' });
    await box.expectSerial('second');
  });

  test('a delayed task has its key, and keeps its delay when it gets the key', async () => {
    const box = await fixture.mailbox();
    await box.work();
    await box.publish({ ...KEY, id: 'now' }, { ...KEY, id: 'later', delay: HOUR }, { ...KEY, id: 'last' });
    await box.expectSerial('now');
    expect(await box.waitOf('later')).toMatchObject({ cause: WaitCause.DELAY });
    await box.expectBlocked('last', 'later');
  });

  test('a suspended task keeps its key until it is answered and has ended', async () => {
    const box = await fixture.mailbox();
    await box.work();
    await box.publish(...tasksWith(KEY, 'first', 'second'));
    (await box.started('first')).suspend();
    await box.untilState('first', 'suspended');
    await box.expectBlocked('second', 'first');
    await box.requester.answer({ mailbox: box.name, id: 'first' }, 'yes');
    await box.expectSerial('first', 'second');
  });

  test('the task of a worker that leaves goes to another worker before the next task of its key', async () => {
    const box = await fixture.mailbox();
    const leaving = await box.work('leaving');
    await box.publish(...tasksWith(KEY, 'first', 'second'));
    const run = await box.started('first');
    void run.aborted().then(() => run.fail(new Error('aborted')));
    await box.work('staying');
    await leaving.close({ graceMs: 0 });
    await box.expectSerial('first', 'second');
  });

  test('a waiting task that is cancelled or expires leaves the order of the others intact', async () => {
    const box = await fixture.mailbox();
    await box.publish(
      ...tasksWith(KEY, 'first', 'cancelled', 'second'),
      { ...KEY, id: 'expired', ttlMs: 50 },
      { ...KEY, id: 'third' },
    );
    expect(await box.requester.cancel({ mailbox: box.name, id: 'cancelled' })).toBe('cancelled');
    expect(Object.keys(await box.results(2)).toSorted()).toEqual(['cancelled', 'expired']);
    await box.work();
    await box.expectSerial('first', 'second', 'third');
  });

  test('a dead letter frees its key, and a replay runs after the running task and before the waiting ones', async () => {
    const box = await fixture.mailbox();
    await box.work();
    await box.publish(...tasksWith(KEY, 'dead', 'running', 'waiting'));
    (await box.started('dead')).fail(new PermanentError('no such form'));
    const running = await box.started('running');
    expect(await box.stateOf('dead')).toBe('dead');
    await box.requester.call(Admin.method.replayDeadLetters, { mailbox: box.name });
    await box.untilState('dead', 'queued');
    await box.expectBlocked('dead', 'running');
    running.finish();
    await box.expectSerial('dead', 'waiting');
  });

  test.each([[['first', 'second']], [['second', 'first']]])(
    'dead letters that are replayed as %j run in their order, before a task that has the key and has not started',
    async (taskIds) => {
      const box = await fixture.mailbox();
      await box.work();
      await box.publish(...tasksWith(KEY, 'first', 'second'));
      for (const id of ['first', 'second']) (await box.started(id)).fail(new PermanentError('a bad release'));
      await box.untilState('second', 'dead');
      await box.requester.pause(box.name);
      await box.publish(...tasksWith(KEY, 'third', 'fourth'));
      for (const id of taskIds) {
        await box.requester.call(Admin.method.replayDeadLetters, { mailbox: box.name, taskIds: [id] });
        await box.untilState(id, 'queued');
      }
      await box.requester.resume(box.name);
      await box.expectSerial('first', 'second', 'third', 'fourth');
    },
  );

  test('a purge frees the keys of its mailbox', async () => {
    const box = await fixture.mailbox();
    await box.publish(...tasksWith(KEY, 'a', 'b', 'c'));
    await box.requester.call(Admin.method.purgeMailbox, { mailbox: box.name });
    await box.work();
    await box.publish({ ...KEY, id: 'new', ifBusy: 'reject' });
    await box.expectSerial('new');
  });

  test('a cancelled task keeps its key until its handler has ended', async () => {
    const box = await fixture.mailbox();
    await box.work();
    await box.publish(...tasksWith(KEY, 'first', 'second'));
    const first = await box.started('first');
    await box.requester.cancel({ mailbox: box.name, id: 'first' });
    await first.aborted();
    await box.expectBlocked('second', '');
    first.finish();
    await box.expectSerial('second');
  });

  test('a task that exceeds its time limit is not retried until its handler has ended', async () => {
    const box = await fixture.mailbox();
    await box.work();
    await box.publish({ ...KEY, id: 'slow', maxRunMs: 300, maxAttempts: 2 }, { ...KEY, id: 'next' });
    const slow = await box.started('slow');
    await slow.aborted();
    // Any task that was released by the abort would be delivered before this one.
    await box.publish({ id: 'marker' });
    await box.expectSerial('marker');
    slow.finish();
    (await box.started('slow')).finish();
    await box.expectSerial('next');
  });

  test('each run of a schedule has its keys, and the schedule itself does not hold them', async () => {
    const box = await fixture.mailbox();
    await box.work();
    await box.publish({ ...KEY, id: 'yearly', repeat: { cron: '0 0 1 1 *' } }, { ...KEY, id: 'holder' });
    const holder = await box.started('holder');
    await box.publish({ ...KEY, fairnessKey: 'acme', id: 'tick', repeat: { cron: '* * * * * *' } });
    const run = await box.listed(({ id }) => id.startsWith('tick@'));
    expect(run).toMatchObject({ ...KEY, fairnessKey: 'acme' });
    await box.expectBlocked(run.id, 'holder');
    holder.finish();
    await box.started(run.id);
    await box.requester.cancel({ mailbox: box.name, id: 'tick' });
  });
}

/** Tests listeners. In a new cluster they would first wait out the grace period of former workers. */
export function testListeners(fixture: KeysFixture): void {
  test('in a mailbox without workers, a consuming listener receives the tasks of a key in order', async () => {
    const box = await fixture.mailbox();
    await box.publish(...tasksWith(KEY, 'a', 'b'), { ...KEY, id: 'c', priority: 'urgent' });
    const heard = new Inbox<string>();
    await box.requester.listen(box.name, ({ id }) => heard.push(id), { consume: true });
    expect(await heard.take(3)).toEqual(['a', 'b', 'c']);
  });
}
