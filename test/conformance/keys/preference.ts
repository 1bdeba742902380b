import { expect, test } from '@jest/globals';
import type { KeysFixture } from './fixture.ts';
import { tasksWith } from './test-mailbox.ts';

const FIELDS = ['serialKey', 'affinityKey'] as const;

/** Tests that a key returns to the worker that had it last, and never waits for that worker. */
export function testPreference(fixture: KeysFixture): void {
  test.each(FIELDS)(
    'the tasks of one %s go to the same worker, also after the key was idle',
    async (field) => {
      const box = await fixture.mailbox();
      const { near, far } = fixture.deployment;
      for (const [index, broker] of [near, far, far].entries()) await box.work(`worker ${index}`, {}, broker);
      const workers = { ada: new Set<string>(), bob: new Set<string>() };
      for (let turn = 0; turn < 4; turn++) {
        for (const [key, seen] of Object.entries(workers)) {
          await box.publish({ [field]: key, id: `${key}-${turn}` });
          const run = await box.started(`${key}-${turn}`);
          seen.add(run.worker);
          await box.finish(run);
        }
      }
      expect([workers.ada.size, workers.bob.size]).toEqual([1, 1]);
    },
  );

  test.each(FIELDS)('a task goes to another worker if the one that its %s prefers is full', async (field) => {
    const box = await fixture.mailbox();
    await box.work('former', { window: 1 });
    await box.publish({ [field]: 'ada', id: 'first' });
    await box.expectSerial('first');
    await box.publish({ id: 'filler' });
    const filler = await box.started('filler');
    await box.work('other');
    await box.publish({ [field]: 'ada', id: 'second' });
    const second = await box.started('second');
    expect(second.worker).toBe('other');

    await Promise.all([box.finish(filler), box.finish(second)]);
    await box.publish({ [field]: 'ada', id: 'third' });
    expect((await box.started('third')).worker).toBe('other');
  });

  test.each(FIELDS)(
    'a task goes to another worker if the one that its %s prefers has left',
    async (field) => {
      const box = await fixture.mailbox();
      const former = await box.work('former');
      await box.publish({ [field]: 'ada', id: 'first' });
      await box.expectSerial('first');
      await box.work('other');
      await former.close();
      await box.publish({ [field]: 'ada', id: 'second' });
      expect((await box.started('second')).worker).toBe('other');
    },
  );

  test('the preferred worker does not get a type that it filters out', async () => {
    const box = await fixture.mailbox();
    await Promise.all([box.work('reader', { types: ['read'] }), box.work('writer', { types: ['write'] })]);
    await box.publish(...['read', 'write'].map((type) => ({ serialKey: 'ada', id: type, type })));
    await box.finish(await box.started('read'));
    expect((await box.started('write')).worker).toBe('writer');
  });

  test('tasks with the same affinity key run at the same time, on one worker', async () => {
    const box = await fixture.mailbox();
    await Promise.all([box.work('one'), box.work('other')]);
    await box.publish(...tasksWith({ affinityKey: 'ada' }, 'a', 'b', 'c', 'd'));
    const runs = await box.runs.take(4);
    expect(new Set(runs.map(({ worker }) => worker)).size).toBe(1);
  });
}
