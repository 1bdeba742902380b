import { randomUUID } from 'node:crypto';
import { chatHandler } from '../../../src/client/chat/index.ts';
import { connect } from '../../../src/client/index.ts';
import { pythonOf } from '../../support/frameworks/environments.ts';
import type { Part } from '../part.ts';
import type { Rig, RunningBroker } from '../rig.ts';
import { alternate, alternateRows, tableOf } from '../rounds.ts';
import { runProgram } from './program.ts';

const SIZES = [20, 200] as const;
const BACKLOGS = [5_000, 50_000] as const;
const BATCH = 1_000;
const MESSAGES = 50;

type Costs = readonly [small: number, large: number];

/** Measures the CPU time for a unit of work in a short task, and in one of ten times the size. */
export async function growth(rig: Rig): Promise<Part> {
  const runs = await alternateRows<Costs>(rig, {
    growth: () =>
      rig.broker({ 'delivery-backoff-initial-ms': '1', 'delivery-backoff-max-ms': '10' }, ({ port }) =>
        runProgram(pythonOf('python'), 'python/growth.py', { port, sizes: SIZES }),
      ),
  });
  const messages = await alternate(rig, { 'a chat message': () => rig.broker({}, chatMessage) });
  return {
    text: `
**Long tasks.** These rows use the Python SDK without a framework. The _tool call_ appends 4 KB to a declared list. Its step stores only
that item, but compares the whole list. _Waking_ lasts from an input until the handler has passed its wait. Each earlier step has
streamed 50 tokens, or none. The handler repeats all its steps, so the difference between these two rows is the cost of the tokens.
A _postponement_ lasts from one failed model call to the next. It also repeats all steps, and compares their output with the stored output.
The _resumed chat_ is a running turn that \`ChatRoute\` sends to a reloaded page. Each of its steps has 20 tokens and a tool output of 4 KB.

**What limits long tasks.** Stored bytes grow only with what a task adds. Three CPU costs still grow with the task's size. A run must repeat
all finished steps. A postponement must compare the repeated output before readers can keep theirs. A tool can change any item of a
declared field in place, so its step must read the whole field.

The _chat message_ is a whole turn through the TypeScript route with \`parts\`. Its mailbox holds delayed tasks with other serial keys.`,
    tables: [
      tableOf('Python CPU in long tasks', runs, columnsOf(SIZES, 'steps')),
      tableOf('Broker CPU beside a backlog', messages, columnsOf(BACKLOGS, 'tasks')),
    ],
    raw: { ...runs, ...messages },
  };
}

function columnsOf(sizes: readonly [number, number], unit: string): Record<string, (costs: Costs) => number> {
  return {
    [`${sizes[0].toLocaleString('en')} ${unit}, ms`]: ([small]) => small,
    [`${sizes[1].toLocaleString('en')} ${unit}, ms`]: ([, large]) => large,
    ratio: ([small, large]) => large / small,
  };
}

/** The broker's CPU time for a message beside each backlog, in milliseconds. */
async function chatMessage({ port, child }: RunningBroker): Promise<Costs> {
  await using hub = await connect({ address: `127.0.0.1:${port}`, env: {}, logger: false });
  const to = 'type:chat';
  await hub.work(to, () => 'the answer');
  const route = chatHandler(hub, { to, user: () => 'ann', parts: true });
  const messages = [{ id: 'm', role: 'user', parts: [{ type: 'text', text: 'Hi' }] }];
  const headers = { 'content-type': 'application/json' };

  async function sendAll(): Promise<void> {
    for (let sent = 0; sent < MESSAGES; sent++) {
      const body = JSON.stringify({ id: randomUUID(), messages });
      const text = await (
        await route(new Request('http://127.0.0.1/', { method: 'POST', headers, body }))
      ).text();
      if (!text.includes('the answer')) throw new Error(`the chat has no answer: ${text}`);
    }
  }

  async function beside(backlog: number): Promise<number> {
    while ((await child.call('unfinished')) < backlog)
      await hub.publishBatch(
        Array.from({ length: BATCH }, () => ({ to, serialKey: randomUUID(), delay: 3_600_000 })),
      );
    // Warms up the broker.
    await sendAll();
    const before = await child.call('usage', { collect: false });
    await sendAll();
    const after = await child.call('usage', { collect: false });
    return (after.cpuUs - before.cpuUs) / 1000 / MESSAGES;
  }

  return [await beside(BACKLOGS[0]), await beside(BACKLOGS[1])];
}
