import { Page } from '../../conformance/chat/page.ts';

/** Sends a page's request to a back end. */
export type Fetch = (url: string, init?: RequestInit) => Promise<Response>;

/** A page that sends nothing by itself, and whose calls reject if they fail. */
export function openPage(fetch: Fetch, id: string, messages: Page['messages'] = []): Page {
  const onError = (error: Error): never => {
    throw error;
  };
  return new Page(fetch, id, structuredClone(messages), { sendAutomaticallyWhen: undefined, onError });
}

/** The answer that a page with only the first message gets from the back end. */
export async function reloadedAnswer(fetch: Fetch, { id, messages }: Page): Promise<Page['lastMessage']> {
  const page = openPage(fetch, id, messages.slice(0, 1));
  await page.resumeStream();
  return page.messages[1];
}

/** Approves the open tool call, and reads the rest of the answer. */
export async function approve(page: Page): Promise<void> {
  await page.decide(true, 'It is broken.');
  await page.sendMessage();
}
