import { expect } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { Broker } from '../../src/client/index.ts';
import { Registry } from '../../src/wire/gen/agenthub/v1/registry_pb.ts';
import { whenAvailable } from './polling.ts';

/** Checks that tasks of these unused mailboxes stream, suspend and are retained, and that cards work. */
export async function expectStreamsToWork(hub: Hub, mailboxes: readonly string[]): Promise<void> {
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
