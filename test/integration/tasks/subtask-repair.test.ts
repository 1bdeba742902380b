/** The replay of a sub-task whose root has ended, and what a tree shows. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { Admin, connect, PermanentError } from '../../../src/client/index.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { Agent } from '../../support/clients/agent.ts';
import { backUpToPipe, restoreFromPipe } from '../../support/clients/backup.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';

const { start } = brokers();

const [BATCH, DOC, PAGE] = ['type:batch', 'type:doc', 'type:page'];
const ROOT = { mailbox: BATCH, id: 'b' };

const addressOf = (broker) => `127.0.0.1:${broker.embedded.grpcPort}`;
const cli = (broker, command) => new TestTerminal().run('--broker', addressOf(broker), ...command.split(' '));

/** A batch of documents. A document pays 10, requests its `pages`, and stores. What is in `broken` fails. */
async function service(broker, options = {}) {
  const hub = await connect({ address: addressOf(broker), env: {}, logger: false, ...options });
  const state = {
    broken: new Set(['bad']),
    pages: [] as string[],
    runs: [] as string[],
    keys: new Set<string>(),
  };
  const store = (step, name) =>
    step('store', ({ idempotencyKey }) => {
      state.keys.add(`${name} ${idempotencyKey}`);
      if (state.broken.has(name)) throw new PermanentError('a bug');
      state.runs.push(`store ${name}`);
    });
  const pay = ({ step, reportCost }, name) =>
    step(
      'pay',
      () => {
        reportCost(10);
        state.runs.push(`pay ${name}`);
      },
      { cost: 10 },
    );
  const work = async () => {
    await hub.work(PAGE, async (task, context) => {
      await pay(context, task.text());
      await store(context.step, task.text());
    });
    await hub.work(DOC, async (task, context) => {
      await pay(context, task.text());
      for (const page of state.pages) await context.request({ to: PAGE, payload: page }, { key: page });
      await store(context.step, task.text());
      return { budget: task.budget, deadlineMs: task.deadlineMs, detached: task.parent.detached };
    });
    await hub.work(BATCH, async (task, { request, publish }) => {
      const { documents = ['bad'], mode = 'catch', child = {} } = task.json();
      for (const key of documents) {
        const sent = (mode === 'publish' ? publish : request)({ to: DOC, payload: key, ...child }, { key });
        await (mode === 'throw' ? sent : sent.catch(() => {}));
      }
    });
  };
  await work();
  const dead = (mailbox = DOC) => Array.fromAsync(hub.listDeadLetters(mailbox));
  return {
    hub,
    state,
    dead,
    /** Runs the batch, and returns the first dead document. */
    async fail(payload = {}, fields = {}) {
      await hub.request({ to: BATCH, id: 'b', payload, ...fields }).catch(() => {});
      await until(async () => (await dead()).length > 0);
      return { mailbox: DOC, id: (await dead())[0].id };
    },
    async resultOf(task) {
      await until(async () => (await hub.getTask(task))?.state === 'succeeded');
      return (await hub.getTask({ ...task, includeResult: true })).result.json();
    },
    rows: async (task = ROOT) =>
      (await hub.taskTree(task)).tasks.map(
        ({ key, state, detached, totalCost }) =>
          `${key ?? 'root'} ${state}${detached ? ' detached' : ''} ${totalCost}`,
      ),
    [Symbol.asyncDispose]: () => hub.close(),
  };
}

describe('a sub-task whose root has succeeded', () => {
  test('continues by itself after its finished steps, also after a restart', async () => {
    const broker = await start({ data: { log: 'file' } });
    let doc;
    let before;
    {
      await using first = await service(broker);
      doc = await first.fail({ documents: ['good', 'bad'] });
      expect((await cli(broker, `task why ${doc.id} --mailbox ${DOC}`)).stdout).toContain(
        `without its parent: agenthub dead replay ${DOC} ${doc.id}`,
      );
      await first.hub.pause(DOC);
      expect(await cli(broker, `dead replay ${DOC} --all`)).toMatchObject({ code: 0, stderr: '' });
      before = [...first.state.keys].filter((key) => key.startsWith('bad'));
    }
    await broker.restart();
    await using app = await service(broker);
    app.state.broken.clear();
    await app.hub.resume(DOC);
    expect(await app.resultOf(doc)).toMatchObject({ detached: true });
    expect([app.state.runs, [...app.state.keys]]).toEqual([['store bad'], before]);
    expect(await app.rows()).toEqual(['root succeeded 20', 'good succeeded 10', 'bad succeeded detached 10']);
    const { mailboxes } = await app.hub.call(Admin.method.listMailboxes, { prefix: 'reply:' });
    expect(mailboxes.filter(({ queued }) => queued > 0n)).toEqual([]);
  });

  test('takes its own sub-tasks along, which continue with it, in any namespace', async () => {
    const broker = await start();
    await using app = await service(broker, { namespace: 'acme' });
    Object.assign(app.state, { pages: ['one', 'two'], broken: new Set(['two']) });
    const doc = await app.fail();
    const refused = await cli(broker, `--namespace acme dead replay ${PAGE} --all`);
    expect(refused).toMatchObject({
      code: 5,
      stderr: expect.stringContaining(`dead replay ${DOC} ${doc.id}`),
    });
    // It fails once more as the root of its own tree.
    expect(await app.hub.replayDeadLetters(DOC, [doc.id])).toMatchObject({ replayed: 1 });
    await until(async () => (await app.dead()).length === 1);
    app.state.broken.clear();
    await app.hub.replayDeadLetters(DOC, 'all');
    await app.resultOf(doc);
    expect(app.state.runs).toEqual(['pay bad', 'pay one', 'store one', 'pay two', 'store two', 'store bad']);
    expect(app.state.keys.size).toBe(3);
    expect(await app.dead(PAGE)).toEqual([]);
    expect(await app.rows(doc)).toEqual([
      'bad succeeded detached 30',
      'one succeeded 10',
      'two succeeded 10',
    ]);
    expect(await app.rows()).toEqual(['root succeeded 30', 'bad succeeded detached 30']);
  });

  test('needs a confirmation if the result of its own sub-task is gone, which then keeps its idempotency keys', async () => {
    await using app = await service(await start());
    app.state.pages = ['one'];
    const doc = await app.fail();
    await app.hub.call(Admin.method.purgeMailbox, { mailbox: `dead:reply:${PAGE}` });
    app.state.broken.clear();
    await expect(app.hub.replayDeadLetters(DOC, 'all')).rejects.toThrow('its result was deleted');
    await app.hub.replayDeadLetters(DOC, 'all', { confirm: true });
    await app.resultOf(doc);
    expect(app.state.keys.size).toBe(2);
  });

  test('is replayed from a step, and a mere plan changes nothing', async () => {
    const broker = await start();
    await using app = await service(broker);
    const doc = await app.fail();
    app.state.broken.clear();
    expect((await cli(broker, `dead replay ${DOC} ${doc.id} --from pay`)).code).toBe(5);
    expect(await app.rows()).toEqual(['root succeeded 10', 'bad failed 10']);
    expect((await cli(broker, `dead replay ${DOC} ${doc.id} --from pay --confirm`)).code).toBe(0);
    await app.resultOf(doc);
    expect(app.state.runs).toEqual(['pay bad', 'pay bad', 'store bad']);
    expect(await app.rows()).toEqual(['root succeeded 20', 'bad succeeded detached 20']);
  });

  test('gets an equal share of the rest of the budget, and keeps its deadline', async () => {
    await using app = await service(await start());
    app.state.broken.add('worse');
    const deadlineMs = Date.now() + 3_600_000;
    const doc = await app.fail(
      { documents: ['good', 'bad', 'worse'] },
      { budget: 100, deadline: new Date(deadlineMs) },
    );
    app.state.broken.clear();
    await app.hub.pause(DOC);
    await app.hub.replayDeadLetters(DOC, 'all');
    expect((await app.hub.getTask(doc)).deadlineMs).toBe(deadlineMs);
    await app.hub.resume(DOC);
    expect(await app.resultOf(doc)).toMatchObject({ budget: 10 + 70 / 2 });
  });

  test('needs a budget of its own if nothing is left, and stays within that', async () => {
    const broker = await start();
    await using app = await service(broker);
    Object.assign(app.state, { pages: ['one', 'two'], broken: new Set() });
    const doc = await app.fail({}, { budget: 10 });
    const { code, stderr } = await cli(broker, `dead replay ${DOC} --all`);
    expect([code, stderr]).toEqual([
      5,
      expect.stringMatching(/above the 10 that it has used, with --budget/),
    ]);
    await expect(app.hub.replayDeadLetters(DOC, 'all', { budget: 10 })).rejects.toMatchObject({
      field: 'budget',
    });
    await app.hub.replayDeadLetters(DOC, 'all', { budget: 20 });
    await until(async () => (await app.dead()).length === 1);
    expect(app.state.runs).toEqual(['pay bad', 'pay one', 'store one']);
    await app.hub.replayDeadLetters(DOC, 'all', { budget: 30 });
    expect(await app.resultOf(doc)).toMatchObject({ budget: 30 });
  });

  test('needs a confirmation after its deadline', async () => {
    await using app = await service(await start());
    await app.hub.pause(DOC);
    await app.fail({ child: { ttlMs: 50 } });
    await expect(app.hub.replayDeadLetters(DOC, 'all')).rejects.toThrow('its deadline has passed');
  });

  test('is erased with its root, and so are its new sub-tasks', async () => {
    await using app = await service(await start());
    const doc = await app.fail();
    Object.assign(app.state, { pages: ['one'], broken: new Set(['one']) });
    await app.hub.call(Admin.method.replayFromStep, await confirmed(app.hub, doc));
    await until(async () => (await app.dead(PAGE)).length + (await app.dead()).length === 2);
    await app.hub.call(Admin.method.eraseTasks, { selector: { case: 'task', value: ROOT } });
    await until(async () => (await app.dead(PAGE)).length + (await app.dead()).length === 0);
  });

  test('stays detached in a backup', async () => {
    const [source, target] = [await start(), await start()];
    await using old = await service(source);
    const doc = await old.fail({}, { budget: 50 });
    await old.hub.replayDeadLetters(DOC, 'all');
    await until(async () => (await old.dead()).length === 1);
    const flagsOf = (broker) => ['--broker', addressOf(broker)];
    await restoreFromPipe((await backUpToPipe(flagsOf(source))).bytes, flagsOf(target));
    await using app = await service(target);
    app.state.broken.clear();
    await app.hub.replayDeadLetters(DOC, 'all');
    expect(await app.resultOf(doc)).toMatchObject({ budget: 50, detached: true });
  });

  test.each([[[]], [['one', 'two']]])(
    'may have been published, and have the late sub-tasks %p',
    async (pages) => {
      await using app = await service(await start());
      Object.assign(app.state, { pages, broken: new Set(['bad', 'two']) });
      await app.hub.pause(DOC);
      await app.hub.request({ to: BATCH, id: 'b', payload: { mode: 'publish' } });
      await app.hub.resume(DOC);
      await until(async () => (await app.dead()).length === 1);
      await until(async () => (await app.rows()).length === 2);
      const doc = { mailbox: DOC, id: (await app.dead())[0].id };
      app.state.broken.clear();
      if (pages.length > 0)
        await expect(app.hub.replayDeadLetters(DOC, 'all')).rejects.toThrow('are not listed');
      await app.hub.replayDeadLetters(DOC, 'all', { confirm: pages.length > 0 });
      await until(async () => (await app.hub.getTask(doc)).state === 'succeeded');
      expect(app.state.runs.filter((run) => run.startsWith('pay'))).toHaveLength(1 + pages.length);
      expect((await app.rows())[1]).toMatch(/^bad succeeded detached/);
    },
  );

  test('stays if its publisher has set no_replay', async () => {
    const broker = await start();
    await using app = await service(broker);
    const agent = await Agent.connect(broker);
    await agent.publish([{ to: 'shop', id: 'root' }]);
    const parent = { mailbox: 'shop', id: 'root' };
    await agent.publish([{ to: DOC, id: 'a', payload: Buffer.from('bad'), noReplay: true, parent }]);
    await until(async () => (await app.dead()).length === 1);
    await app.hub.cancel(parent);
    expect((await app.hub.replayDeadLetters(DOC, 'all', { confirm: true })).warning).toContain('no_replay');
  });

  test('stays while the cluster may go back to the previous release', async () => {
    await using app = await service(await start({ cluster: { featureLevel: 6 } }));
    await app.fail();
    expect((await app.hub.replayDeadLetters(DOC, 'all')).warning).toContain('feature level 7');
  });
});

async function confirmed(hub, { mailbox, id }) {
  const request = { mailbox, taskIds: [id], step: 'pay' };
  const { tasks } = await hub.call(Admin.method.replayFromStep, request);
  return { ...request, confirmations: tasks.map(({ confirmation }) => confirmation) };
}

describe('a sub-task whose root has failed', () => {
  test('continues with its root, whose tree lists it once', async () => {
    const broker = await start();
    await using app = await service(broker);
    app.state.pages = ['one'];
    const doc = await app.fail({ mode: 'throw' });
    const advice = expect.stringContaining(`agenthub dead replay ${BATCH} b`);
    expect((await cli(broker, `task why ${doc.id} --mailbox ${DOC}`)).stdout).toEqual(advice);
    for (const which of ['--all', `${doc.id} --confirm`])
      expect(await cli(broker, `dead replay ${DOC} ${which}`)).toMatchObject({ code: 5, stderr: advice });
    app.state.broken.clear();
    await app.hub.replayDeadLetters(BATCH, 'all');
    await until(async () => (await app.hub.getTask(ROOT)).state === 'succeeded');
    expect(await app.rows()).toEqual(['root succeeded 20', 'bad succeeded 20', 'one succeeded 10']);
    expect(await app.rows(doc)).toEqual(['bad succeeded 20', 'one succeeded 10']);
  });

  test('needs a confirmation once its root is deleted', async () => {
    await using app = await service(await start());
    await app.fail({ mode: 'throw' });
    await app.hub.deleteDeadLetters(BATCH, 'all');
    await expect(app.hub.replayDeadLetters(DOC, 'all')).rejects.toThrow('has not succeeded');
  });

  test('stays if a replay of its root has done its work again', async () => {
    await using hub = await connect({ address: addressOf(await start()), env: {}, logger: false });
    let isBroken = true;
    await hub.work(DOC, () => (isBroken ? Promise.reject(new PermanentError('a bug')) : 'done'));
    await hub.work(BATCH, (_task, { request }) => request({ to: DOC }));
    await hub.request({ to: BATCH, id: 'b' }).catch(() => {});
    isBroken = false;
    await hub.replayDeadLetters(BATCH, 'all');
    await until(async () => (await hub.getTask(ROOT)).state === 'succeeded');
    expect((await hub.replayDeadLetters(DOC, 'all', { confirm: true })).warning).toContain(
      'has done this work again',
    );
  });
});

test('a tree shows the beginning of each key as text', async () => {
  const broker = await start();
  await using app = await service(broker);
  await app.fail({ documents: ['bad', '\u001b[2Ja.md', 'é'.repeat(200)] });
  const { json } = await new HttpClient(broker.embedded.httpPort).get(`/v1/mailboxes/${BATCH}/tasks/b/tree`);
  expect(json.tasks.map(({ key }) => key)).toEqual([undefined, 'bad', '\u001b[2Ja.md', 'é'.repeat(128)]);
  const { stdout } = await cli(broker, `task tree b --mailbox ${BATCH}`);
  expect(stdout).toMatch(/KEY.* bad .*a\.md/s);
  expect(stdout).not.toContain('\u001b');
});

test('an end user gets no keys, neither in the tree nor in the record of their task', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-keys-'));
  using cleanup = new DisposableStack();
  cleanup.defer(() => rmSync(dir, { recursive: true }));
  const auth = { tokensFile: join(dir, 'tokens'), policyFile: join(dir, 'policy.yaml') };
  const rules = [
    { who: ['token:user'], be: ['#caller'], publish: [BATCH] },
    { who: ['token:app'], be: ['*'], publish: ['*'], work: ['*'], read: ['*'] },
  ];
  writeFileSync(auth.tokensFile, 'the-secret-token-of-user user\nthe-secret-token-of-app app');
  writeFileSync(auth.policyFile, JSON.stringify({ rules }));
  const broker = await start({ auth });
  await using app = await service(broker, { token: 'the-secret-token-of-app' });
  await using user = await connect({
    address: addressOf(broker),
    env: {},
    logger: false,
    token: 'the-secret-token-of-user',
  });
  await user.request({ to: BATCH, id: 'b', payload: { documents: ['good'] } });
  const keysOf = async (hub) => {
    const { record } = await hub.call(Broker.method.getTask, {
      mailbox: BATCH,
      taskId: 'b',
      includeHistory: true,
    });
    return [(await hub.taskTree(ROOT)).tasks[1].key, record.ledger?.nodes[0].key || undefined];
  };
  expect((await keysOf(app.hub))[0]).toBe('good');
  expect(await keysOf(user)).toEqual([undefined, undefined]);
});
