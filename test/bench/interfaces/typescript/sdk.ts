import { connect } from '../../../../src/client/index.ts';
import type { LoadOptions } from '../load.ts';
import type { Requester } from './requester.ts';

/** Serves the mailbox of each operation. */
export async function work({ address, mailboxes, chunks }: LoadOptions): Promise<void> {
  const hub = await connect({ address, env: {} });
  await hub.work(mailboxes.request, (task) => task.text());
  await hub.work(mailboxes.step, (task, { step }) => step('echo', () => task.text()));
  await hub.work(mailboxes.subtask, async (task, { request }) =>
    (await request({ to: mailboxes.request, payload: task.text() }, { key: 'echo' })).text(),
  );
  await hub.work(mailboxes.stream, async (task, { emit }) => {
    const text = task.text();
    const size = text.length / chunks;
    for (let at = 0; at < text.length; at += size) await emit(text.slice(at, at + size));
  });
}

/** Connects a requester. */
export async function askWithSdk({ address }: LoadOptions): Promise<Requester> {
  const hub = await connect({ address, env: {} });
  return {
    request: async (to, payload) => (await hub.request({ to, payload })).text(),
    async stream(to, payload) {
      let answer = '';
      for await (const event of hub.stream({ to, payload }))
        if (event.kind === 'output') answer += event.content.text();
      return answer;
    },
  };
}
