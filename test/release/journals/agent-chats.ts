/** The turn of a chat with `parts`, which the adapter of a release begins and that of this checkout finishes. */
import { expect } from '@jest/globals';
import type * as Chat from '../../../src/client/chat/index.ts';
import type { Hub } from '../../../src/client/index.ts';
import type { Page } from '../../conformance/chat/page.ts';
import type { BrokerProcess } from '../sandbox.ts';
import { Sandbox } from '../sandbox.ts';
import type { Release, Version } from '../versions.ts';
import { CURRENT } from '../versions.ts';
import type { Agent } from './agent-site.ts';
import { openSite } from './agent-site.ts';
import type { Fetch } from './pages.ts';
import { approve, openPage, reloadedAnswer } from './pages.ts';

/** Checks that the page gets the same parts as for a turn that the release has finished itself. */
export async function expectChatToContinue(
  release: Release,
  broker: BrokerProcess,
  agent: Agent,
  kill: 'approval' | 'refunds',
): Promise<void> {
  await using sandbox = new Sandbox();
  const { services, startWorker, connect } = await openSite(sandbox, release, broker, agent);
  await using oldHub = await connect(release);
  await using newHub = await connect(CURRENT);
  const [oldRoute, newRoute] = [await routeOf(release, oldHub), await routeOf(CURRENT, newHub)];
  const [finished, begun] = [openPage(oldRoute, 'finished'), openPage(oldRoute, 'begun')];
  const text = 'My teapot is broken.';

  await using oldWorker = startWorker(release);
  await oldWorker.during(finished.sendMessage({ text }).then(() => approve(finished)));
  expect(finished.answer).toContain('tool-refund {"order_id":"A-17","euros":40} output-available');
  const undisturbed = services.calls.splice(0);
  await oldWorker.during(begun.sendMessage({ text }));
  const page = openPage(newRoute, begun.id, begun.messages);
  const approved = kill === 'refunds' ? approve(page) : undefined;
  if (approved) await oldWorker.during(Promise.race([services.hangIn('refunds'), approved]));
  await oldWorker.end('SIGKILL');

  await using newWorker = startWorker(CURRENT);
  await newWorker.during(approved ?? approve(page));
  expect(await reloadedAnswer(newRoute, finished)).toEqual(await reloadedAnswer(oldRoute, finished));
  for (const answer of [page.lastMessage, await reloadedAnswer(newRoute, page)])
    expect(withoutIds(answer)).toEqual(withoutIds(finished.lastMessage));
  expect(services.calls.toSorted()).toEqual([...undisturbed, ...(approved ? [kill] : [])].sort());
  expect(services.refunds.at(-1)).toEqual({ ...services.refunds[1], order_id: 'A-17' });
  expect(newWorker.stderr).not.toContain('replay warning');
}

async function routeOf(sdk: Version, hub: Hub): Promise<Fetch> {
  const { chatHandler } = (await import(sdk.path('src/client/chat/index.ts'))) as typeof Chat;
  const route = chatHandler(hub, {
    to: 'type:support',
    parts: true,
    user: () => 'ann',
    payload: ({ text }) => text,
    fields: { backoffMs: 1 },
  });
  return (url, init) => route(new Request(url, init));
}

function withoutIds(message: Page['lastMessage']): unknown {
  return JSON.parse(JSON.stringify(message!.parts), (name, value: unknown) =>
    /^id$|Id$/.test(name) ? undefined : value,
  );
}
