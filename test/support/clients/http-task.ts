import type { Hub } from '../../../src/client/index.ts';
import { Inbox } from '../inbox.ts';

/** Publishes a task over HTTP, and creates a token for it. Resolves with the path of the task, and the token. */
export async function publishWithToken(
  broker: string,
  mailbox: string,
  { allow = 'read', ...request }: RequestInit & { allow?: string } = {},
): Promise<{ path: string; token: string }> {
  const post = async (path: string, init: RequestInit) => {
    const response = await fetch(broker + path, { method: 'POST', ...init });
    if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`);
    return (await response.json()) as Record<'id' | 'token', string>;
  };
  const { id } = await post(`/v1/mailboxes/${mailbox}/tasks`, request);
  const path = `/v1/mailboxes/${mailbox}/tasks/${id}`;
  const { token } = await post(`${path}/tokens?allow=${allow}`, { headers: request.headers ?? {} });
  return { path, token };
}

/** Starts a worker that emits every text that is pushed into the returned inbox, and succeeds at `null`. */
export async function scriptedWorker(hub: Hub, mailbox: string): Promise<Inbox<string | null>> {
  const script = new Inbox<string | null>();
  await hub.work(mailbox, async function* () {
    for (let text = await script.next(); text !== null; text = await script.next()) yield text;
  });
  return script;
}
