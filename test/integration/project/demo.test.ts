import type { ChildProcess } from 'node:child_process';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { afterAll, expect, test } from '@jest/globals';

const DEMO = join(import.meta.dirname, '../../../examples/demo.ts');

const temporary = mkdtempSync(join(tmpdir(), 'agenthub-demo-test-'));
let demo: ChildProcess | undefined;
let url: string;

afterAll(async () => {
  if (demo?.kill()) await once(demo, 'exit');
  rmSync(temporary, { recursive: true });
});

test('the demo delegates, streams, asks, fails and waits, and Ctrl-C removes its data', async () => {
  // Its own process group, because Ctrl-C in a terminal reaches the whole group.
  demo = spawn(process.execPath, [DEMO, '--http-port', '0'], {
    env: { ...process.env, TMPDIR: temporary },
    stdio: ['ignore', 'pipe', 'inherit'],
    detached: true,
  });
  const [line] = (await once(createInterface(demo.stdout!), 'line')) as [string];
  expect(line).toMatch(/^Console +http:\/\/127\.0\.0\.1:\d+\/$/);
  url = line.split(' ').at(-1)!;

  await Promise.all([checkCards(), checkTree(), checkStream(), checkQuestion(), checkDeadLetters()]);

  expect(readdirSync(temporary)).toContainEqual(expect.stringMatching(/^agenthub-demo-/));
  process.kill(-demo.pid!, 'SIGINT');
  expect(await once(demo, 'exit')).toEqual([0, null]);
  expect(readdirSync(temporary)).not.toContainEqual(expect.stringMatching(/^agenthub-demo-/));
}, 60_000);

test('the demo reports an invalid port with exit code 2', async () => {
  await expect(promisify(execFile)(process.execPath, [DEMO, '--http-port', 'web'])).rejects.toMatchObject({
    code: 2,
    stderr: '--http-port must be a number from 0 to 65535, not "web".\n',
  });
});

interface Task {
  readonly id: string;
  readonly mailbox: string;
  readonly depth?: number;
  readonly error?: string;
  readonly question?: { readonly text: string };
  readonly deadLetter?: { readonly stack: string };
}

interface Tasks {
  readonly tasks?: readonly Task[];
}

interface Card {
  readonly mailbox: string;
  readonly online: boolean;
  readonly queued: number;
}

async function checkCards(): Promise<void> {
  const { cards } = await poll<{ cards: Card[] }>('cards', (page) =>
    page.cards.some(({ online, queued }) => !online && queued > 0),
  );
  expect(cards.filter(({ online }) => !online)).toMatchObject([{ mailbox: 'type:translate' }]);
  expect(cards).toHaveLength(7);
  for (const card of cards)
    expect(card).toMatchObject({
      description: expect.stringMatching(/\w/),
      tags: expect.arrayContaining([expect.any(String)]),
      examples: expect.arrayContaining([expect.any(String)]),
      inputSchema: { type: 'object' },
    });
}

async function checkTree(): Promise<void> {
  const path = 'mailboxes/type:triage/tasks/ticket-1004-1';
  const tree = await poll<Tasks>(`${path}/tree`, ({ tasks }) => tasks?.length === 5);
  expect(tree).toMatchObject({ budget: 1_500 });
  expect(tree.tasks!.map(({ depth, mailbox }) => `${depth} ${mailbox}`).sort()).toEqual([
    '0 type:triage',
    '1 type:knowledge-search',
    '1 type:order-lookup',
    '1 type:write-reply',
    '2 type:shipping-lookup',
  ]);
  await poll<Tasks>('tasks?context=ticket-1004&state=succeeded', ({ tasks }) => Boolean(tasks?.length));
}

async function checkStream(): Promise<void> {
  const response = await fetch(`${url}v1/mailboxes/type:write-reply/tasks?priority=urgent`, {
    method: 'POST',
    headers: { accept: 'text/event-stream' },
    body: JSON.stringify({ message: 'Hello?', customer: 'Ada', facts: 'Yes.', signature: false }),
  });
  const events = await response.text();
  expect(events).toContain('event: output\ndata: {"text":"Hi "}');
  expect(events).toMatch(/event: end\n.*"state":"succeeded".*Hi Ada,/);
}

async function checkQuestion(): Promise<void> {
  const root = 'mailboxes/type:triage/tasks/ticket-1001-1';
  const isRefund = ({ mailbox }: Task): boolean => mailbox === 'type:refund';
  const { tasks } = await poll<Tasks>(`${root}/tree`, (tree) => tree.tasks?.some(isRefund) ?? false);
  const path = `mailboxes/type:refund/tasks/${tasks!.find(isRefund)!.id}`;
  const answer = (body: string): Promise<Response> =>
    fetch(`${url}v1/${path}/input`, { method: 'POST', headers: { 'content-type': 'text/plain' }, body });
  await poll<Task>(path, (task) => /^Refund €349\.00 /.test(task.question?.text ?? ''));
  expect((await answer('Perhaps')).status).toBe(400);
  expect(await (await answer('true')).json()).toHaveProperty('number');
  expect(await poll<object>(path, (task) => 'result' in task)).toMatchObject({
    result: { json: { approved: true, decidedBy: 'person', receipt: expect.stringMatching(/^R-\w{8}$/) } },
  });
}

async function checkDeadLetters(): Promise<void> {
  const kinds = [/502 Bad Gateway for request \d+/, /did not respond within \d+ ms/];
  const { tasks } = await poll<Tasks>('mailboxes/type:shipping-lookup/dead-letters', (page) =>
    kinds.every((kind) => page.tasks?.some(({ error = '' }) => kind.test(error))),
  );
  for (const { deadLetter } of tasks!) expect(deadLetter?.stack).toContain('at ');
}

/** Gets a document of the HTTP API until it meets the condition. */
async function poll<T>(path: string, condition: (document: T) => boolean): Promise<T> {
  for (;;) {
    const document = (await (await fetch(`${url}v1/${path}`)).json()) as T;
    if (condition(document)) return document;
    await sleep(100);
  }
}
