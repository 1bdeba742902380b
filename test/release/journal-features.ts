/** What the steps and the waits of level 4 store. Each handler runs before and after the upgrade. */
import { hash } from 'node:crypto';
import { expect } from '@jest/globals';
import type { Hub, HubError, StepError, TaskRef } from '../../src/client/index.ts';
import { Admin } from '../../src/client/index.ts';
import type { Feature, Features } from './features.ts';
import type { Handler } from './handlers.ts';
import { finish, work } from './handlers.ts';
import { poll, whenAvailable } from './polling.ts';
import { end, events, lookUp, record, untilState } from './task-views.ts';

const DAY_MS = 86_400_000;

const steps: Feature<number> = ({ to }) => {
  const [open, ended] = [
    { mailbox: to, id: 'open' },
    { mailbox: to, id: 'ended' },
  ];
  const handler: Handler = async ({ step, emit, ask, attempt }, when, { id }) => {
    const text = await step('model', async () => (await emit(`Grüße ${when}`), when), { cost: 3 });
    const json = await step('tool', () => step('inner', () => ({ when })), { key: 'call-1' });
    const bytes = await step('model', () => Buffer.from(when));
    const error = await step('broken', () => Promise.reject(new RangeError(when))).catch(
      ({ type }: StepError) => type,
    );
    await step('flaky', () => (attempt === 1 ? Promise.reject(new Error('try again')) : undefined));
    const late = await ask('quick?', { answer: {}, timeoutMs: 1 }).catch(({ name }: Error) => name);
    const answer =
      id === open.id && (await ask('go on?', { answer: { type: 'boolean' }, timeoutMs: DAY_MS }));
    return [text, json, Buffer.from(bytes).toString(), error, late, answer, await step('model', () => when)];
  };
  return {
    async store({ hub }) {
      const worker = await work(hub, to, handler, 'before');
      for (const { id } of [open, ended]) await hub.publish({ to, id, backoffMs: 1, retain: true });
      await record(hub, ended);
      await poll(async () => (await hub.getTask(open))?.question?.content?.text() === 'go on?');
      // From replay version 2 on, a wait is visible before its task is suspended.
      await untilState(hub, open, 'suspended');
      await worker.close();
      return (await hub.getTask(open))!.question!.number;
    },
    read: ({ hub }, question) =>
      Promise.all([
        lookUp(hub, open),
        hub.steps(open),
        events(hub, open, question),
        hub.steps(ended),
        events(hub, ended),
      ]),
    async resume({ hub }, question) {
      await expect(hub.answer(open, 'perhaps', { question })).rejects.toMatchObject({ code: 'invalid' });
      await hub.answer(open, true, { question });
      const recorded = ['before', { when: 'before' }, 'before', 'RangeError', 'AnswerTimeout'];
      expect(await finish(hub, open, handler)).toEqual([...recorded, true, 'after']);
      const stream = hub.events(open);
      await Array.fromAsync(stream);
      expect(stream.text).toBe('Grüße before');
    },
  };
};

const sleepsAndInputs: Feature = ({ to }) => {
  const [sleeping, receiving] = [
    { mailbox: to, id: 'sleeping' },
    { mailbox: to, id: 'receiving' },
  ];
  const handler: Handler = async ({ sleep, receive }, _, { id }) => {
    const first = await receive('payment');
    await sleep(id === sleeping.id ? DAY_MS : 1);
    return [first, await receive('address'), await receive('payment'), await receive('payment')];
  };
  const pay = (hub: Hub, task: TaskRef, id: string) => hub.answer(task, id, { name: 'payment', id });
  return {
    async store({ hub }) {
      for (const task of [sleeping, receiving]) {
        await hub.publish({ to, id: task.id, retain: true });
        for (const means of ['card', 'cash']) await pay(hub, task, means);
      }
      const worker = await work(hub, to, handler, 'before');
      await poll(async () => (await hub.steps(sleeping)).at(-1)?.kind === 'sleep');
      await poll(async () => (await hub.steps(receiving)).at(-1)?.name === 'address');
      await untilState(hub, sleeping, 'delayed');
      await untilState(hub, receiving, 'suspended');
      await worker.close();
    },
    read: ({ hub }) =>
      Promise.all([sleeping, receiving].flatMap((task) => [lookUp(hub, task), hub.steps(task)])),
    async resume({ hub }) {
      await whenAvailable(() => hub.wake(sleeping));
      await work(hub, to, handler, 'after');
      for (const task of [sleeping, receiving]) {
        for (const means of ['card', 'cash', 'voucher']) await pay(hub, task, means);
        await hub.answer(task, 'Elm Street', { name: 'address' });
        expect((await end(hub, task)).json()).toEqual(['card', 'Elm Street', 'cash', 'voucher']);
      }
    },
  };
};

const sealedParts: Feature = ({ to }) => {
  const task = { mailbox: to, id: 'long' };
  // Together more than the 3 MiB of events that a log record holds.
  const pages = (when: string) =>
    [1, 2, 3, 4, 5, 6, 7].map((page) => Buffer.alloc(500_000, `${page} ${when}`));
  const digest = (bytes: Uint8Array): string => hash('sha1', bytes);
  const handler: Handler = async ({ step, emit, receive }, when) => {
    const read = [await receive('title')];
    for (const page of pages(when))
      read.push(digest(await step('page', async () => (await emit(when), page))));
    return [...read, await receive('go'), await receive('title')];
  };
  return {
    async store({ hub }) {
      await hub.publish({ to, id: task.id, retain: true });
      for (const title of ['taken', 'untaken']) await hub.answer(task, title, { name: 'title' });
      const worker = await work(hub, to, handler, 'before');
      await poll(async () => (await hub.getTask(task))?.question?.inputName === 'go');
      await untilState(hub, task, 'suspended');
      await worker.close();
    },
    read: async ({ hub }) =>
      (await hub.steps(task)).map((step) => ({
        ...step,
        result: step.result && digest(step.result.payload),
      })),
    async resume({ hub }) {
      await hub.answer(task, 'yes', { name: 'go' });
      expect(await finish(hub, task, handler)).toEqual([
        'taken',
        ...pages('before').map(digest),
        'yes',
        'untaken',
      ]);
    },
  };
};

const budgetsAndQuestionsOfDescendants: Feature<number> = ({ to }) => {
  const [root, clerk] = [{ mailbox: to, id: 'root' }, `${to}-clerk`];
  const parent: Handler = async ({ step, request }, when) => [
    await step('plan', () => when, { cost: 20 }),
    (await request({ to: clerk })).json(),
  ];
  const child: Handler = async ({ step, ask, reportCost }, when) => [
    await step('draft', () => (reportCost(50), when), { cost: 5 }),
    await ask('send it?', { answer: {} }),
    await step('large', () => when, { cost: 31 }).catch(({ limit }: HubError) => limit),
    await step('small', () => when, { cost: 25 }),
  ];
  const question = async (hub: Hub) => {
    for await (const event of hub.events(root)) if (event.kind === 'subtaskQuestion') return event;
    throw new Error('the root has no question');
  };
  return {
    async store({ hub }) {
      const workers = [await work(hub, to, parent, 'before'), await work(hub, clerk, child, 'before')];
      await hub.publish({ to, id: root.id, budget: 100, retain: true });
      const { number } = await question(hub);
      await poll(
        async () => (await Array.fromAsync(hub.listTasks({ mailbox: clerk })))[0]?.state === 'suspended',
      );
      for (const worker of workers) await worker.close({ graceMs: 0 });
      await poll(async () => (await hub.getTask(root))?.state !== 'running');
      return number;
    },
    read: ({ hub }) => Promise.all([question(hub), hub.taskTree(root)]),
    async resume({ hub }, number) {
      await hub.answer(root, 'yes', { question: number });
      await work(hub, clerk, child, 'after');
      expect(await finish(hub, root, parent)).toEqual(['before', ['before', 'yes', 'task.budget', 'after']]);
    },
  };
};

const replayedRoots: Feature<string[]> = ({ to, sdk }) => {
  const [root, helper] = [{ mailbox: to, id: 'root' }, `${to}-helper`];
  const keys: string[] = [];
  const parent: Handler = async ({ step, request }, when) => [
    await step('plan', () => when),
    (await request({ to: helper, type: 'sound' })).text(),
    await step('delegate', async ({ idempotencyKey }) => {
      keys.push(idempotencyKey);
      return (await request({ to: helper, type: 'broken' })).text();
    }),
  ];
  const child: Handler = (_, when, { type }) =>
    type === 'broken' && when === 'before'
      ? Promise.reject(new sdk.PermanentError('a bug'))
      : Promise.resolve(when);
  const replay = (hub: Hub) => whenAvailable(() => hub.call(Admin.method.replayDeadLetters, { mailbox: to }));
  return {
    async store({ hub }) {
      const untilDead = (runs: number) =>
        poll(async () => keys.length >= runs && (await hub.getTask(root))?.state === 'dead');
      const workers = [await work(hub, to, parent, 'before'), await work(hub, helper, child, 'before')];
      await hub.publish({ to, id: root.id, maxAttempts: 1, retain: true });
      await untilDead(1);
      await replay(hub);
      await untilDead(2);
      for (const worker of workers) await worker.close();
      return keys;
    },
    read: ({ hub }) => Promise.all([hub.getTask(root), hub.steps(root)]),
    async resume({ hub }, earlierKeys) {
      await replay(hub);
      await work(hub, helper, child, 'after');
      expect(await finish(hub, root, parent)).toEqual(['before', 'before', 'after']);
      expect(new Set([...earlierKeys, ...keys]).size).toBe(1);
    },
  };
};

/** The features of level 4 that a task's journal or its tree stores. A backup has all of them. */
export const JOURNAL_FEATURES: Features = {
  steps,
  sleepsAndInputs,
  sealedParts,
  budgetsAndQuestionsOfDescendants,
  replayedRoots,
};
