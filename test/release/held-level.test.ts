import { expect, test } from '@jest/globals';
import { Broker } from '../../src/client/index.ts';
import { FEATURE_LEVEL_ENV } from '../../src/config/keys.ts';
import { FEATURE_LEVEL } from '../../src/wire/feature-level.ts';
import { TestTerminal } from '../support/brokers/terminal.ts';
import { FeatureData, featuresOf } from './feature-data.ts';
import { poll } from './polling.ts';
import type { BrokerProcess } from './sandbox.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import { end, untilState } from './task-views.ts';
import type { Version } from './versions.ts';
import { CURRENT, LAST_RELEASE as release } from './versions.ts';

/** Brokers of both versions get the variable, as they do from the operator. */
const HELD = { [FEATURE_LEVEL_ENV]: `${release.level}` };
const RUNS = ['a', 'b', 'c', 'd'].map((mailbox) => ({ mailbox, id: 'run' }));

async function description({ grpc }: BrokerProcess): Promise<string> {
  return (await new TestTerminal().run('--broker', grpc, 'cluster', 'describe')).stdout;
}

/** Connects a worker whose tasks have a step, a sub-task and a question. `paid` lists the work that has run. */
async function agent(version: Version, { grpc }: BrokerProcess, paid: string[]) {
  const hub = await version.connect(grpc, 'agent');
  await hub.work('tool', (task) => void paid.push(`tool ${task.text()}`));
  for (const { mailbox } of RUNS) {
    await hub.work(mailbox, async (_, { step, request, ask }) => {
      const draft = await step('model', () => {
        paid.push(`model ${mailbox}`);
        return `draft ${mailbox}`;
      });
      await request({ to: 'tool', payload: mailbox });
      await ask('OK?', { answer: {} });
      return draft;
    });
  }
  return hub;
}

async function expectRollback(count: number): Promise<void> {
  await using sandbox = new Sandbox(HELD);
  using data = await FeatureData.open(release);
  const log = count === 1 ? [] : ['--data-log', 'jetstream', '--nats-servers', await sandbox.nats()];
  const serve = (version: Version, ...flags: string[]) =>
    sandbox.serve(version.cli, '--shards', '4', '--session-grace-ms', '2s', ...log, ...data.flags, ...flags);
  const brokers = await Promise.all(Array.from({ length: count }, () => serve(release)));
  const replaceAll = async (version: Version, ...flags: string[]): Promise<BrokerProcess> => {
    for (const [index, broker] of brokers.entries()) {
      expect(await broker.stop('SIGTERM')).toBe(0);
      brokers[index] = await serve(version, ...flags);
    }
    return brokers[0]!;
  };
  const paid: string[] = [];

  const upgraded = await replaceAll(CURRENT);
  await data.store(upgraded, featuresOf(release), 1);
  {
    await using hub = await agent(CURRENT, upgraded, paid);
    for (const { mailbox, id } of RUNS) await hub.publish({ to: mailbox, id, retain: true, requester: '' });
    for (const run of RUNS) {
      await poll(async () => {
        await untilState(hub, run, 'suspended');
        return (await hub.getTask(run))?.question !== undefined;
      });
    }
  }
  expect(await description(upgraded)).toContain(`${release.level}, held by cluster.featureLevel`);

  const rolledBack = await replaceAll(release);
  data.omit('reportedCost');
  await data.expectIntact(rolledBack);
  await data.expectToResume(rolledBack);
  {
    await using hub = await agent(release, rolledBack, paid);
    for (const run of RUNS) {
      await hub.answer(run, 'yes');
      expect((await end(hub, run)).text()).toBe(`draft ${run.mailbox}`);
    }
  }
  expect(paid.sort()).toEqual(RUNS.flatMap(({ mailbox }) => [`model ${mailbox}`, `tool ${mailbox}`]).sort());

  const raised = await replaceAll(CURRENT, '--cluster-feature-level', `${FEATURE_LEVEL}`);
  {
    await using hub = await CURRENT.connect(raised.grpc, 'probe');
    await poll(
      async () => (await hub.call(Broker.method.describeCluster, {})).featureLevel === FEATURE_LEVEL,
    );
  }
  expect(await description(await replaceAll(CURRENT))).toContain(
    `${FEATURE_LEVEL}, which cluster.featureLevel (${release.level}) can't lower`,
  );
}

test(
  `a single broker with a held level returns to ${release.name} with all its tasks`,
  () => expectRollback(1),
  TIMEOUT_MS,
);

test(
  `a fully upgraded cluster with a held level returns to ${release.name} with all its tasks`,
  () => expectRollback(2),
  TIMEOUT_MS,
);

test(
  'with a held level, the last old broker joins again after it has missed its heartbeats',
  async () => {
    await using sandbox = new Sandbox(HELD);
    const flags = ['--data-log', 'jetstream', '--nats-servers', await sandbox.nats(), '--shards', '2'];
    const old = await sandbox.serve(release.cli, ...flags);
    await using hub = await CURRENT.connect((await sandbox.serve(CURRENT.cli, ...flags)).grpc, 'observer');
    const untilShards = (expected: string) =>
      poll(
        async () =>
          (await hub.call(Broker.method.describeCluster, {})).brokers.map(({ shards }) => shards).join() ===
          expected,
      );
    await untilShards('1,1');
    void old.stop('SIGSTOP');
    await untilShards('2');
    void old.stop('SIGCONT');
    await untilShards('1,1');
    expect(await hub.call(Broker.method.describeCluster, {})).toMatchObject({
      featureLevel: release.level,
      heldLevel: release.level,
    });
  },
  TIMEOUT_MS,
);
