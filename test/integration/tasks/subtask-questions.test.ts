/** The questions of descendants, together with storage, placement rules and a policy. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { Admin, connect } from '../../../src/client/index.ts';
import { oneBrokerOnNats } from '../../conformance/deployment.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';

const ROOT = { mailbox: 'type:lead', id: 'root' };

const { start } = brokers();
const hubAt = ({ embedded }: TestBroker, token?: string) =>
  connect({ address: `127.0.0.1:${embedded.grpcPort}`, token, env: {}, logger: false });

test('megabytes of questions are all listed and answered after a restart and a migration', async () => {
  const ids = Array.from({ length: 20 }, (_, number) => `child-${number}`);
  const deployment = await oneBrokerOnNats({ shards: 4, data: { log: 'jetstream', cacheBytes: '1MiB' } });
  await using _removal = { [Symbol.asyncDispose]: () => deployment.remove() };
  const broker = deployment.near;
  const first = await hubAt(broker);
  await first.publish({ to: ROOT.mailbox, id: ROOT.id });
  await first.work('type:child', ({ id }, { suspend }) => suspend(id.padEnd(200_000, '.')));
  for (const id of ids) await first.publish({ to: 'type:child', id, parent: ROOT });
  await until(async () => (await first.getTask(ROOT))?.subtaskQuestions.length === ids.length);
  await first.close();
  await broker.restart();

  await using hub = await hubAt(broker);
  const rules = ['lead', 'child'].map(
    (value) => ({ pool: 'default', match: { case: 'taskTypes', value }, spread: 4 }) as const,
  );
  await hub.call(Admin.method.setPlacement, { rules });
  await until(async () => (await hub.getTask(ROOT))?.mailbox !== ROOT.mailbox);
  const answers = new Map<string, string>();
  await hub.work('type:child', ({ id }, { inputs }) => void answers.set(id, inputs[0]!.text()));
  for (let open = ids.length; open > 0; open--) {
    const { subtaskQuestions } = (await hub.getTask(ROOT))!;
    expect(subtaskQuestions).toHaveLength(open);
    const { number, content } = subtaskQuestions[0]!;
    await hub.answer(ROOT, content.text().replaceAll('.', ''), { question: number });
  }
  await until(() => answers.size === ids.length);
  expect(answers).toEqual(new Map(ids.map((id) => [id, id])));
});

test("the root's requester answers a descendant in a mailbox that it may not use, and nobody else does", async () => {
  const { dir } = await start();
  const [tokensFile, policyFile] = [join(dir, 'tokens'), join(dir, 'policy.yaml')];
  const names = ['ann', 'bob', 'worker'];
  const tokenOf = (name: string) => name.padEnd(32, '-');
  writeFileSync(tokensFile, names.map((name) => `${tokenOf(name)} ${name}\n`).join(''));
  const rules = [
    ...names.map((name) => ({ who: [`token:${name}`], be: [name] })),
    { who: ['token:ann', 'token:bob'], publish: [ROOT.mailbox] },
    { who: ['token:worker'], work: [ROOT.mailbox, 'type:child'], publish: ['type:child'] },
  ];
  writeFileSync(policyFile, JSON.stringify({ rules }));
  const broker = await start({ auth: { tokensFile, policyFile } });
  await using ann = await hubAt(broker, tokenOf('ann'));
  await using bob = await hubAt(broker, tokenOf('bob'));
  await using worker = await hubAt(broker, tokenOf('worker'));
  await worker.work(
    'type:child',
    (_task, { ask }) => ask('refund?', { answer: {}, answerers: ['requester'] }),
    {
      agent: 'worker',
    },
  );
  await worker.work(
    ROOT.mailbox,
    (_task, { request }) => request({ to: 'type:child', requester: 'worker' }),
    { agent: 'worker' },
  );
  const result = ann.request({ to: ROOT.mailbox, id: ROOT.id, requester: 'ann' });
  await until(async () => (await ann.getTask(ROOT).catch(() => undefined))?.subtaskQuestions.length === 1);
  expect(await worker.getTask(ROOT)).toMatchObject({ state: 'running', subtaskQuestions: [] });
  for (const other of [bob, worker])
    await expect(other.answer(ROOT, 'no')).rejects.toMatchObject({
      code: expect.stringMatching(/^(not_found|permission)$/),
    });
  await ann.answer(ROOT, 'yes');
  expect((await result).text()).toBe('yes');
});
