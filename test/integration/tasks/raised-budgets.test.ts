/** A replay that raises the budget of a dead letter. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { Admin, connect, PermanentError } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { backUpToPipe, restoreFromPipe } from '../../support/clients/backup.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { longTest } from '../../support/full-form.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';

const { start } = brokers();
const { start: startCluster } = clusters();
const nats = new NatsFixtures();

const [ROOTS, CHILDREN] = ['type:research', 'type:search'];
const ROOT = { mailbox: ROOTS, id: 'r' };
const REPLAY = `/v1/mailboxes/${ROOTS}/dead-letters/replay`;

const addressOf = (broker) => `127.0.0.1:${broker.embedded.grpcPort}`;
const flagsOf = (broker) => ['--broker', addressOf(broker)];
const hubOf = (broker, more = {}) => connect({ address: addressOf(broker), env: {}, logger: false, ...more });
const cli = (broker, command) => new TestTerminal().run(...flagsOf(broker), ...command.split(' '));
const replay = (hub, budget, more = {}) =>
  hub.call(Admin.method.replayDeadLetters, { mailbox: ROOTS, budget: BigInt(budget), ...more });
const reaches = (hub, state, task = ROOT) => until(async () => (await hub.getTask(task))?.state === state);
const deadIn = (hub, mailbox) => Array.fromAsync(hub.listTasks({ mailbox, states: ['dead'] }));

/** A tree costs 160: a step of the root, two nested steps of its child, and another step of the root. */
async function research(hub, ownBudget?: () => number) {
  const paid: string[] = [];
  const pay = (step, name) => step(name, () => void paid.push(name), { cost: 40 });
  await hub.work(CHILDREN, (_task, { step }) =>
    step('agent', () => pay(step, 'find').then(() => pay(step, 'read')), { retry: { maxAttempts: 3 } }),
  );
  await hub.work(ROOTS, async (task, { step, request }) => {
    await pay(step, 'plan');
    await request(
      { to: CHILDREN, budget: ownBudget?.() },
      { key: 'search', detached: ownBudget !== undefined },
    );
    await pay(step, 'write');
    return task.budget;
  });
  return paid;
}

/** Leaves dead roots that have spent 80 of 100, and no worker. */
async function exhaust(broker, ids = ['r'], fields = {}) {
  await using hub = await hubOf(broker);
  await research(hub);
  for (const id of ids)
    await expect(hub.request({ to: ROOTS, id, budget: 100, ...fields })).rejects.toThrow(
      'with a higher budget',
    );
}

/** The roots must end with a budget of 160, and pay only for their remaining steps. */
async function expectCompletion(broker, ids = ['r']) {
  await using hub = await hubOf(broker);
  for (const id of ids) expect((await hub.taskTree({ ...ROOT, id })).budget).toBe(160);
  const paid = await research(hub);
  for (const id of ids) {
    await reaches(hub, 'succeeded', { ...ROOT, id });
    expect((await Array.fromAsync(hub.events({ ...ROOT, id }))).at(-1).result.json()).toBe(160);
    expect((await hub.taskTree({ ...ROOT, id })).budget).toBe(160);
  }
  expect(paid.sort()).toEqual(ids.flatMap(() => ['read', 'write']).sort());
}

describe('a raised budget', () => {
  test('continues a tree as task why advises, and limits the tree again', async () => {
    const broker = await start();
    await exhaust(broker);
    await using hub = await hubOf(broker);
    const paid = await research(hub);
    const advice = async () => /above (\d+): agenthub (.*)/.exec((await cli(broker, 'task why r')).stdout)!;
    expect(await cli(broker, (await advice())[2].replace('<total>', '159'))).toMatchObject({ code: 0 });
    await reaches(hub, 'dead');
    expect([paid, (await advice())[1]]).toEqual([['read'], '159']);

    const http = new HttpClient(broker.embedded.httpPort);
    expect((await http.post(`${REPLAY}?budget=${2 ** 40}`)).json).toEqual({ replayed: 1 });
    await reaches(hub, 'succeeded');
    expect(paid).toEqual(['read', 'write']);
    expect((await http.get(`/v1/mailboxes/${ROOTS}/tasks/r?payload=true`)).json.budget).toBe(2 ** 40);
    expect((await cli(broker, `task tree r --mailbox ${ROOTS}`)).stdout).toContain(
      '160 of a budget of 1,099,511,627,776',
    );
    await until(async () =>
      (await Array.fromAsync(hub.search({ mailbox: ROOTS }))).some(({ task }) => task.budget === 2 ** 40),
    );
  });

  test.each([
    ['steps', (step, key, body) => step('tool', body, { key, retry: false })],
    ['steps with tries', (step, key, body) => step('tool', body, { key, retry: { maxAttempts: 3 } })],
    ['requests', (_step, _key, body) => body()],
  ])('continues all children, although the errors of their %s were caught', async (_, run) => {
    await using hub = await hubOf(await start());
    const reports = [];
    await hub.work(CHILDREN, (_task, { step }) => step('model', () => 'found', { cost: 40 }));
    await hub.work(ROOTS, async (_task, { step, request }) => {
      const search = (key) => run(step, key, async () => (await request({ to: CHILDREN }, { key })).text());
      const found = await Promise.all([...'abc'].map((key) => search(key).catch(() => 'nothing')));
      await step('model', () => reports.push(found), { cost: 40 });
    });
    await expect(hub.request({ to: ROOTS, id: 'r', budget: 10 })).rejects.toThrow('with a higher budget');
    await expect(replay(hub, 160)).rejects.toThrow('needs a confirmation');
    await replay(hub, 160, { confirm: true });
    await reaches(hub, 'succeeded');
    expect(reports).toEqual([['found', 'found', 'found']]);
  });

  test('of a task without steps admits a child, and stays in a later replay', async () => {
    await using hub = await hubOf(await start());
    const budgets = [];
    await hub.work(CHILDREN, () => {});
    await hub.work(ROOTS, async (task, { request }) => {
      if (budgets.push(task.budget) === 2) throw new PermanentError('a bug');
      await request({ to: CHILDREN, cost: 50 });
    });
    await hub.publish({ to: ROOTS, id: 'r', budget: 10 });
    for (const budget of [50, 0]) {
      await reaches(hub, 'dead');
      await replay(hub, budget);
    }
    await reaches(hub, 'succeeded');
    expect(budgets).toEqual([10, 50, 50]);
  });

  test.each([
    [10, 'dead', 50],
    [80, 'succeeded', 80],
    [0, 'succeeded', undefined],
  ])(
    'of a detached child is not lowered when its replayed parent gives it %d',
    async (given, state, expected) => {
      await using hub = await hubOf(await start(), { namespace: 'acme' });
      let budget = 10;
      const paid = await research(hub, () => budget);
      await hub.publish({ to: ROOTS, id: 'r' });
      await reaches(hub, 'dead');
      const child = { mailbox: CHILDREN, id: (await deadIn(hub, CHILDREN))[0].id };
      await replay(hub, 50, { mailbox: CHILDREN });
      await reaches(hub, 'dead', child);
      budget = given;
      await replay(hub, 0);
      await reaches(hub, state);
      expect((await hub.taskTree(child)).budget).toBe(expected);
      expect(paid.filter((name) => name === 'find')).toHaveLength(1);
    },
  );

  test('survives offloading, a checkpoint and a restart', async () => {
    const broker = await start({ shards: 1, data: { log: 'file', sync: 'none', cacheBytes: '1MiB' } });
    const payload = Buffer.alloc(200_000);
    await exhaust(broker, ['r'], { payload });
    await replay(broker, 160);
    await using hub = await hubOf(broker);
    const [{ state }] = broker.broker.owners;
    const raisedAt = state.sequence;
    for (let count = 0; count < 8; count++) await hub.publish({ to: 'filler', contextId: 'filler', payload });
    const slot = [...state.tasks.slots()].find((one) => state.streams.get(one)?.ledger?.budget);
    await until(() => state.offloaded.lengthOf(slot) > 0);
    // An erasure copies all tasks forward, and truncates the log.
    await hub.erase({ contextId: 'filler' }, { until: 'done' });
    expect(state.truncationPoint()).toBeGreaterThan(raisedAt);
    await hub.close();
    await broker.restart();
    await expectCompletion(broker);
  });

  test('is restored from a backup', async () => {
    const [source, target] = [await start(), await start({ shards: 3 })];
    await exhaust(source);
    await replay(source, 160);
    const { bytes } = await backUpToPipe(flagsOf(source));
    expect(await restoreFromPipe(bytes, flagsOf(target))).toMatchObject({ code: 0 });
    await expectCompletion(target);
  });

  longTest('survives a migration, and the loss of one of three brokers', async () => {
    const all = (await startCluster(await nats.server(), 3, { shards: 6 })).brokers;
    await until(() => all.every(({ broker }) => broker.owners.length === 2));
    const owner = all.find(({ broker }) => broker.ownerOf(ROOTS));
    const [one, other] = all.filter((each) => each !== owner);
    const ids = [...'abcd'];
    await exhaust(one, ids);
    await expect(replay(one, 100)).rejects.toThrow("can't help 4 dead letters");
    expect(await replay(one, 160)).toMatchObject({ replayed: 4n, budget: 160n });
    const rules = [{ pool: 'default', match: { case: 'taskTypes', value: '*' }, spread: 4 }];
    await one.call(Admin.method.setPlacement, { rules });
    await until(async () => {
      const { tasks } = await one.call(Broker.method.listTasks, { mailbox: ROOTS });
      return tasks.filter(({ mailbox }) => mailbox.includes('~')).length === ids.length;
    });
    await owner.stop();
    await until(() => one.broker.owners.length + other.broker.owners.length === 6);
    const reported = () =>
      [one, other].reduce((sum, { broker }) => sum + broker.metrics.cost.of('default', ROOTS).value, 0);
    expect(reported()).toBe(0);
    await expectCompletion(other, ids);
    expect(reported()).toBe(40 * ids.length);
  });
});

describe('a budget is refused', () => {
  async function failAfterSpending(hub, tasks) {
    const worker = await hub.work(ROOTS, async (task, { step, reportCost }) => {
      if (task.json() > 0) await step('call', () => reportCost(task.json()));
      throw new PermanentError('failed');
    });
    for (const [id, budget, payload] of tasks)
      await expect(hub.request({ to: ROOTS, id, budget, payload })).rejects.toThrow('failed');
    await worker.close();
  }

  test("for the tasks that it can't help, and the others are replayed", async () => {
    const broker = await start();
    await using hub = await hubOf(broker);
    await failAfterSpending(hub, [
      ['none', 0, 5],
      ['higher', 200, 5],
      ['overspent', 100, 200],
      ['r', 100, 199],
    ]);
    const http = new HttpClient(broker.embedded.httpPort);
    expect((await http.post(`${REPLAY}?budget=200`)).json).toMatchObject({
      status: 409,
      field: 'budget',
      detail: expect.stringContaining("replayed 1, but this budget can't help 3 dead letters"),
    });
    const { code, stderr } = await cli(broker, `dead replay ${ROOTS} none higher overspent --budget 200`);
    expect(code).toBe(5);
    expect(stderr).toMatch(/no budget to raise.*used 5 of its budget of 200.*used 200 of its budget of 100/s);
    for (const budget of ['0', '-1', '1.5', 2 ** 53]) {
      expect((await http.post(`${REPLAY}?budget=${budget}`)).json.status).toBe(400);
      expect((await cli(broker, `dead replay ${ROOTS} --all --budget ${budget}`)).stderr).toContain(
        '--budget',
      );
    }
    await expect(replay(hub, 2 ** 53)).rejects.toMatchObject({ code: 'invalid', field: 'budget' });
    expect(await deadIn(hub, ROOTS)).toHaveLength(3);
  });

  test('for a sub-task, with the name of its root', async () => {
    const broker = await start();
    await exhaust(broker);
    await using hub = await hubOf(broker);
    const [{ id }] = await deadIn(hub, CHILDREN);
    await expect(replay(hub, 160, { mailbox: CHILDREN, taskIds: [id] })).rejects.toThrow(
      `replay r in ${ROOTS}`,
    );
    expect(await replay(hub, 160, { mailbox: CHILDREN })).toMatchObject({ replayed: 0n, skipped: 1n });
  });

  test('to the agent of the mailbox, and is audited for those who may raise it', async () => {
    const dir = mkdtempSync(join(tmpdir(), 'agenthub-budgets-'));
    using cleanup = new DisposableStack();
    cleanup.defer(() => rmSync(dir, { recursive: true }));
    const grants = {
      agent: { be: ['writer'] },
      manager: { manage: ['writer'] },
      operator: { admin: ['replayDeadLetters'] },
    };
    const auth = { tokensFile: join(dir, 'tokens'), policyFile: join(dir, 'policy.yaml') };
    const rules = Object.entries(grants).map(([name, grant]) => ({ who: [`token:${name}`], ...grant }));
    writeFileSync(
      auth.tokensFile,
      Object.keys(grants)
        .map((name) => `the-secret-token-of-${name} ${name}`)
        .join('\n'),
    );
    writeFileSync(auth.policyFile, JSON.stringify({ rules }));
    const lines = [];
    const logger = { ...silent, info: (fields) => lines.push(JSON.stringify(fields)), child: () => logger };
    const broker = await start({ auth }, logger);
    const run = (name, flag = '') =>
      cli(broker, `--token the-secret-token-of-${name} dead replay writer --all${flag}`);
    expect(await run('agent')).toMatchObject({ code: 0 });
    expect((await run('agent', ' --budget 7')).stderr).toContain('replayDeadLetters');
    for (const name of ['manager', 'operator']) {
      expect(await run(name, ' --budget 7')).toMatchObject({ code: 0 });
      expect(lines.filter((line) => line.includes(name))).toContainEqual(
        expect.stringContaining('writer (budget 7)'),
      );
    }
  });
});
