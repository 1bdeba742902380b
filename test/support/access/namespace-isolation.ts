import { expect } from '@jest/globals';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { EventBus } from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { Agent } from '../clients/agent.ts';
import type { TestBroker } from '../brokers/broker.ts';
import { until } from '../inbox.ts';

const ACME = 'token-of-acme-inc';
const GLOBEX = 'token-of-globex-corp';
const DEFAULT_TOKEN = 'token-of-the-default-one';

/** Tokens of two namespaces, of the default one, and of an administrator. */
export const TOKENS = {
  ACME,
  GLOBEX,
  NOBODY: DEFAULT_TOKEN,
  ROOT: 'token-of-the-administrator',
  /** The lines of a token file. */
  lines: [
    `${ACME} agent namespace=acme`,
    `${GLOBEX} agent namespace=globex`,
    `${DEFAULT_TOKEN} agent`,
    'token-of-the-admin-of-acme boss namespace=acme',
  ].join('\n'),
};

/** The metadata of a call with this token. */
export function as(token: string): Record<string, string> {
  return { authorization: `Bearer ${token}` };
}

/**
 * Checks that two namespaces and the default one can do the same things at the same time, with the same names and ids,
 * and that each sees only its own. `near` and `far` may be two brokers of one cluster.
 */
export async function checkNamespaceIsolation(near: TestBroker, far: TestBroker): Promise<void> {
  const namespaceTokens = [ACME, GLOBEX, DEFAULT_TOKEN];
  const payloadOf = (token: string): Uint8Array => Buffer.from(`secret of ${token}`);
  const textOf = (payload: Uint8Array | undefined): string => Buffer.from(payload ?? []).toString();
  const parties = await Promise.all(
    namespaceTokens.map(async (token) => {
      const planner = await Agent.connect(near, {}, token);
      const worker = await Agent.connect(far, {}, token);
      await planner.attach(1, 'reply:planner', { agent: 'planner' });
      await worker.attach(1, 'worker');
      await worker.attach(2, 'type:ocr', { agent: 'worker' });
      return { token, planner, worker };
    }),
  );
  const everywhere = namespaceTokens.length;
  await until(() => [near, far].every(({ broker }) => broker.phase === 'ready'));

  const watch = (token: string, after = '') =>
    near.call(Broker.method.watchTasks, { mailbox: 'worker', after }, as(token));
  const watching = await Promise.all(namespaceTokens.map((token) => watch(token)));

  // The same ids in the same mailboxes are no duplicates, because the namespaces differ.
  for (const { token, planner } of parties) {
    const task = { requester: 'planner', payload: payloadOf(token) };
    const ack = await planner.publish([
      { to: 'worker', id: 'job', ...task },
      { to: 'type:ocr', id: 'scan', ...task },
    ]);
    expect(ack.refused).toEqual([]);
  }
  for (const { token, worker } of parties) {
    const deliveries = await worker.deliveries.take(2);
    expect(
      deliveries.map(({ task }) => [task?.to, task?.id, task?.requester, textOf(task?.payload)]).sort(),
    ).toEqual([
      ['type:ocr', 'scan', 'planner', `secret of ${token}`],
      ['worker', 'job', 'planner', `secret of ${token}`],
    ]);
    // While the task runs, each namespace finds and lists only its own.
    for (const broker of [near, far]) {
      const { task } = await broker.call(
        Broker.method.getTask,
        { taskId: 'job', includeTask: true },
        as(token),
      );
      expect([task?.mailbox, task?.requester, textOf(task?.task?.payload)]).toEqual([
        'worker',
        'planner',
        `secret of ${token}`,
      ]);
      const listed = await broker.call(Broker.method.listTasks, { mailbox: 'worker' }, as(token));
      expect(listed.tasks.map(({ id, mailbox }) => [id, mailbox])).toEqual([['job', 'worker']]);
    }
    const job = deliveries.find(({ task }) => task?.id === 'job')!;
    worker.send({ progress: [{ lease: job.lease, percent: 50, message: token }] });
    const progress = await parties.find((one) => one.token === token)!.planner.progresses.next();
    expect([progress.to, progress.requester, progress.executor, progress.message]).toEqual([
      'worker',
      'planner',
      'worker',
      token,
    ]);
    for (const { lease } of deliveries) worker.complete(lease, { payload: payloadOf(token) });
  }
  for (const { token, planner } of parties) {
    const results = (await planner.deliveries.take(2)).map(({ result }) => result);
    expect(
      results.map((one) => [one?.to, one?.requester, one?.executor, textOf(one?.payload)]).sort(),
    ).toEqual([
      ['type:ocr', 'planner', 'worker', `secret of ${token}`],
      ['worker', 'planner', 'worker', `secret of ${token}`],
    ]);
  }

  for (const [at, token] of namespaceTokens.entries()) {
    const { events } = await watch(token, watching[at]!.next);
    expect(events.map(({ mailbox, requester, executor }) => [mailbox, requester, executor])).toEqual([
      ['worker', 'planner', ''],
      ['worker', 'planner', 'worker'],
      ['worker', 'planner', 'worker'],
    ]);
    expect([events[0]!.task?.to, textOf(events[0]!.task?.payload)]).toEqual([
      'worker',
      payloadOf(token).toString(),
    ]);
  }

  // A broadcast reaches only the agents of its own namespace, and counts only them.
  await until(async () => {
    const ack = await parties[0]!.planner.publish([{ to: '*', id: `hear-${Math.random()}` }]);
    const [recipient] = ack.recipients;
    await parties[0]!.worker.deliveries.next(({ task }) => task?.to === '*');
    return recipient?.count === 1;
  });
  for (const { worker } of parties.slice(1)) expect(worker.deliveries.pending).toEqual([]);

  // The same holds for the event bus.
  const streams = namespaceTokens.map((token) =>
    far.subscribe(EventBus.method.subscribeToTasks, { agentId: 'legacy' }, { metadata: as(token) }),
  );
  const legacy = (): number =>
    [...far.broker.sessions.values()].filter(({ client }) => client === 'eventbus tasks').length;
  await until(() => legacy() === everywhere);
  for (const token of namespaceTokens) {
    await near.call(
      EventBus.method.publishTask,
      {
        task: {
          taskId: 'old',
          taskType: token,
          requesterAgentId: 'asker',
          responderAgentId: 'legacy',
        },
      },
      as(token),
    );
  }
  for (const [at, stream] of streams.entries()) {
    expect(await stream.next()).toMatchObject({
      taskId: 'old',
      taskType: namespaceTokens[at],
      requesterAgentId: 'asker',
    });
    expect(stream.pending).toEqual([]);
    stream.cancel();
  }

  // Administrators see only their own namespace, too.
  const list = { prefix: '', pageSize: 1000 };
  const inAcme = { ...as(TOKENS.ROOT), 'agenthub-namespace': 'acme' };
  for (const metadata of [as(TOKENS.ROOT), inAcme]) {
    const { mailboxes } = await near.call(Admin.method.listMailboxes, list, metadata);
    const names = mailboxes.map(({ mailbox }) => mailbox);
    expect(new Set(names).size).toBe(names.length);
    expect(names).toEqual(expect.arrayContaining(['reply:planner', 'type:ocr', 'worker']));
    const { agents } = await near.call(Admin.method.listAgents, list, metadata);
    expect(agents.map(({ agent, mailbox }) => `${agent} ${mailbox}`).sort()).toEqual([
      'planner reply:planner',
      'worker type:ocr',
      'worker worker',
    ]);
  }
  await until(async () => {
    const { agents, accepted } = await near.call(Admin.method.stats, { cluster: true }, inAcme);
    return agents === 2 && accepted > 3n;
  });
  for (const { planner, worker } of parties) await Promise.all([planner.drop(), worker.drop()]);
}
