/** The replay of a dead letter from a step, and dead letters that were run again. */
import { setTimeout as delay } from 'node:timers/promises';
import { describe, expect, test } from '@jest/globals';
import { Admin, connect, PermanentError } from '../../../src/client/index.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { Agent } from '../../support/clients/agent.ts';
import { backUpToPipe, restoreFromPipe } from '../../support/clients/backup.ts';
import { replayFromStep } from '../../support/clients/step-replay.ts';
import { longTest } from '../../support/full-form.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';
import { Scene, success } from '../client/replay/fixture.ts';

const { start } = brokers();
const { start: startCluster } = clusters();
const nats = new NatsFixtures();

const MAILBOX = 'type:invoice';
const INTERRUPTED = expect.stringContaining('may have been interrupted');
const NEW_KEYS = expect.stringContaining('if its name or key depends');
const addressOf = (broker) => `127.0.0.1:${broker.embedded.grpcPort}`;
const hubOf = (broker, more = {}) => connect({ address: addressOf(broker), env: {}, logger: false, ...more });
const reject = () => Promise.reject(new PermanentError('no JSON'));
const namesOf = ({ calls }) => calls.map(({ name, isQuestion }) => (isQuestion ? '?' : name));
const reasonsOf = ({ skipped }) => skipped.map(({ taskId, reason }) => `${taskId}: ${reason}`);
const list = (hub, more = {}) =>
  hub.call(Admin.method.replayFromStep, { mailbox: MAILBOX, step: 'model', ...more });
const replay = (hub, more = {}) => hub.call(Admin.method.replayDeadLetters, { mailbox: MAILBOX, ...more });
const untilState = (hub, id, state) =>
  until(async () => (await hub.getTask({ mailbox: MAILBOX, id })).state === state);
const rerun = (hub, taskId, newId = '') =>
  hub.call(Broker.method.rerunTask, { mailbox: MAILBOX, taskId, newId });

/** Makes dead letters. The id of a task says what it does after its model's step. */
async function failAll(hub, ids, scan = '') {
  const worker = await hub.work(MAILBOX, async ({ id }, context) => {
    await context.step('scan', () => scan);
    await context.step('model', () => 'prose');
    if (id === 'paid') await context.step('pay', () => 1);
    if (id === 'parent') await context.publish({ to: 'nobody' });
    if (id === 'cleaned') await context.cleanup({ to: 'nobody' });
    if (id === 'twice') await context.step('model', () => 1, { key: 'second' });
    if (id === 'saved') await context.save('state');
    await context.step('parse', reject);
  });
  for (const id of ids) await expect(hub.request({ to: MAILBOX, id })).rejects.toThrow('no JSON');
  await worker.close();
}

async function expectRepaired(hub, id) {
  const worker = await hub.work(MAILBOX, async (_task, context) => {
    await context.step('scan', reject);
    return context.step('model', () => 'JSON');
  });
  const events = await Array.fromAsync(hub.events({ mailbox: MAILBOX, id }));
  expect(events.at(-1).result.text()).toBe('JSON');
  await worker.close();
}

describe('a replay from a step', () => {
  const scene = new Scene();

  test('asks again, keeps inputs, sleeps and keys, and does not hold the corrected handler', async () => {
    const [calls, keys] = [[], new Set()];
    let euros = 40;
    const handler = async (context) => {
      await context.step('scan', () => calls.push('scan'));
      const amount = await context.step('model', ({ idempotencyKey }) => {
        keys.add(idempotencyKey);
        return context.step('inner', () => euros);
      });
      if (euros > 40) await context.step('added', () => calls.push('added'));
      const account = await context.receive('account');
      await context.sleep(euros > 40 ? 3_600_000 : 1, { key: 'pause' });
      const answer = await context.ask('Pay?', { answer: {} });
      return euros > 40 ? [amount, account, answer] : context.step('pay', reject);
    };
    await scene.publish();
    await scene.send('account', 'DE1');
    await scene.work(handler);
    await scene.answer('yes');
    await scene.untilState('dead');
    euros = 400;
    const listed = await replayFromStep(scene.hub, scene.task, 'model');
    expect(namesOf(listed)).toEqual(['model', 'inner', '?', 'pay']);
    expect(listed.cautions).toEqual([expect.stringContaining('keeps the input "account"'), NEW_KEYS]);
    await scene.answer('no');
    expect(await scene.ending()).toMatchObject(success([400, 'DE1', 'no']));
    expect([calls, keys.size]).toEqual([['scan', 'added'], 1]);
  });

  test('inside a step keeps the earlier calls and equal sub-tasks, replaces the output, and raises the budget', async () => {
    const children = [];
    let text = 'bad';
    await scene.hub.work(scene.child, (task) => (children.push(task.text()), task.text()));
    await scene.publish({ budget: 100 });
    await scene.work(async (context) => {
      const say = (name) => context.step(name, () => context.emit(`${text} `).then(() => text), { cost: 40 });
      const said = await context.step('agent', async () => [await say('plan'), await say('model')]);
      for (const payload of ['equal', said[1]]) await context.request({ to: scene.child, payload });
      return text === 'bad' ? reject() : said;
    });
    await scene.untilState('dead');
    text = 'good';
    expect(namesOf(await replayFromStep(scene.hub, scene.task, 'model', 200n))).toEqual(['model', 'agent']);
    expect(await scene.ending()).toMatchObject({ ...success(['bad', 'good']), text: 'bad good ' });
    expect(children).toEqual(['equal', 'bad', 'good']);
  });

  test('says why it skips a task, in a group and by id', async () => {
    await using hub = await hubOf(await start());
    await failAll(hub, ['plain', 'paid', 'parent', 'cleaned', 'twice', 'saved', 'copied']);
    await rerun(hub, 'copied', 'copy');
    const group = await list(hub);
    expect(group.tasks.map(namesOf)).toEqual([['model', 'parse']]);
    expect(reasonsOf(group)).toEqual(
      [
        /^paid: it would repeat finished steps: "pay"/,
        /^parent: .* sub-task/,
        /^cleaned: its cleanup/,
        /^twice: "model" matches 2/,
        /^saved: .* saved state/,
        /^copied: .* run again as task copy/,
      ].map((reason) => expect.stringMatching(reason)),
    );
    expect((await list(hub, { taskIds: ['paid', 'parent', 'cleaned', 'copied'] })).tasks).toHaveLength(4);
    expect(reasonsOf(await list(hub, { taskIds: ['plain', 'twice', 'copy'], step: 'model:second' }))).toEqual(
      [
        'plain: it has no step "model:second"; its steps are "scan", "model", "parse"',
        'copy: there is no such dead letter',
      ],
    );
    await expect(list(hub, { step: '' })).rejects.toThrow('step: must be');
    await expect(list(hub, { confirmations: ['a'] })).rejects.toThrow('one entry for each');
  });

  const model = (context) => context.step('model', () => 40);

  test.each([
    ['finished steps: "pay"', (context) => context.step('model', () => context.step('pay', () => 1))],
    [
      'new idempotency keys: "pay"',
      (context) => model(context).then(() => context.step('pay', reject, { key: 'call-1' })),
    ],
    [
      'a step that is not listed',
      (context) => model(context).then(() => context.step('pay', () => reject, { key: 'call-1' })),
    ],
    [
      'may have been interrupted',
      async (context) => {
        await model(context);
        await Promise.all([
          context.step('pay', () => context.ask('Sent?', { answer: {} }), { key: 'call-1' }),
          context.step('check', () => delay(100).then(reject)),
        ]);
      },
    ],
    ['the input "approval"', (context) => model(context).then(() => context.receive('approval'))],
    [
      'the timeout of "veto"',
      (context) => model(context).then(() => context.receive('veto', { timeoutMs: 1 }).catch(() => {})),
    ],
    ['the end of a sleep', (context) => Promise.race([context.sleep(3_600_000), model(context)])],
    [
      'its cleanups stay',
      (context) =>
        model(context).then((payload) => context.cleanup({ to: 'nobody', payload }, { on: ['succeeded'] })),
    ],
    [
      'keeps the step "copy"',
      (context) => {
        const amount = Promise.withResolvers();
        const copied = context.step('copy', () => amount.promise);
        return context.step('model', () =>
          context
            .step('inner', () => 40)
            .then(amount.resolve)
            .then(() => copied),
        );
      },
    ],
  ])('in a group skips a task, and says: %s', async (reason, begin) => {
    await scene.publish();
    await scene.send('approval', 'yes to 40');
    await scene.work((context) => begin(context).then(() => context.step('parse', reject)));
    await scene.untilState('dead');
    expect(await list(scene.hub, { mailbox: scene.task.mailbox })).toMatchObject({
      tasks: [],
      skipped: [{ reason: expect.stringContaining(reason) }],
    });
  });

  test.each([{ maxAttempts: 1 }, { maxAttempts: 2, ttlMs: 2000 }])(
    'in a group skips an interrupted task with %j, until its handler reports a failure',
    async (limits) => {
      const group = () => list(scene.hub, { mailbox: scene.task.mailbox });
      let next = (context) =>
        context.step('pay', ({ signal }) => delay(60_000, 1, { signal }), { key: 'call-1' });
      await scene.work((context) => model(context).then(() => next(context)));
      await scene.publish({ maxRunMs: 2000, ...limits });
      await scene.untilState('dead');
      expect(reasonsOf(await group())).toEqual([INTERRUPTED]);
      next = () => JSON.parse('prose');
      await replay(scene.hub, { mailbox: scene.task.mailbox });
      await scene.untilState('dead');
      expect((await group()).tasks.map(namesOf)).toEqual([['model']]);
    },
  );

  test('in a group skips a task if a limit has refused the record of a step', async () => {
    await using hub = await hubOf(await start({ limits: { journalBytes: '1MiB' } }));
    await hub.work(MAILBOX, async (_task, context) => {
      await model(context);
      await context.step('pay', () => 'x'.repeat(2_000_000), { key: 'call-1' });
    });
    await expect(hub.request({ to: MAILBOX })).rejects.toThrow('limits.journalBytes');
    expect(reasonsOf(await list(hub))).toEqual([INTERRUPTED]);
  });

  test('in a group skips a task whose worker has crashed', async () => {
    const broker = await start({ session: { graceMs: 100 } });
    await using hub = await hubOf(broker);
    const worker = await hub.work(MAILBOX, (_task, context) => model(context).then(reject));
    await expect(hub.request({ to: MAILBOX, id: 'a', maxAttempts: 1 })).rejects.toThrow('no JSON');
    await worker.close();
    await replay(hub);
    const agent = await Agent.connect(broker, { readsJournals: true, replayVersion: 2 });
    await agent.attach(1, MAILBOX);
    await untilState(hub, 'a', 'running');
    await agent.drop();
    await untilState(hub, 'a', 'dead');
    expect(reasonsOf(await list(hub))).toEqual([INTERRUPTED]);
  });

  test('in a group accepts a later step that has the key of the chosen step', async () => {
    await scene.publish();
    await scene.work(async (context) => {
      await context.step('model', () => 'prose', { key: 'page-1' });
      await context.step('parse', reject, { key: 'page-1' });
    });
    await scene.untilState('dead');
    const { tasks } = await list(scene.hub, { mailbox: scene.task.mailbox });
    expect(tasks.map(namesOf)).toEqual([['model', 'parse']]);
  });

  test('from the last model call accepts a group with earlier payments and sleeps', async () => {
    await scene.publish();
    await scene.work(async (context) => {
      await model(context);
      await context.step('tool:pay', () => 1, { key: 'call-1' });
      await context.sleep(1);
      await model(context);
      await context.step('parse', reject);
    });
    await scene.untilState('dead');
    const { tasks } = await list(scene.hub, { mailbox: scene.task.mailbox, step: 'model#last' });
    expect(tasks.map(namesOf)).toEqual([['model', 'parse']]);
  });

  test('refuses the confirmation of another step, of an earlier failure, or from before a copy', async () => {
    await using hub = await hubOf(await start());
    const taskIds = ['a', 'b', 'c'];
    await failAll(hub, taskIds);
    const confirmations = (await list(hub)).tasks.map(({ confirmation }) => confirmation);
    expect((await list(hub, { taskIds, confirmations, step: 'scan' })).tasks).toEqual([]);
    await replay(hub, { taskIds: ['a'] });
    await failAll(hub, ['a']);
    await rerun(hub, 'b');
    const both = await Promise.all([1, 2].map(() => list(hub, { taskIds, confirmations })));
    expect(both.flatMap(({ tasks }) => tasks)).toMatchObject([{ taskId: 'c' }]);
    expect(both.flatMap(reasonsOf)).toContainEqual(expect.stringMatching(/^a: it has changed/));
  });
});

describe('a dead letter that was run again', () => {
  test('is replayed only by its id and with a confirmation, in its own namespace', async () => {
    const broker = await start();
    await using hub = await hubOf(broker, { namespace: 'acme' });
    await using other = await hubOf(broker);
    for (const each of [hub, other]) await failAll(each, ['a', 'b', 'c']);
    const { id, mailbox } = await rerun(hub, 'a');
    expect((await hub.call(Broker.method.getTask, { mailbox, taskId: 'a' })).task.rerunId).toBe(id);
    await replayFromStep(hub, { mailbox, id: 'c' }, 'model');
    expect(await replay(hub, { confirm: true })).toMatchObject({
      replayed: 1n,
      skippedReruns: 1n,
      warning: expect.stringContaining('run again'),
    });
    await expect(replay(hub, { taskIds: ['a'] })).rejects.toThrow(`run again as task ${id}`);
    expect(await replay(hub, { taskIds: ['a'], confirm: true })).toMatchObject({ replayed: 1n });
    expect(await replay(other)).toMatchObject({ replayed: 3n });
  });

  test('is never also replayed by a concurrent call', async () => {
    await using hub = await hubOf(await start({ data: { log: 'file', sync: 'none' } }));
    await failAll(hub, [...'abcdef']);
    for (const [index, id] of [...'abcdef'].entries()) {
      const calls = [() => rerun(hub, id), () => replay(hub, { taskIds: [id] })];
      const ended = await Promise.allSettled((index % 2 ? calls : calls.reverse()).map((call) => call()));
      expect(ended.map(({ status }) => status).sort()).toEqual(['fulfilled', 'rejected']);
    }
  });

  test('loses its mark if a full log refuses the copy, and can be replayed from a step', async () => {
    const broker = await start({ shards: 1, data: { log: 'file', sync: 'none', maxBytes: '8MiB' } });
    await using hub = await hubOf(broker);
    await failAll(hub, ['a']);
    const filler = { to: 'filler', payload: Buffer.alloc(512 * 1024) };
    await until(
      async () => (await broker.call(Broker.method.publish, { tasks: [filler] })).ack.refused.length > 0,
    );
    await expect(rerun(broker, 'a')).rejects.toThrow('RESOURCE_EXHAUSTED');
    expect((await replayFromStep(hub, { mailbox: MAILBOX, id: 'a' }, 'model')).cautions).toEqual([NEW_KEYS]);
  });
});

describe('marks, and replays of long journals, survive', () => {
  async function prepare(broker) {
    await using hub = await hubOf(broker);
    await failAll(hub, ['long'], 'x'.repeat(3_000_000));
    await failAll(hub, ['copied', 'early']);
    await hub.work('type:slow', (_task, { step, signal }) =>
      step('model', () => 1).then(() => delay(60_000, 1, { signal })),
    );
    await expect(hub.request({ to: 'type:slow', maxRunMs: 2000, maxAttempts: 1 })).rejects.toThrow(
      'max_run_ms',
    );
    await hub.cancel(await rerun(hub, 'copied').then(({ id, mailbox }) => ({ id, mailbox })));
    await replayFromStep(hub, { mailbox: MAILBOX, id: 'early' }, 'model');
  }

  async function verify(broker) {
    await using hub = await hubOf(broker);
    await replayFromStep(hub, { mailbox: MAILBOX, id: 'long' }, 'model');
    for (const id of ['early', 'long']) await expectRepaired(hub, id);
    expect(await replay(hub)).toMatchObject({ replayed: 0n, skippedReruns: 1n });
    expect(reasonsOf(await list(hub, { mailbox: 'type:slow' }))).toEqual([INTERRUPTED]);
  }

  test('a restart and a restore', async () => {
    const [source, target] = [
      await start({ data: { log: 'file', sync: 'none' } }),
      await start({ shards: 3 }),
    ];
    await prepare(source);
    await source.restart();
    const { bytes } = await backUpToPipe(['--broker', addressOf(source)]);
    expect(await restoreFromPipe(bytes, ['--broker', addressOf(target)])).toMatchObject({ code: 0 });
    await verify(target);
  });

  longTest('a migration to partitions on two brokers', async () => {
    const all = (await startCluster(await nats.server(), 2, { shards: 4 })).brokers;
    await until(() => all.every(({ broker }) => broker.owners.length === 2));
    const gateway = all.find(({ broker }) => !broker.ownerOf(MAILBOX));
    await prepare(gateway);
    const rules = [{ pool: 'default', match: { case: 'taskTypes', value: '*' }, spread: 4 }];
    await gateway.call(Admin.method.setPlacement, { rules });
    await verify(gateway);
  });
});
