/** What each feature of level 3 stores, how a client reads that, and how the work continues from there. */
import { buffer } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from '@jest/globals';
import type * as Sdk from '../../src/client/index.ts';
import type { Hub, TaskContext, TaskInput } from '../../src/client/index.ts';
import { SURVIVOR_LEVEL } from '../../src/wire/feature-level.ts';
import type { HttpClient } from '../support/clients/http-api.ts';
import { Inbox } from '../support/inbox.ts';
import type { WebhookReceiver } from '../support/clients/webhook-receiver.ts';
import { verified } from '../support/clients/webhook-receiver.ts';
import { poll, whenAvailable } from './polling.ts';
import { end, events, lookUp, record, untilState } from './task-views.ts';
import type { Version } from './versions.ts';

/** The clients of one broker. */
export interface Clients {
  readonly hub: Hub;
  readonly http: HttpClient;
}

/** What a feature needs besides its clients. */
export interface Setting {
  /** An unused mailbox. Names that begin with it are unused, too. */
  readonly to: string;
  /** The SDK that the hubs belong to. */
  readonly sdk: typeof Sdk;
  /** The version of that SDK. */
  readonly version: Version;
  readonly receiver: WebhookReceiver;
  readonly webhookSecret: string;
}

/**
 * The data of a feature. `store` may have run in another process, so the other methods learn from it only through its
 * result, the memo, which must be JSON. They may be called for each broker that has a copy of the data.
 */
export interface Stored<Memo> {
  /** Stores the data. Leaves no worker behind. */
  store(clients: Clients): Promise<Memo>;
  /** Returns what the broker reports about the data, and changes nothing. */
  read(clients: Clients, memo: Memo): Promise<unknown>;
  /** Continues the work, and checks that the data takes effect. */
  resume(clients: Clients, memo: Memo): Promise<void>;
}

/** Describes the data of one feature. After a change of `store` or `read`, run tools/releases/record.sh. */
export type Feature<Memo = unknown> = (setting: Setting) => Stored<Memo>;

/** Features by name. */
export type Features = Readonly<Record<string, Feature>>;

/** The `data.cacheBytes` at which {@link FEATURES} make a broker offload. */
export const CACHE_BYTES = 1024 * 1024;

const HOUR_MS = 3_600_000;

const suspension: Feature<number> = ({ to }) => {
  const task = { mailbox: to, id: 'chat' };
  return {
    async store({ hub }) {
      const worker = await hub.work(to, async (_, { inputs, emit, suspend }) => {
        for (const chunk of ['Grüße 🐝', { turn: inputs.length }, Buffer.from([0, 255])]) await emit(chunk);
        return suspend(`question ${inputs.length}`, { turn: inputs.length });
      });
      await hub.publish({ to, id: task.id, payload: 'hello' });
      await untilState(hub, task, 'suspended');
      await hub.answer(task, 'first answer', { id: 'answer-1' });
      await poll(async () => (await hub.getTask(task))?.question?.content?.text() === 'question 1');
      await worker.close();
      return (await hub.getTask(task))!.question!.number;
    },
    read: ({ hub }, question) => Promise.all([lookUp(hub, task), events(hub, task, question)]),
    async resume({ hub }, question) {
      await hub.answer(task, 'first answer, sent again', { id: 'answer-1' });
      await hub.answer(task, 'second answer', { question });
      await hub.work(to, (_, { state, inputs }) => [state?.json(), ...inputs.map((input) => input.text())]);
      expect((await end(hub, task)).json()).toEqual([{ turn: 1 }, 'first answer', 'second answer']);
    },
  };
};

const savedStateAndFailures: Feature = ({ to }) => {
  const task = { mailbox: to, id: 'import' };
  const errors = [expect.stringContaining('page 1 is down'), expect.stringContaining('page 2 is down')];
  return {
    async store({ hub }) {
      const saved = Promise.withResolvers<void>();
      const worker = await hub.work(to, async (_, { attempt, save, signal }) => {
        await save({ page: attempt });
        if (attempt < 3) throw new Error(`page ${attempt} is down`);
        saved.resolve();
        await sleep(HOUR_MS, undefined, { signal });
      });
      await hub.publish({ to, id: task.id, backoffMs: 1, retain: true });
      await saved.promise;
      await worker.close({ graceMs: 0 });
      await untilState(hub, task, 'queued');
      expect((await lookUp(hub, task)).failures.map(({ error }) => error)).toEqual(errors);
    },
    read: ({ hub }) => lookUp(hub, task),
    async resume({ hub }) {
      await hub.work(to, (_, { attempt, state }) => [attempt, state?.json()]);
      expect((await end(hub, task)).json()).toEqual([3, { page: 3 }]);
      expect((await record(hub, task)).failures.map(({ error }) => error)).toEqual(errors);
    },
  };
};

const records: Feature = ({ to, sdk }) => {
  const tasks = ['succeeded', 'failed'].map((id) => ({ mailbox: to, id }));
  return {
    async store({ hub }) {
      const worker = await hub.work(to, async ({ id }, { attempt, emit, reportCost }) => {
        reportCost(7);
        await emit(`output of attempt ${attempt}`);
        if (attempt === 1) throw new Error('try again');
        if (id === 'failed') throw new sdk.PermanentError('give up');
        return { result: id };
      });
      for (const { id } of tasks)
        await hub.publish({ to, id, payload: id, headers: { tenant: 'acme' }, backoffMs: 1, retain: true });
      for (const task of tasks) expect((await end(hub, task)).outcome).toBe(task.id);
      await worker.close();
    },
    read: ({ hub }) => Promise.all(tasks.flatMap((task) => [record(hub, task), events(hub, task)])),
    async resume({ hub }) {
      expect((await end(hub, tasks[0]!)).json()).toEqual({ result: 'succeeded' });
    },
  };
};

const serialKeys: Feature = ({ to }) => {
  const turns = ['turn-1', 'turn-2', 'turn-3'];
  return {
    async store({ hub }) {
      for (const id of turns) await hub.publish({ to, id, serialKey: 'thread', affinityKey: 'thread' });
      await hub.publish({ to, id: 'other', serialKey: 'other thread' });
    },
    read: ({ hub }) => Promise.all([...turns, 'other'].map((id) => lookUp(hub, { mailbox: to, id }))),
    async resume({ hub }) {
      const busy = hub.publish({ to, serialKey: 'thread', ifBusy: 'reject' });
      await expect(busy).rejects.toMatchObject({ code: 'conflict' });
      const started = new Inbox<string>();
      const released = Promise.withResolvers<void>();
      await hub.work(to, ({ id }) => (started.push(id), released.promise));
      expect(await started.take(2)).toEqual(['turn-1', 'other']);
      released.resolve();
      expect(await started.take(2)).toEqual(['turn-2', 'turn-3']);
    },
  };
};

const fairnessKeys: Feature = ({ to }) => {
  const ids = ['a1', 'a2', 'a3', 'a4', 'b1', 'b2'];
  return {
    async store({ hub }) {
      for (const id of ids)
        await hub.publish({ to, id, fairnessKey: id[0], fairnessWeight: id[0] === 'a' ? 2 : 1 });
    },
    read: ({ hub }) => Promise.all(ids.map((id) => lookUp(hub, { mailbox: to, id }))),
    async resume({ hub }) {
      const started = new Inbox<string>();
      const released = Promise.withResolvers<void>();
      // All three at once, because the turns start again if the shard moves between two deliveries.
      await hub.work(to, ({ id }) => (started.push(id), released.promise), { concurrency: 3 });
      // Either key may have the first turn.
      expect((await started.take(3)).sort()).toEqual(['a1', 'a2', 'b1']);
      released.resolve();
    },
  };
};

const trees: Feature = ({ to }) => {
  const [open, ended] = [
    { mailbox: to, id: 'open' },
    { mailbox: to, id: 'ended' },
  ];
  const [search, idle] = [`${to}-search`, `${to}-idle`];
  const ask = async ({ request }: TaskContext) => (await request({ to: search, cost: 10 })).text();
  const waiting = async (hub: Hub) =>
    (await Array.fromAsync(hub.listTasks({ mailbox: idle }))).map(({ type }) => type);
  return {
    async store({ hub }) {
      const workers = [
        await hub.work(search, (_, { reportCost }) => (reportCost(30), 'found before')),
        await hub.work(to, async ({ id }, context) => {
          context.reportCost(5);
          const found = await ask(context);
          if (id === ended.id) return found;
          await context.publish({ to: idle, type: 'attached', cost: 20 });
          await context.publish({ to: idle, type: 'detached', cost: 15 }, { detached: true });
          return context.suspend('go on?');
        }),
      ];
      for (const { id } of [open, ended]) await hub.publish({ to, id, cost: 1, budget: 100, retain: true });
      await untilState(hub, open, 'suspended');
      await record(hub, ended);
      for (const worker of workers) await worker.close();
      expect((await hub.taskTree(open))!.tasks.map(({ cost }) => cost)).toEqual([5, 30, 20, 15]);
    },
    read: ({ hub }) => Promise.all([hub.taskTree(open), hub.taskTree(ended), lookUp(hub, open)]),
    async resume({ hub, http }) {
      await hub.work(search, () => 'found again');
      await hub.work(to, async (_, context) => [
        await ask(context),
        await context.publish({ to: idle, cost: 31 }).catch((error: Sdk.HubError) => error.limit),
      ]);
      const { clusterLevel } = (await http.get('/capacity')).json;
      await hub.answer(open, 'yes');
      expect((await end(hub, open)).json()).toEqual(['found before', 'task.budget']);
      const continuing = clusterLevel >= SURVIVOR_LEVEL ? ['attached', 'detached'] : ['detached'];
      await poll(async () => (await waiting(hub)).length <= continuing.length);
      expect((await waiting(hub)).sort()).toEqual(continuing);
    },
  };
};

const pausesAndThrottles: Feature = ({ to }) => {
  const waitsFor = async (hub: Hub, id: string) => (await hub.getTask({ mailbox: to, id }))?.waitsFor;
  return {
    async store({ hub }) {
      await whenAvailable(() => hub.pause(to));
      await whenAvailable(() => hub.setThrottle(to, [2, '100 cost/1h']));
      for (const id of ['first', 'second']) await hub.publish({ to, id, cost: 100, retain: true });
    },
    read: async ({ hub }) => (await hub.listThrottles()).filter(({ mailboxes }) => mailboxes === to),
    async resume({ hub }) {
      await hub.work(to, () => 'done');
      await poll(async () => (await waitsFor(hub, 'first')) === 'paused');
      expect(await hub.resume(to)).toBe(true);
      await poll(async () => (await waitsFor(hub, 'second')) === 'throttle');
    },
  };
};

const cards: Feature = ({ to }) => {
  const card = {
    description: 'Adds up prices 🐝',
    examples: ['{"prices": [5]}'],
    tags: ['shop'],
    input: { type: 'object', required: ['prices'] },
    output: { type: 'number' },
    a2aCard: { name: 'Total' },
  };
  return {
    async store({ hub }) {
      // While NATS is slow, a worker starts without storing its card.
      await poll(async () => {
        await (await hub.work(to, () => undefined, card)).close();
        return (await hub.getCard(to)) !== undefined;
      });
    },
    async read({ hub }) {
      // Not `updatedAtMs`, which is the time of the restore after a restore.
      const { description, examples, tags, inputSchema, outputSchema, a2aCard } = (await hub.getCard(to))!;
      return { description, examples, tags, inputSchema, outputSchema, a2aCard };
    },
    resume: async ({ hub }) => expect(await hub.deleteCard(to)).toBe(true),
  };
};

const webhooks: Feature<string> = ({ to, receiver, webhookSecret }) => {
  const [callback, push] = [`/${to}/callback`, `/${to}/push`];
  const a2a = async (http: HttpClient, method: string, params: object) => {
    const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method, params });
    const headers = { 'content-type': 'application/json', 'a2a-version': '1.0' };
    const { json } = await http.post(`/a2a/${to}/`, body, headers);
    expect(json.error).toBeUndefined();
    return json.result;
  };
  return {
    async store({ http }) {
      await http.publish(to, 'hello', `callback=${receiver.origin}${callback}`);
      const { task } = await a2a(http, 'SendMessage', {
        message: { messageId: 'first', role: 'ROLE_USER', parts: [{ text: 'hello' }] },
        configuration: {
          returnImmediately: true,
          taskPushNotificationConfig: { id: 'push', url: receiver.origin + push, token: 'sealed token' },
        },
      });
      return task.id;
    },
    read: ({ http }, taskId) => a2a(http, 'GetTaskPushNotificationConfig', { taskId, id: 'push' }),
    async resume({ hub, http }) {
      // Requests come at least once, so the result tells this broker's requests from those of an earlier one.
      const result = `done at port ${http.port}`;
      await hub.work(to, () => result);
      const withResult = async (path: string) => {
        for (;;) {
          const request = await receiver.answer(path);
          if (JSON.stringify(verified(request, webhookSecret)).includes(result)) return request;
        }
      };
      const [, pushed] = await Promise.all([callback, push].map(withResult));
      expect(pushed!.headers['x-a2a-notification-token']).toBe('sealed token');
    },
  };
};

const taskTokens: Feature<{ path: string; token: string }> = ({ to }) => {
  const bearer = (token: string) => ({ authorization: `Bearer ${token}` });
  return {
    async store({ http }) {
      const path = await http.publish(to);
      const { token } = (await http.post(`${path}/tokens?allow=cancel&ttl=1h`)).json;
      return { path, token };
    },
    async read({ http }, { path, token }) {
      const headers = bearer(token);
      // The first status shows that the caller has the token's rights, and not those of a local administrator.
      const replies = [await http.get('/v1/shards', { headers }), await http.get(path, { headers })];
      expect(replies.map(({ status }) => status)).toEqual([403, 200]);
      return replies[1]!.json.id;
    },
    resume: async ({ http }, { path, token }) =>
      expect((await http.post(`${path}/cancel`, '', bearer(token))).status).toBe(200),
  };
};

const offloading: Feature = ({ to }) => {
  const bulk = (fill: string): Buffer => Buffer.alloc(CACHE_BYTES / 8, `${fill} of ${to}`);
  const asking = { mailbox: `${to}-asking`, id: 'asking' };
  const tasks = Array.from({ length: 8 }, (_, index) => ({ to, id: `${index}`, payload: bulk(`${index}`) }));
  return {
    async store({ hub }) {
      const worker = await hub.work(asking.mailbox, async (_, { emit, suspend }) => {
        await emit(bulk('output'));
        return suspend('go on?', bulk('state'));
      });
      await hub.publish({ to: asking.mailbox, id: asking.id, payload: bulk('payload') });
      await untilState(hub, asking, 'suspended');
      await worker.close();
      for (const task of tasks) await hub.publish(task);
    },
    read: ({ hub }) => Promise.all(tasks.map(({ id }) => hub.getTask({ mailbox: to, id }))),
    async resume({ hub }) {
      const intact = new Inbox<boolean>();
      await hub.work(to, ({ id, payload }) => intact.push(bulk(id).equals(payload)));
      expect(await intact.take(tasks.length)).not.toContain(false);
      await hub.work(asking.mailbox, ({ payload }, { state }) => [
        bulk('payload').equals(payload),
        bulk('state').equals(state!.payload),
      ]);
      await hub.answer(asking, 'yes');
      expect((await end(hub, asking)).json()).toEqual([true, true]);
      const output = (await events(hub, asking)).find((event) => event.kind === 'output');
      expect(bulk('output').equals(output!.content.payload)).toBe(true);
    },
  };
};

const uploads: Feature = ({ to, sdk }) => {
  // More than one message of a blob in NATS.
  const bytes = (fill: string): Buffer => Buffer.alloc(1_500_000, `${fill} of ${to}`);
  const kept: TaskInput = { to: `${to}-kept`, id: 'kept', keepResult: true };
  return {
    async store({ hub }) {
      const worker = await hub.work(kept.to!, () => sdk.upload(bytes('result')));
      await hub.request(kept);
      await worker.close();
      await hub.publish({
        to,
        id: 'queued',
        payload: sdk.upload(bytes('task'), { contentType: 'text/csv' }),
      });
    },
    read: ({ hub }) => lookUp(hub, { mailbox: to, id: 'queued' }),
    async resume({ hub }) {
      const received = new Inbox<Buffer>();
      await hub.work(to, async (task) => received.push(await buffer(task.open())));
      expect((await received.next()).equals(bytes('task'))).toBe(true);
      expect((await buffer((await hub.request(kept)).open())).equals(bytes('result'))).toBe(true);
    },
  };
};

/** The features whose data is in the log, its blobs, the metadata or the task records, and so in a backup. */
export const FEATURES: Features = {
  suspension,
  savedStateAndFailures,
  records,
  serialKeys,
  fairnessKeys,
  trees,
  pausesAndThrottles,
  cards,
  webhooks,
  taskTokens,
  offloading,
  uploads,
};
