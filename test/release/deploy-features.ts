/** What the features of level 6 store. test/release/python-journals.test.ts has the data that only Python writes. */
import { expect } from '@jest/globals';
import { failoverKindOf } from '../../src/broker/sessions/session-id.ts';
import type { Hub } from '../../src/client/index.ts';
import { Admin, Broker } from '../../src/client/index.ts';
import { replayFromStep } from '../support/clients/step-replay.ts';
import type { Feature, Features } from './features.ts';
import type { Handler } from './handlers.ts';
import { finish, journal, replay, runUntilDead, runUntilHeld, runUntilSuspended, work } from './handlers.ts';
import { poll, whenAvailable } from './polling.ts';
import { end, events, untilState } from './task-views.ts';

const holds: Feature = ({ to }) => {
  const task = { mailbox: to, id: 'order' };
  const withStep =
    (name: string): Handler =>
    async ({ step, ask }, when) => [await step(name, () => when), await ask('ship?', { answer: {} })];
  const held = async (hub: Hub) =>
    (await Array.fromAsync(hub.listTasks({ mailbox: to, held: true }))).map(({ id, hold }) => ({ id, hold }));
  return {
    async store({ hub }) {
      await hub.publish({ to, id: task.id, maxAttempts: 1, retain: true });
      await runUntilSuspended(hub, task, withStep('charge'));
      await hub.answer(task, 'yes');
      await runUntilHeld(hub, task, withStep('renamed'), { onChange: 'hold' });
    },
    // Not the task's state, because a new owner tries each held task again.
    read: ({ hub }) => Promise.all([held(hub), hub.steps(task)]),
    async resume({ hub }) {
      expect(await whenAvailable(() => held(hub))).toMatchObject([
        { id: task.id, hold: { reason: expect.stringContaining('renamed') } },
      ]);
      expect(await finish(hub, task, withStep('charge'))).toEqual(['before', 'yes']);
    },
  };
};

const handlerVersions: Feature = ({ to }) => {
  const task = { mailbox: to, id: 'order' };
  const handler: Handler = async (context) => [await context.ask('ship?', { answer: {} }), context.version];
  return {
    async store({ hub }) {
      await hub.publish({ to, id: task.id, retain: true });
      await runUntilSuspended(hub, task, handler, { version: 3 });
    },
    read: ({ hub }) => journal(hub, task),
    async resume({ hub }) {
      await hub.answer(task, 'yes');
      await runUntilHeld(hub, task, handler, { version: 2 });
      expect(await finish(hub, task, handler, { version: 4 })).toEqual(['yes', 3]);
    },
  };
};

const reruns: Feature = ({ to }) => {
  const task = { mailbox: to, id: 'original' };
  const handler: Handler = async (_, when) =>
    when === 'before' ? Promise.reject(new Error('a bug')) : [when];
  return {
    async store({ hub }) {
      await runUntilDead(hub, task, handler);
      await hub.call(Broker.method.rerunTask, { mailbox: to, taskId: task.id, newId: 'copy' });
    },
    read: ({ hub }) => hub.call(Broker.method.listTasks, { mailbox: `dead:${to}` }),
    async resume({ hub }) {
      expect(await replay(hub, to)).toMatchObject({ replayed: 0n, skippedReruns: 1n });
      await expect(replay(hub, to, { taskIds: [task.id] })).rejects.toMatchObject({
        field: 'confirm',
        message: expect.stringContaining('copy'),
      });
      expect(await replay(hub, to, { taskIds: [task.id], confirm: true })).toMatchObject({ replayed: 1n });
    },
  };
};

/** Dead letters with a step that may have run without a record: `was_interrupted`, and the warning `unstored`. */
const unrecordedSteps: Feature = ({ to }) => {
  const ids = ['interrupted', 'reported', 'unstored'];
  const handler: Handler = async ({ step, signal }, _, { id }) => {
    await step('model', () => 40);
    if (id === 'reported') throw new Error('a bug');
    // A function can't be stored.
    const pay = () => (id === 'unstored' ? () => {} : untilAborted(signal));
    return step('pay', pay, { key: 'call-1' });
  };
  const read = (hub: Hub) => Promise.all(ids.map((id) => hub.steps({ mailbox: to, id })));
  return {
    async store({ hub }) {
      for (const id of ['reported', 'unstored']) await runUntilDead(hub, { mailbox: to, id }, handler);
      const task = { mailbox: to, id: 'interrupted' };
      await runUntilDead(hub, task, handler, { maxRunMs: 1000 });
      // On a busy machine, the time may end before the first step.
      while ((await hub.steps(task)).length === 0) {
        await replay(hub, to, { taskIds: [task.id] });
        const worker = await work(hub, to, handler, 'before');
        await poll(async () => (await hub.getTask(task))?.state === 'dead');
        await worker.close();
      }
    },
    read: ({ hub }) => read(hub),
    async resume({ hub }) {
      const { tasks, skipped } = await whenAvailable(() =>
        hub.call(Admin.method.replayFromStep, { mailbox: to, step: 'model' }),
      );
      const risk = expect.stringContaining('may have been interrupted');
      expect(Object.fromEntries(skipped.map(({ taskId, reason }) => [taskId, reason]))).toEqual({
        interrupted: risk,
        unstored: risk,
      });
      expect(tasks).toMatchObject([{ taskId: 'reported' }]);
    },
  };
};

/** A replay from a step that has not run yet. Without `restarts_output`, the earlier question would mute the step. */
const stepReplays: Feature = ({ to }) => {
  const task = { mailbox: to, id: 'letter' };
  const handler: Handler = async ({ step, emit, ask }, when) => {
    const scan = await step('scan', () => when);
    const answer = await step(
      'draft',
      async () => (await emit(`draft ${when}`), ask('send?', { answer: {} })),
    );
    if (when === 'before') throw new Error('a bug');
    return [scan, answer];
  };
  return {
    async store({ hub }) {
      const worker = await work(hub, to, handler, 'before');
      await hub.publish({ to, id: task.id, maxAttempts: 1, retain: true });
      await untilState(hub, task, 'suspended');
      await hub.answer(task, 'yes');
      await poll(async () => (await hub.getTask(task))?.state === 'dead');
      await worker.close();
      // The replay is a separate call, which can overtake the detachment. The task would then be leased for a moment.
      await poll(async () => {
        const { mailboxes } = await hub.call(Admin.method.listMailboxes, { prefix: to });
        return mailboxes.every(({ workers }) => workers === 0);
      });
      await replayFromStep(hub, task, 'draft');
    },
    read: ({ hub }) => Promise.all([hub.getTask(task), hub.steps(task)]),
    async resume({ hub }) {
      await work(hub, to, handler, 'after');
      await untilState(hub, task, 'suspended');
      await hub.answer(task, 'no', { question: (await hub.getTask(task))!.question!.number });
      expect((await end(hub, task)).json()).toEqual(['before', 'no']);
      const output = (await events(hub, task)).filter((event) => event.kind === 'output');
      expect(output.at(-1)?.content.text()).toBe('draft after');
    },
  };
};

/** Only `StepError.needs_confirmation` tells a later run that a step has undone work before it has failed. */
const innerCompensations: Feature = ({ to }) => {
  const task = { mailbox: to, id: 'order' };
  const handler: Handler = ({ step, signal }, when) => {
    const book = () =>
      step('charge', () => Promise.reject(new Error('declined'))).catch(async (error: unknown) => {
        await step('release', () => {});
        throw error;
      });
    return step('book', book, { retry: 1 }).catch((error: unknown) => {
      if (when === 'after') throw error;
      return untilAborted(signal);
    });
  };
  return {
    async store({ hub }) {
      const worker = await work(hub, to, handler, 'before');
      await hub.publish({ to, id: task.id, maxAttempts: 1, retain: true });
      await poll(async () => (await hub.steps(task)).some(({ name }) => name === 'book'));
      await worker.close({ graceMs: 0 });
      await untilState(hub, task, 'queued');
    },
    read: ({ hub }) => hub.steps(task),
    async resume({ hub }) {
      await work(hub, to, handler, 'after');
      await poll(async () => (await hub.getTask(task))?.state === 'dead');
      await expect(replay(hub, to)).rejects.toMatchObject({ field: 'confirm' });
    },
  };
};

/** The log has only the id of a session, from which a later owner learns how long to wait for its worker. */
const quickSessions: Feature<string> = ({ to }) => ({
  async store({ hub }) {
    const worker = await hub.work(to, async ({ id }) => (await hub.getTask({ mailbox: to, id }))!.sessionId);
    const result = await hub.request({ to });
    await worker.close();
    return result.text();
  },
  read: async () => null,
  resume: async (_, sessionId) => expect(failoverKindOf(sessionId)).toBe('quick'),
});

/** The features of level 6 that need no adapter. A backup has all of them. */
export const DEPLOY_FEATURES: Features = {
  holds,
  handlerVersions,
  reruns,
  unrecordedSteps,
  stepReplays,
  innerCompensations,
  quickSessions,
};

async function untilAborted(signal: AbortSignal): Promise<never> {
  if (!signal.aborted) await new Promise((resolve) => signal.addEventListener('abort', resolve));
  throw signal.reason;
}
