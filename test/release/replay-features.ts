/** What the features of level 5 store. Each handler runs before and after the upgrade. */
import { expect } from '@jest/globals';
import type * as Notes from '../../src/client/chat/notes.ts';
import type { Hub, HubError, StepError } from '../../src/client/index.ts';
import { Inbox } from '../support/inbox.ts';
import type { Feature, Features } from './features.ts';
import type { Handler } from './handlers.ts';
import { finish, journal, replay, runUntilDead, runUntilSuspended, work } from './handlers.ts';
import { poll, whenAvailable } from './polling.ts';
import { events, lookUp, record, untilState } from './task-views.ts';

const DAY_MS = 86_400_000;

const concurrentCalls: Feature<number> = ({ to }) => {
  const task = { mailbox: to, id: 'trip' };
  const handler: Handler = async ({ step, ask, receive, sleep, takeInputs, emit }, when) => {
    // The branch that begins last ends first. Only the stored order gives each branch its own step `book`.
    const booked = Promise.withResolvers<void>();
    const bookings = await Promise.all([
      step('hotel', () => booked.promise).then(() => step('book', () => `hotel ${when}`)),
      step('flight', () => {}).then(() => step('book', () => (booked.resolve(), `flight ${when}`))),
    ]);
    const hints = await takeInputs('hint');
    const loser = new AbortController();
    await Promise.race([receive('payment', { signal: loser.signal }), sleep(1)]);
    loser.abort();
    await emit(`booked ${when}`);
    const [approval, payment] = await Promise.all([
      step('approve', () => ask('go on?', { answer: { type: 'boolean' } })),
      receive('payment'),
      sleep(DAY_MS),
    ]);
    return [bookings, hints, approval, payment, await takeInputs('hint')];
  };
  return {
    async store({ hub }) {
      await hub.publish({ to, id: task.id, retain: true });
      await hub.answer(task, 'early', { name: 'hint' });
      const worker = await work(hub, to, handler, 'before');
      await poll(async () => (await hub.steps(task)).some(({ kind }) => kind === 'ask'));
      await untilState(hub, task, 'suspended');
      await worker.close();
      await hub.answer(task, 'late', { name: 'hint' });
      return (await hub.getTask(task))!.question!.number;
    },
    read: ({ hub }) => journal(hub, task),
    async resume({ hub }, question) {
      await expect(hub.answer(task, 'perhaps', { question })).rejects.toMatchObject({ code: 'invalid' });
      await whenAvailable(() => hub.wake(task));
      await hub.answer(task, true, { question });
      await hub.answer(task, 'card', { name: 'payment' });
      const bookings = ['hotel before', 'flight before'];
      expect(await finish(hub, task, handler)).toEqual([bookings, ['early'], true, 'card', ['late']]);
      const output = (await events(hub, task)).filter((event) => event.kind === 'output');
      expect(output.map(({ content }) => content.text())).toEqual(['booked before']);
    },
  };
};

const awaitedSubtasks: Feature = ({ to }) => {
  const [root, helper] = [{ mailbox: to, id: 'root' }, `${to}-helper`];
  const parent: Handler = ({ ask, request }) =>
    Promise.race([
      ask('give up?', { answer: {} }),
      request({ to: helper }).then((result) => [result.text()]),
    ]);
  return {
    async store({ hub }) {
      await hub.publish({ to, id: root.id, retain: true });
      await runUntilSuspended(hub, root, parent);
    },
    // Not the root's state, because a restore queues a task that awaits sub-tasks.
    read: ({ hub }) => hub.steps(root),
    async resume({ hub }) {
      await hub.work(helper, () => 'found');
      expect(await finish(hub, root, parent)).toEqual(['found']);
    },
  };
};

const stepRetries: Feature = ({ to }) => {
  const task = { mailbox: to, id: 'charge' };
  const handler: Handler = async ({ step, receive }, when) => {
    const decline = () => Promise.reject(Object.assign(new Error('declined'), { when }));
    const tryTwice = (name: string, backoffMs: number) =>
      step(name, decline, { retry: { maxAttempts: 2, backoffMs } }).catch(({ fields }: StepError) => fields);
    return [await tryTwice('final', 1), await Promise.race([tryTwice('waiting', DAY_MS), receive('skip')])];
  };
  return {
    async store({ hub }) {
      await hub.publish({ to, id: task.id, retain: true });
      await runUntilSuspended(hub, task, handler);
    },
    read: ({ hub }) => journal(hub, task),
    async resume({ hub }) {
      await hub.answer(task, 'skipped', { name: 'skip' });
      expect(await finish(hub, task, handler)).toEqual([{ when: 'before' }, 'skipped']);
    },
  };
};

const outages: Feature = ({ to, sdk }) => {
  const task = { mailbox: to, id: 'patient' };
  const overloaded = Object.assign(new Error('overloaded'), { status: 529 });
  return {
    async store({ hub }) {
      const closed = Promise.withResolvers<void>();
      const fail = (): Promise<never> => (closed.resolve(worker.close()), Promise.reject(overloaded));
      const worker = await hub.work(to, (_, { step }) => step('model', fail, { retry: sdk.OUTAGE_RETRY }));
      await hub.publish({ to, id: task.id, maxAttempts: 1, retain: true });
      await closed.promise;
      expect(await hub.steps(task)).toMatchObject([{ name: 'model', error: { message: 'overloaded' } }]);
    },
    // Not the task's state, which changes when its delay ends.
    read: ({ hub }) => hub.steps(task),
    async resume({ hub }) {
      const handler: Handler = ({ step, attempt }) =>
        step('model', () => attempt, { retry: sdk.OUTAGE_RETRY });
      expect(await finish(hub, task, handler)).toBe(1);
    },
  };
};

const replayWarnings: Feature = ({ to }) => {
  const [open, ended] = [
    { mailbox: to, id: 'open' },
    { mailbox: to, id: 'ended' },
  ];
  const handler: Handler = async ({ step, ask, attempt }, _, { id }) => {
    try {
      await step('charge', () => (attempt === 1 ? Promise.reject(new Error('try again')) : undefined));
    } finally {
      await step('release', () => {});
    }
    return id === open.id && ask('go on?', { answer: {} });
  };
  return {
    async store({ hub }) {
      const worker = await work(hub, to, handler, 'before');
      for (const { id } of [open, ended]) await hub.publish({ to, id, backoffMs: 1, retain: true });
      await untilState(hub, open, 'suspended');
      await record(hub, ended);
      await worker.close();
    },
    read: ({ hub }) => Promise.all([lookUp(hub, open), record(hub, ended)]),
    async resume({ hub }) {
      await hub.answer(open, true);
      expect(await finish(hub, open, handler)).toBe(true);
      for (const task of [open, ended]) {
        const info = await whenAvailable(() => hub.getTask({ ...task, includeHistory: true }));
        expect(info?.replayWarnings).toMatchObject([{ kind: 'discarded' }]);
      }
    },
  };
};

const cleanups: Feature = ({ to, sdk }) => {
  const [held, failed] = [
    { mailbox: to, id: 'held' },
    { mailbox: to, id: 'failed' },
  ];
  const undo = `${to}-undo`;
  const handler: Handler = async ({ cleanup, step, ask }, when, { id }) => {
    await cleanup({ to: undo, payload: `${id} ${when}` }, { key: 'seat' });
    const seat = await step('reserve', () => when);
    if (id === held.id) await ask('go on?', { answer: {} });
    if (when === 'before') throw new sdk.PermanentError('a bug');
    return [seat];
  };
  const published = async (hub: Hub) =>
    (await Array.fromAsync(hub.listTasks({ mailbox: undo, includeTask: true }))).map(({ task }) =>
      task?.text(),
    );
  return {
    async store({ hub }) {
      await runUntilDead(hub, failed, handler);
      await hub.publish({ to, id: held.id, retain: true });
      await runUntilSuspended(hub, held, handler);
      await poll(async () => (await published(hub)).length === 1);
    },
    read: ({ hub }) => Promise.all([journal(hub, held), hub.getTask(failed), published(hub)]),
    async resume({ hub }) {
      await expect(replay(hub, to)).rejects.toMatchObject({ field: 'confirm' });
      await replay(hub, to, { confirm: true });
      expect(await finish(hub, failed, handler)).toEqual(['before']);
      await hub.cancel(held);
      const undone = new Inbox<string>();
      await hub.work(undo, (task) => undone.push(task.text()));
      expect((await undone.take(2)).sort()).toEqual(['failed before', 'held before']);
    },
  };
};

const compensations: Feature = ({ to }) => {
  const task = { mailbox: to, id: 'order' };
  const handler: Handler = ({ step }, when) =>
    step('charge', () => (when === 'before' ? Promise.reject(new Error('declined')) : [when]), {
      retry: 1,
    }).catch(async (error: unknown) => {
      await step('release', () => {});
      throw error;
    });
  return {
    store: ({ hub }) => runUntilDead(hub, task, handler),
    read: ({ hub }) => Promise.all([hub.getTask(task), hub.steps(task)]),
    async resume({ hub }) {
      await expect(replay(hub, to)).rejects.toMatchObject({ field: 'confirm' });
      await replay(hub, to, { confirm: true });
      expect(await finish(hub, task, handler)).toEqual(['after']);
    },
  };
};

const continuedSubtasks: Feature<string> = ({ to, sdk }) => {
  const [root, helper] = [{ mailbox: to, id: 'root' }, `${to}-helper`];
  let key = '';
  const parent: Handler = async ({ request }) => (await request({ to: helper })).json();
  const child: Handler = async ({ step }, when) => [
    await step('draft', () => when),
    await step('send', ({ idempotencyKey }) => {
      key = idempotencyKey;
      if (when === 'before') throw new sdk.PermanentError('a bug');
      return key;
    }),
  ];
  return {
    async store({ hub }) {
      const worker = await work(hub, helper, child, 'before');
      await runUntilDead(hub, root, parent);
      await worker.close();
      return key;
    },
    read: ({ hub }) => Promise.all([hub.getTask(root), hub.taskTree(root)]),
    async resume({ hub }, firstKey) {
      await replay(hub, to);
      await work(hub, helper, child, 'after');
      expect(await finish(hub, root, parent)).toEqual(['before', firstKey]);
    },
  };
};

const raisedBudgets: Feature = ({ to }) => {
  const task = { mailbox: to, id: 'research' };
  const handler: Handler = async ({ step }, when, { budget }) => {
    const pay = (name: string) => step(name, () => when, { cost: 60 });
    return [
      budget,
      await pay('plan'),
      await pay('write'),
      await pay('check').catch(({ limit }: HubError) => limit),
    ];
  };
  return {
    async store({ hub }) {
      await runUntilDead(hub, task, handler, { budget: 100 });
      await replay(hub, to, { budget: 150n });
      await untilState(hub, task, 'queued');
    },
    read: ({ hub }) => Promise.all([hub.getTask(task), hub.taskTree(task)]),
    async resume({ hub }) {
      expect(await finish(hub, task, handler)).toEqual([150, 'before', 'after', 'task.budget']);
    },
  };
};

const answerers: Feature = ({ to, sdk }) => {
  const task = { mailbox: to, id: 'refund' };
  const handler: Handler = async ({ ask, receive }) => {
    const signature = async () => {
      const input = receive('signature', { answerers: ['loopback'] });
      await input;
      const { answeredBy, onBehalfOf } = sdk.senderOf(input);
      return `${answeredBy} for ${onBehalfOf}`;
    };
    const first = await signature();
    await Promise.race([ask('approve?', { answer: {}, answerers: ['*', '!loopback'] }), receive('skip')]);
    return [first, await signature()];
  };
  return {
    async store({ hub }) {
      await hub.publish({ to, id: task.id, retain: true });
      for (const onBehalfOf of ['ann', 'eva'])
        await hub.answer(task, 'signed', { name: 'signature', onBehalfOf });
      await runUntilSuspended(hub, task, handler);
    },
    read: ({ hub }) => journal(hub, task),
    async resume({ hub }) {
      await expect(hub.answer(task, true)).rejects.toMatchObject({ code: 'permission' });
      await hub.answer(task, true, { name: 'skip' });
      expect(await finish(hub, task, handler)).toEqual(['loopback for ann', 'loopback for eva']);
    },
  };
};

const chatNotes: Feature = ({ to, version }) => {
  const owner = { user: 'ann', conversation: `chat in ${to}` };
  const stoppedAtMs = 1_000_500;
  const message = (text: string) => ({
    id: 'answer',
    role: 'assistant' as const,
    parts: [{ type: 'text', text }],
  });
  const notesAt = async (hub: Hub) => {
    const { ChatNotes } = (await import(version.path('src/client/chat/notes.ts'))) as typeof Notes;
    return new ChatNotes(hub, to);
  };
  return {
    async store({ hub }) {
      const notes = await notesAt(hub);
      await notes.addStop(owner, stoppedAtMs);
      await notes.addBase(owner, 'turn', message('before'));
      await notes.addSaved(owner, 'turn');
    },
    read: ({ hub }) => record(hub, { mailbox: to, id: 'base-turn' }),
    async resume({ hub }) {
      const notes = await notesAt(hub);
      expect(await notes.hasStop(owner, stoppedAtMs - 1, stoppedAtMs + 1)).toBe(true);
      expect(await notes.hasStop(owner, stoppedAtMs, stoppedAtMs + 1)).toBe(false);
      expect(await notes.baseOf('turn')).toEqual(message('before'));
      expect(await notes.isSaved('turn')).toBe(true);
    },
  };
};

/** The features of level 5 that a task's journal, its tree or its record stores. A backup has all of them. */
export const REPLAY_FEATURES: Features = {
  concurrentCalls,
  awaitedSubtasks,
  stepRetries,
  outages,
  replayWarnings,
  cleanups,
  compensations,
  continuedSubtasks,
  raisedBudgets,
  answerers,
  chatNotes,
};
