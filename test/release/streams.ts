import { expect } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { Admin, Broker } from '../../src/client/index.ts';
import { Registry } from '../../src/wire/gen/agenthub/v1/registry_pb.ts';
import { poll, whenAvailable } from './polling.ts';

/** Matches the error for a feature that an upgrade has not enabled yet. */
export const REASON = expect.stringContaining(
  'some brokers of the cluster have an earlier version',
) as string;

/**
 * Checks that a broker of this checkout refuses streams, suspension, retained tasks, cards and pauses with the reason, while
 * its cluster has a broker without them. The mailboxes must be unused, and belong to brokers of both versions.
 */
export async function expectStreamsRefused(hub: Hub, mailboxes: readonly string[]): Promise<void> {
  const refused = { code: 'precondition', message: REASON };
  const check = async (to: string): Promise<void> => {
    const task = { mailbox: to, id: 'unknown' };
    await expect(hub.publish({ to, retain: true })).rejects.toMatchObject(refused);
    await expect(Array.fromAsync(hub.events(task))).rejects.toMatchObject(refused);
    await expect(hub.answer(task, 'yes')).rejects.toMatchObject(refused);
    await expect(hub.getCard(to)).rejects.toMatchObject(refused);
    await expect(hub.pause(to)).rejects.toMatchObject(refused);
    const worker = await hub.work(to, async (received, context) => {
      if (received.text() === 'suspend') context.suspend('why?');
      await context.emit('chunk');
    });
    for (const payload of ['emit', 'suspend'])
      await expect(hub.request({ to, payload, maxAttempts: 1 })).rejects.toMatchObject({ message: REASON });
    await worker.close();
    await whenAvailable(() => hub.call(Admin.method.purgeMailbox, { mailbox: `dead:${to}` }));
  };
  await Promise.all(mailboxes.map(check));
}

/** Checks that tasks of these unused mailboxes stream, suspend and are retained, and that cards work, once all brokers have level 3. */
export async function expectStreamsToWork(hub: Hub, mailboxes: readonly string[]): Promise<void> {
  const probe = { mailbox: mailboxes[0]!, id: 'unknown' };
  const isEnabled = ({ code }: { code: string }): boolean => code === 'not_found';
  await poll(() => Array.fromAsync(hub.events(probe)).then(() => false, isEnabled));
  const check = async (to: string): Promise<void> => {
    await whenAvailable(() => hub.call(Registry.method.putCard, { mailbox: to, card: { description: to } }));
    await hub.work(to, async (_, context) => {
      const [name] = context.inputs;
      await context.emit(name ? name.text() : 'hello, ');
      return name ? 'done' : context.suspend('who?');
    });
    const stream = hub.stream({ to, id: 'chat' });
    for await (const { kind } of stream)
      if (kind === 'question') await hub.answer({ mailbox: to, id: 'chat' }, to);
    expect(stream.text).toBe(`hello, ${to}`);
    const request = { mailbox: to, taskId: 'chat', includeHistory: true };
    const { record } = await whenAvailable(() => hub.call(Broker.method.getTask, request));
    expect(Buffer.from(record?.result?.payload ?? []).toString()).toBe('done');
    expect(await whenAvailable(() => hub.getCard(to))).toMatchObject({ description: to });
  };
  await Promise.all(mailboxes.map(check));
}
