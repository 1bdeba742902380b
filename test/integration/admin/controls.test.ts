import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { ConnectOptions, Hub } from '../../../src/client/index.ts';
import { Admin, Broker, connect, PermanentError } from '../../../src/client/index.ts';
import type { Logger } from '../../../src/std/logger.ts';
import { silent } from '../../../src/std/logger.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';

const { start } = brokers();

function hubOf(broker: TestBroker, options: ConnectOptions = {}): Promise<Hub> {
  return connect({ address: `127.0.0.1:${broker.embedded.grpcPort}`, env: {}, logger: false, ...options });
}

/** Starts a broker whose only policy rule gives these grants to local callers. */
async function startWithGrants(grants: string, logger?: Logger): Promise<TestBroker> {
  const policyFile = join((await start()).dir, 'policy.yaml');
  writeFileSync(policyFile, `rules: [{ who: [loopback], ${grants} }]`);
  return start({ auth: { policyFile } }, logger);
}

/** Starts a worker, and returns the ids of the tasks that it has run. */
async function record(hub: Hub, mailbox: string): Promise<string[]> {
  const ids: string[] = [];
  await hub.work(mailbox, ({ id }) => void ids.push(id));
  return ids;
}

function untilWaiting(hub: Hub, mailbox: string, id: string, cause: string): Promise<void> {
  return until(async () => (await hub.getTask({ mailbox, id }))?.waitsFor === cause);
}

describe('dead letters and schedules in the SDK', () => {
  const idsOf = (tasks: AsyncIterable<{ id: string }>): Promise<string[]> =>
    Array.fromAsync(tasks, ({ id }) => id);

  test('dead letters are listed, replayed and deleted, and a replay reports those that stay', async () => {
    await using hub = await hubOf(await start());
    const mailbox = 'type:ocr';
    await hub.work(mailbox, () => Promise.reject(new PermanentError('unreadable')));
    for (const id of ['plain', 'other', 'rerun'])
      await expect(hub.request({ to: mailbox, id })).rejects.toThrow('unreadable');
    await hub.pause(mailbox);
    await hub.call(Broker.method.rerunTask, { mailbox, taskId: 'rerun' });
    expect(await hub.deleteDeadLetters(mailbox, [])).toBe(0);
    expect(await hub.replayDeadLetters(mailbox, [])).toMatchObject({ replayed: 0 });
    await expect(hub.deleteDeadLetters(`reply:${mailbox}`, 'all')).rejects.toMatchObject({
      field: 'mailbox',
    });
    expect(await idsOf(hub.listDeadLetters(mailbox, { fairnessKey: 'acme' }))).toEqual([]);
    const [letter] = await Array.fromAsync(hub.listDeadLetters(mailbox));
    expect(await hub.deleteDeadLetters(letter!.mailbox, ['other'])).toBe(1);
    expect(await hub.replayDeadLetters({ capability: 'ocr' }, 'all')).toEqual({
      replayed: 1,
      skipped: 0,
      skippedReruns: 1,
      warning: expect.stringContaining('again'),
    });
    expect(await idsOf(hub.listDeadLetters())).toEqual(['rerun']);
    await expect(hub.replayDeadLetters(mailbox, ['rerun'])).rejects.toMatchObject({ field: 'confirm' });
    expect(await hub.replayDeadLetters(mailbox, ['rerun'], { confirm: true })).toMatchObject({ replayed: 1 });
    expect(await hub.deleteDeadLetters(mailbox, 'all')).toBe(0);
  });

  test('a schedule is listed and run, and its task has the time of the occurrence', async () => {
    await using hub = await hubOf(await start());
    const schedule = await hub.publish({ to: 'news', id: 'digest', repeat: { cron: '0 0 29 2 *' } });
    await hub.publish({ to: 'news', id: 'plain' });
    const id = await hub.runSchedule(schedule);
    await expect(hub.runSchedule(schedule)).rejects.toMatchObject({ code: 'precondition' });
    expect(await idsOf(hub.listSchedules('news'))).toEqual(['digest']);

    const invalid = 'digest@2027-02-30T06:00:00Z';
    await hub.publish({ to: 'news', id: invalid });
    const times: Record<string, number | undefined> = {};
    await hub.work('news', (task) => void (times[task.id] = task.occurrenceMs));
    await until(() => Object.keys(times).length === 3);
    expect(times).toEqual({
      [id]: Date.parse(id.slice('digest@'.length)),
      plain: undefined,
      [invalid]: undefined,
    });
  });
});

describe('pauses and throttles on one broker', () => {
  test('a pause and a throttle survive a restart, and hold tasks until they are lifted', async () => {
    const broker = await start({ data: { log: 'file' } });
    {
      await using hub = await hubOf(broker);
      expect([await hub.pause({ capability: 'ocr' }), await hub.pause('type:ocr')]).toEqual([true, false]);
      await hub.setThrottle('type:o*', [0, '60/minute']);
      await hub.publish({ capability: 'ocr', id: 'a' });
    }
    await broker.restart();
    await using hub = await hubOf(broker);
    const ran = await record(hub, 'type:ocr');
    await untilWaiting(hub, 'type:ocr', 'a', 'paused');
    expect(await hub.listThrottles()).toEqual([{ mailboxes: 'type:o*', limits: ['0', '60/1m'] }]);
    expect(await hub.resume('type:ocr')).toBe(true);
    await untilWaiting(hub, 'type:ocr', 'a', 'throttle');
    expect(ran).toEqual([]);
    expect(await hub.removeThrottle('type:o*')).toBe(true);
    await until(() => ran.length === 1);
  });

  test('a paused agent finishes its running task, and still gets results', async () => {
    await using hub = await hubOf(await start(), { agent: 'planner' });
    await hub.work('helper', () => 'helped');
    await hub.work('planner', async () => {
      await hub.pause('planner');
      return (await hub.request({ to: 'helper' })).text();
    });
    expect((await hub.request({ to: 'planner' })).text()).toBe('helped');
  });

  test('pauses do not restart the period of a rate limit', async () => {
    await using hub = await hubOf(await start());
    await hub.setThrottle('crawl', '1/1h');
    const ran = await record(hub, 'crawl');
    await hub.publishBatch(['a', 'b'].map((id) => ({ to: 'crawl', id })));
    await until(() => ran.length === 1);
    await hub.pause('other');
    await hub.pause('crawl');
    await hub.resume('crawl');
    expect(await hub.getTask({ mailbox: 'crawl', id: 'b' })).toMatchObject({ waitsFor: 'throttle' });
  });

  test('pauses and throttles apply only in their namespace', async () => {
    const broker = await start();
    await using inside = await hubOf(broker, { namespace: 'acme' });
    await using outside = await hubOf(broker);
    await inside.pause('echo');
    await inside.setThrottle('*', 0);
    await outside.work('echo', () => 'outside');
    expect((await outside.request({ to: 'echo' })).text()).toBe('outside');
    expect(await outside.listThrottles()).toEqual([]);
    const { mailboxes } = await inside.call(Admin.method.listMailboxes, {});
    expect(mailboxes).toMatchObject([{ mailbox: 'echo', paused: true, limits: ['0'] }]);
  });

  test('a limit per key survives a restart, and each namespace has its own keys', async () => {
    const broker = await start({
      data: { log: 'file' },
      delivery: { throttles: ['ocr=1/1h per key shared pages'] },
    });
    {
      await using hub = await hubOf(broker);
      await hub.setThrottle('ocr', '1 per key');
    }
    await broker.restart();
    for (const namespace of [undefined, 'eu']) {
      await using hub = await hubOf(broker, { namespace });
      await hub.work('ocr', () => {});
      await hub.request({ to: 'ocr', fairnessKey: 'acme' });
      await hub.publish({ to: 'ocr', id: 'over', fairnessKey: 'acme' });
      await untilWaiting(hub, 'ocr', 'over', 'throttle');
      await hub.request({ to: 'ocr', fairnessKey: 'globex' });
      const { mailboxes } = await hub.call(Admin.method.listMailboxes, {});
      expect(mailboxes.find(({ mailbox }) => mailbox === 'ocr').limits.includes('1 per key')).toBe(
        !namespace,
      );
    }
  });

  test('a limit per key is refused while a broker may be too old to read it', async () => {
    await using hub = await hubOf(await start({ cluster: { featureLevel: 6 } }));
    await expect(hub.setThrottle('ocr', '5 per key')).rejects.toThrow('needs feature level 7');
    expect(await hub.listThrottles()).toEqual([]);
  });

  test('the grant manage allows pausing and throttling its mailboxes, but no glob and no shared limit', async () => {
    await using hub = await hubOf(await startWithGrants("manage: ['type:?']"));
    expect(await hub.pause('type:a')).toBe(true);
    expect(await hub.setThrottle('type:a', 1)).toEqual({ mailboxes: 'type:a', limits: ['1'] });
    await expect(hub.pause('type:ab')).rejects.toMatchObject({ code: 'permission' });
    await expect(hub.setThrottle('type:*', 1)).rejects.toMatchObject({ code: 'permission' });
    await expect(hub.removeThrottle('type:*')).rejects.toMatchObject({ code: 'permission' });
    await expect(hub.setThrottle('type:a', [1, '9 shared gpu'])).rejects.toMatchObject({
      code: 'permission',
    });
    expect([await hub.resume('type:a'), await hub.removeThrottle('type:a')]).toEqual([true, true]);
  });

  test('an agent may not pause, resume or throttle its own mailbox', async () => {
    await using hub = await hubOf(await startWithGrants('be: [planner]'), { agent: 'planner' });
    const refusal = { code: 'permission' };
    await expect(hub.pause('planner')).rejects.toMatchObject(refusal);
    await expect(hub.resume('planner')).rejects.toMatchObject(refusal);
    await expect(hub.setThrottle('planner', 9)).rejects.toMatchObject(refusal);
    await expect(hub.removeThrottle('planner')).rejects.toMatchObject(refusal);
  });

  test('changes of pauses and throttles are audited, also those that fail or are refused', async () => {
    const lines: object[] = [];
    const write = (fields: object): void => void lines.push(fields);
    const audit: Logger = { ...silent, info: write, warn: write };
    const logger: Logger = { ...silent, child: (fields) => ('audit' in fields ? audit : logger) };
    const broker = await startWithGrants('manage: [ocr], admin: [setThrottle]', logger);
    await using hub = await hubOf(broker);
    await hub.pause('ocr');
    await hub.resume('ocr');
    await hub.setThrottle('ocr', [5, '60/1m shared model']);
    await hub.removeThrottle('ocr');
    await expect(hub.setThrottle('ocr', 'many')).rejects.toMatchObject({ code: 'invalid' });
    await expect(hub.pause('other')).rejects.toMatchObject({ code: 'permission' });
    expect(lines).toMatchObject([
      { who: 'loopback', action: 'pauseMailbox', on: 'ocr', result: 'done' },
      { who: 'loopback', action: 'resumeMailbox', on: 'ocr', result: 'done' },
      { who: 'loopback', action: 'setThrottle', on: 'ocr=5,60/1m shared model', result: 'done' },
      { who: 'loopback', action: 'removeThrottle', on: 'ocr', result: 'done' },
      { who: 'loopback', action: 'setThrottle', on: 'ocr=many', result: 'invalid' },
      { who: 'loopback', result: 'permission', error: expect.stringContaining('pauseMailbox') },
    ]);
  });

  test('the command line pauses, throttles, and shows both', async () => {
    const address = `127.0.0.1:${(await start({ delivery: { throttles: 'type:*=9/1s' } })).embedded.grpcPort}`;
    const run = (...args: string[]) => new TestTerminal({}).run('--broker', address, ...args);
    const output = async (...args: string[]): Promise<string> => (await run(...args)).stdout;
    expect(await output('pause', 'type:ocr')).toMatch(/state +paused/);
    expect(await output('throttle', 'set', 'type:ocr=5')).toMatch(/limits +5/);
    expect(await output('throttle', 'set', 'type:ocr', '2', '60/1m')).toMatch(/limits +2, 60\/1m/);
    expect(await output('throttle', 'list')).toMatch(/^MAILBOXES +LIMITS\ntype:ocr +2, 60\/1m\n$/);
    expect(await output('mailboxes')).toMatch(/LIMITS\ntype:ocr .* paused, 9\/1s, 2, 60\/1m\n$/);
    await run('task', 'publish', 'type:ocr', 'x', '--id', 'a');
    expect(await output('task', 'why', 'a')).toMatch(/type:ocr is paused.*agenthub resume type:ocr/);
    expect(await output('resume', 'type:ocr')).toMatch(/state +resumed/);
    expect((await run('pause', 'type:*')).stderr).toMatch(/exactly this name/);
    expect(await run('throttle', 'set', 'a', 'many')).toMatchObject({ code: 2 });
    expect(await run('throttle', 'remove', 'type:ocr')).toMatchObject({ code: 0 });
    expect(await run('throttle', 'remove', 'type:ocr')).toMatchObject({ code: 4 });
  });

  test('the HTTP API pauses, throttles, and shows both', async () => {
    const { httpPort } = (await start()).embedded;
    const call = async (method: string, path: string): Promise<unknown> =>
      (await fetch(`http://127.0.0.1:${httpPort}/v1/${path}`, { method })).json();
    const throttle = { mailboxes: 'type:*', limits: ['5', '60/1m'] };
    expect(await call('POST', 'mailboxes/type:ocr/pause')).toEqual({ changed: true });
    expect(await call('PUT', 'throttles/type:*?limit=5&limit=60/1m')).toEqual(throttle);
    expect(await call('PUT', 'throttles/type:*')).toMatchObject({ status: 400, field: 'limit' });
    expect(await call('GET', 'throttles')).toEqual({ throttles: [throttle] });
    expect(await call('GET', 'mailboxes')).toMatchObject({
      mailboxes: [{ mailbox: 'type:ocr', paused: true, limits: throttle.limits }],
    });
    expect(await call('POST', 'mailboxes/type:ocr/resume')).toEqual({ changed: true });
    expect(await call('DELETE', 'throttles/type:*')).toEqual({ removed: true });
  });
});

describe('pauses in a cluster', () => {
  const running = clusters();
  let server: NatsServer;
  beforeAll(async () => {
    server = await NatsServer.start();
  });
  afterAll(() => server.remove());

  test('a pause covers all partitions at once, and stays in force at brokers that take over', async () => {
    const cluster = await running.start(server, 3, { shards: 6 });
    await until(() => cluster.served.every((shards) => shards === 2));
    const [first, second] = cluster.brokers as [TestBroker, TestBroker];
    const rules = [{ pool: 'default', match: { case: 'taskTypes' as const, value: 'ocr' }, spread: 6 }];
    await first.call(Admin.method.setPlacement, { rules });
    await until(() => cluster.brokers.every(({ broker }) => !broker.shardMap.isPlain));
    await using hub = await hubOf(first);
    const ran = await record(hub, 'type:ocr');

    await Promise.all(
      cluster.brokers.map((broker, at) =>
        broker.call(Admin.method.pauseMailbox, { mailbox: at ? `m${at}` : 'type:ocr' }),
      ),
    );
    for (const { broker } of cluster.brokers)
      expect(broker.throttles().pausedIn('').toSorted()).toEqual(['m1', 'm2', 'type:ocr']);
    const ids = Array.from({ length: 30 }, (_, at) => `t${at}`);
    await hub.publishBatch(ids.map((id) => ({ capability: 'ocr', id })));

    await second.stop();
    cluster.brokers.splice(1, 1);
    await second.remove();
    const joined = await cluster.add();
    await until(() => cluster.served.every((shards) => shards === 2));
    await until(() =>
      cluster.brokers.every(({ broker }) => broker.owners.every((owner) => owner.isDelivering)),
    );
    await until(async () => {
      const { mailboxes } = await hub.call(Admin.method.listMailboxes, { prefix: 'type:ocr' });
      return mailboxes.filter(({ paused, workers }) => paused && workers === 1).length === 6;
    });
    for (const id of ids) await untilWaiting(hub, 'type:ocr', id, 'paused');
    expect(ran).toEqual([]);

    await joined.call(Admin.method.resumeMailbox, { mailbox: 'type:ocr' });
    await until(() => ran.length === ids.length);
  }, 90_000);
});
