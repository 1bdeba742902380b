import { expect, test } from '@jest/globals';
import { Broker } from '../../src/client/index.ts';
import { until } from '../support/inbox.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import { CURRENT, LAST_RELEASE as release } from './versions.ts';

test(
  'released workers continue a parent that has recorded its sub-task',
  async () => {
    await using sandbox = new Sandbox();
    const { grpc } = await sandbox.serve(CURRENT.cli, '--data-log', 'memory');
    await using hub = await CURRENT.connect(grpc, 'admin');
    await hub.work('review', (_task, { ask }) => ask('Ship?', { answer: {} }));
    const task = { mailbox: 'order', id: 't' };
    let charges = 0;
    const parent = (_task, { step, request }) =>
      Promise.all([
        step('charge', () => ++charges),
        step('tool', async () => (await request({ to: 'review' })).text()),
      ]);
    await using first = await CURRENT.connect(grpc, 'worker');
    await first.work(task.mailbox, parent);
    await hub.publish({ to: task.mailbox, id: task.id, retain: true });
    await until(async () => {
      const page = await hub.call(Broker.method.readJournal, { mailbox: task.mailbox, taskId: task.id });
      const has = (kind: string) => page.events.some(({ event }) => event.case === kind);
      return has('handOver') && has('step') && has('subtaskQuestion');
    });
    await first.close({ graceMs: 0 });
    await using old = await release.connect(grpc, 'worker');
    await old.work(task.mailbox, parent);
    await old.answer(task, 'yes');
    const events = await Array.fromAsync(old.events(task));
    expect(events.find((event) => event.kind === 'end')?.result.json()).toEqual([1, 'yes']);
    expect((await hub.getTask({ ...task, includeHistory: true }))?.replayWarnings).toEqual([]);
  },
  TIMEOUT_MS,
);
