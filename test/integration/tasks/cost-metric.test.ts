/** `agenthub_mailbox_cost_total` */
import { expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { Agent } from '../../support/clients/agent.ts';
import { Holder } from '../../support/clients/stream-clients.ts';
import { until } from '../../support/inbox.ts';

const { start } = brokers();
const SERIES = /^agenthub_mailbox_cost_total\{namespace="(.*)",mailbox="(.*)"\} ([1-9]\d*)$/gm;

const hubOf = ({ embedded }, namespace?: string) =>
  connect({ address: `127.0.0.1:${embedded.grpcPort}`, namespace, env: {}, logger: false });

async function costs({ embedded, broker }) {
  await until(() => broker.owners.every(({ log }) => log.logWriter.idle));
  const text = await (await fetch(`http://127.0.0.1:${embedded.httpPort}/metrics`)).text();
  return Array.from(text.matchAll(SERIES), (match) => match.slice(1).join(' ')).sort();
}

test('cost counts once in its own mailbox, across retries, suspensions and a restart', async () => {
  const broker = await start({ data: { log: 'file', sync: 'none' } });
  await using hub = await hubOf(broker);
  await hub.work('type:tool', (_task, { reportCost }) => reportCost(7));
  await hub.work('type:turn', async (_task, { step, request, ask, reportCost, attempt }) => {
    await step('estimated', () => {}, { cost: 100 });
    await request({ to: 'type:tool', cost: 50 });
    await ask('Go on?', { answer: {} });
    reportCost(1);
    if (attempt === 1) throw new Error('again');
  });
  await hub.request({ to: 'type:turn', backoffMs: 1 }, { onQuestion: () => 'yes' });
  expect(await costs(broker)).toEqual(['default type:tool 7', 'default type:turn 102']);
  await hub.close();
  await broker.restart();
  expect(await costs(broker)).toEqual([]);
});

test('a repeated report counts once, also after a cancellation', async () => {
  const broker = await start();
  const agent = await Agent.connect(broker, { readsJournals: true });
  await agent.publish([{ to: 'type:turn', id: 't' }]);
  await agent.attach(1, 'type:turn');
  const holder = await Holder.next(agent, 'type:turn');
  for (const cost of [5, 5, 3]) await holder.write({ cost });
  expect(await costs(broker)).toEqual(['default type:turn 5']);
  await broker.call(Broker.method.cancelTask, { mailbox: 'type:turn', taskId: 't' });
  for (const cost of [8, 8, 9]) await holder.write({ cost });
  expect(await costs(broker)).toEqual(['default type:turn 9']);
});

test('namespaces have their own series, and unlisted and further mailboxes share one', async () => {
  const broker = await start({ metrics: { maxMailboxes: 2 } });
  for (const [to, cost, namespace] of [
    ['private', 1],
    ['type:a', 2],
    ['type:a', 4, 'acme'],
    ['type:b', 8],
  ]) {
    await using hub = await hubOf(broker, namespace);
    await hub.work(to, (_task, { reportCost }) => reportCost(cost));
    await hub.request({ to });
  }
  expect(await costs(broker)).toEqual(['acme type:a 4', 'default type:a 2', 'other other 9']);
});
