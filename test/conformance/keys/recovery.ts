import { expect, test } from '@jest/globals';
import { RetryLater } from '../../../src/client/index.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import type { KeysFixture } from './fixture.ts';
import { addressOf, HOUR } from './fixture.ts';
import type { Run } from './test-mailbox.ts';
import { backlog, tasksWith, TestMailbox } from './test-mailbox.ts';

const KEY = { serialKey: 'ada' };
const WEIGHTED = [...backlog('a', 4, { fairnessWeight: 2 }), ...backlog('b', 2)];

/** Tests that keys survive an import, and a restart of the broker that owns their mailbox. */
export function testRecovery(fixture: KeysFixture): void {
  const sources = brokers();

  /** Restarts the owner of the mailbox, and waits until all shards are back and the task is known again. */
  async function restartOwner(box: TestMailbox, id: string): Promise<void> {
    const all = fixture.deployment.brokers;
    const served = (): string => all.map(({ broker }) => broker.owners.length).join();
    const [before, state] = [served(), await box.stateOf(id)];
    await all.find(({ broker }) => broker.ownerOf(box.name))!.restart();
    await until(() => served() === before);
    await until(async () => (await box.stateOf(id).catch(() => undefined)) === state);
  }

  test('imported tasks keep their keys, order and weights, and their policies are not applied again', async () => {
    const [serial, fair] = [await fixture.mailbox(), await fixture.mailbox()];
    const source = await sources.start({ data: { log: 'file' } });
    const hub = await fixture.connect(source);
    const atSource = ({ name }: TestMailbox): TestMailbox => new TestMailbox(name, hub, async () => hub);
    const old = atSource(serial);
    await old.work();
    await old.publish({ ...KEY, id: 'asking', priority: 'low' });
    (await old.started('asking')).suspend();
    await old.untilState('asking', 'suspended');
    await old.publish(
      { ...KEY, id: 'second', ifBusy: 'replace' },
      { ...KEY, id: 'third', priority: 'urgent' },
    );
    await atSource(fair).publish(...WEIGHTED);
    await hub.close();
    await source.stop();

    const target = addressOf(fixture.deployment.near);
    const imported = await new TestTerminal().run('import', '--data-dir', source.dir, '--broker', target);
    expect(imported).toMatchObject({ code: 0, stderr: '' });
    await Promise.all([serial.untilState('third', 'queued'), fair.untilState('b2', 'queued')]);
    await serial.work();
    await serial.expectBlocked('second', 'asking');
    await serial.requester.answer({ mailbox: serial.name, id: 'asking' }, 'yes');
    await serial.expectSerial('asking', 'second', 'third');
    await fair.work('worker', { window: 1 });
    expect((await fair.finishNext(6)).join(' ')).toBe('a1 a2 b1 a3 a4 b2');
  });

  test('after a restart, a running task still has its key, and order, policies and weights are unchanged', async () => {
    const [serial, fair] = [await fixture.mailbox(), await fixture.mailbox()];
    await serial.work();
    await serial.publish(...tasksWith(KEY, 'running', 'replaced'));
    const running = await serial.started('running');
    await serial.publish(
      { ...KEY, id: 'second', ifBusy: 'replace' },
      { ...KEY, id: 'third', priority: 'urgent' },
    );
    await serial.untilState('replaced', 'cancelled');
    const rejected = { ...KEY, id: 'rejected', ifBusy: 'reject' } as const;
    await expect(serial.publish(rejected)).rejects.toMatchObject({ code: 'conflict' });
    await fair.publish(...WEIGHTED);

    await restartOwner(serial, 'running');
    await serial.work('another');
    await serial.expectBlocked('second', 'running');
    await expect(serial.publish(rejected)).rejects.toMatchObject({ code: 'conflict' });
    running.finish();
    await serial.expectSerial('second', 'third');
    await serial.publish(rejected);
    await serial.expectSerial('rejected');
    await fair.work('worker', { window: 1 });
    expect((await fair.finishNext(6)).join(' ')).toBe('a1 a2 b1 a3 a4 b2');
  });

  test('after a restart, replace still spares the tasks that had started', async () => {
    const box = await fixture.mailbox();
    await box.work();
    const endings: Record<string, (run: Run) => void> = {
      failed: (run) => run.fail(new Error('flaky')),
      released: (run) => run.fail(new RetryLater(HOUR)),
      suspended: (run) => run.suspend(),
    };
    for (const [id, end] of Object.entries(endings)) {
      await box.publish({ id, serialKey: id, backoffMs: HOUR });
      end(await box.started(id));
      await box.untilState(id, id === 'suspended' ? id : 'delayed');
    }
    await restartOwner(box, 'failed');
    await box.publish(
      ...Object.keys(endings).map((id) => ({ id: `after-${id}`, serialKey: id, ifBusy: 'replace' as const })),
      { id: 'marker' },
    );
    await box.expectSerial('marker');
    for (const id of Object.keys(endings)) await box.expectBlocked(`after-${id}`, id);
  });
}
