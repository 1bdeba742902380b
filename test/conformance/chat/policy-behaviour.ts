/** Which approvals the chat back ends of all SDKs leave to their users, if the broker has a policy. */
import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import type { BackEnd } from './behaviour.ts';
import { Page } from './page.ts';

const RULES = [
  { who: ['token:web'], publish: ['type:*'], read: ['type:*'], manage: ['type:*'] },
  { who: ['token:worker'], be: ['*'], publish: ['type:*'], work: ['type:*'] },
  { who: ['group:clerks'], read: ['type:*'], manage: ['type:*'] },
];
const APPROVAL = { type: 'tool-approval', tool: 'refund', toolCallId: 'call_0' };

const tokenOf = (name: string) => `the-secret-token-of-${name}`;
const lineOf = (name: string, group = '') => `${tokenOf(name)} ${name} ${group}\n`;

/** @param start starts a back end with the token of `web` or of `admin` */
export function policyBehaviour(
  role: string,
  start: (address: string, token: string) => Promise<BackEnd>,
): void {
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-chat-'));
  const fileOf = (name: string, text: string): string => (
    writeFileSync(join(dir, name), text),
    join(dir, name)
  );
  const policyFile = fileOf('policy.yaml', JSON.stringify({ rules: RULES }));
  const tokensFile = fileOf('tokens', lineOf('web') + lineOf('worker') + lineOf('clerk', 'clerks'));
  const adminTokensFile = fileOf('admin-tokens', lineOf('admin'));
  const broker = new TestBroker({ auth: { policyFile, tokensFile, adminTokensFile } });
  let worker: Hub, clerk: Hub, backEnd: BackEnd;

  beforeAll(async () => {
    await broker.start();
    const address = `127.0.0.1:${broker.embedded.grpcPort}`;
    const hubOf = (name: string) => connect({ address, token: tokenOf(name), env: {}, logger: false });
    [worker, clerk] = [await hubOf('worker'), await hubOf('clerk')];
    backEnd = await start(address, tokenOf(role));
  });

  afterAll(async () => {
    await Promise.all([worker, clerk].map((hub) => hub.close({ graceMs: 0 })));
    await broker.remove();
    rmSync(dir, { recursive: true });
  });

  describe.each(['task', 'sub-task'])('with a policy, the approval of a %s', (asker) => {
    async function chat(answerers: string[] | undefined) {
      const mailbox = `type:${randomUUID()}`;
      await worker.work(mailbox, (task, { ask, request }) =>
        task.text() === 'task'
          ? ask(APPROVAL, { answer: { type: 'boolean' }, answerers })
          : request({ to: mailbox, payload: 'task' }),
      );
      const fetch = (url: string, init: RequestInit) =>
        backEnd(
          new Request(url, { ...init, headers: { ...init.headers, 'x-mailbox': mailbox, 'x-user': 'ann' } }),
        );
      const page = new Page(fetch);
      void page.sendMessage({ text: asker });
      await until(() => ['approval', 'waiting'].includes(page.turnState!));
      return { page, fetch, task: { mailbox, id: page.lastMessage!.id } };
    }

    test.each([[['requester']], [['requester', '*']], [['token:*', '!group:clerks']]])(
      'for %j is left to the user',
      async (answerers) => {
        const { page } = await chat(answerers);
        expect(page.answer).toEqual(['tool-refund {} approval-requested']);
        await until(() => page.status === 'ready');
        await page.decide(true);
        await until(() => page.turnState === 'succeeded' || page.error !== undefined);
        expect([page.answer.at(-1), page.error]).toEqual(['true', undefined]);
      },
    );

    test.each([[undefined], [['*']], [['group:clerks']], [['requester', 'group:clerks', `!token:${role}`]]])(
      'for %j waits for a clerk, even if the page sends a decision',
      async (answerers) => {
        const { page, fetch, task } = await chat(answerers);
        expect([page.turnState, page.answer]).toEqual(['waiting', []]);
        const found = (await clerk.getTask(task))!;
        const { number } = found.question ?? found.subtaskQuestions[0]!;
        const id = `${task.id}:${number}`;
        const part = { type: 'tool-refund', toolCallId: id, input: {}, state: 'approval-responded' };
        const messages = structuredClone(page.messages);
        messages[1]!.parts = [{ ...part, approval: { id, approved: true } }];
        const other = new Page(fetch, page.id, messages);
        void other.sendMessage();
        await until(() => other.status === 'streaming');

        await clerk.answer(task, false, { question: number });
        await until(() => page.turnState === 'succeeded' && other.turnState === 'succeeded');
        expect([page.answer, other.answer]).toEqual([['false'], ['false']]);
      },
    );
  });
}
