/** What releases store from 0.6.0 on, without a new feature level. */
import { expect } from '@jest/globals';
import type * as Chat from '../../src/client/chat/index.ts';
import type { Hub, TaskRef } from '../../src/client/index.ts';
import { Broker } from '../../src/client/index.ts';
import { acceptedCalls, agentTimeouts, largeContexts, rejectedCalls } from './adapter-features.ts';
import type { Feature, Features } from './features.ts';
import type { Handler } from './handlers.ts';
import { finish, runUntilHeld, work } from './handlers.ts';
import { openPage } from './journals/pages.ts';
import { poll } from './polling.ts';
import { lookUp, record, untilState } from './task-views.ts';

/** Only the `HandOver` with the id `idle/` tells a later run that the parent has waited for its child. */
const idleParents: Feature = ({ to }) => {
  const task = { mailbox: to, id: 'order' };
  const child = `${to}-child`;
  const review: Handler = ({ ask }) => ask('ship?', { answer: {} });
  const withStep =
    (name: string): Handler =>
    ({ step, request }, when) =>
      Promise.all([step(name, () => when), request({ to: child }).then((result) => result.text())]);
  const idlePositions = async (hub: Hub) => {
    const { events } = await hub.call(Broker.method.readJournal, { mailbox: to, taskId: task.id });
    return events.filter(({ event }) => event.case === 'handOver' && event.value.id.startsWith('idle/'));
  };
  return {
    async store({ hub }) {
      const reviewer = await work(hub, child, review, 'before');
      const parent = await work(hub, to, withStep('charge'), 'before', { onChange: 'hold' });
      await hub.publish({ to, id: task.id, retain: true });
      await poll(async () => (await idlePositions(hub)).length > 0);
      await poll(async () => (await hub.getTask(task))!.subtaskQuestions.length > 0);
      await poll(async () => (await hub.steps(task)).length > 0);
      await Promise.all([reviewer.close(), parent.close({ graceMs: 0 })]);
      await untilState(hub, task, 'queued');
    },
    read: ({ hub }) => Promise.all([idlePositions(hub), hub.steps(task)]),
    async resume({ hub }) {
      await runUntilHeld(hub, task, withStep('renamed'), { onChange: 'hold' });
      await work(hub, child, review, 'after');
      await hub.answer(task, 'yes');
      expect(await finish(hub, task, withStep('charge'))).toEqual(['before', 'yes']);
    },
  };
};

/** The history has shortened an ended turn. A queued turn has only the byte range in `agenthub-chat-transcript`. */
const shortenedTurns: Feature<TaskRef[]> = ({ to, version }) => {
  const earlier = { id: 'earlier', role: 'user', parts: [{ type: 'text', text: '.'.repeat(20_000) }] };
  const chat = () => import(version.path('src/client/chat/index.ts')) as Promise<typeof Chat>;
  const answer = (hub: Hub, mailbox: string) =>
    hub.work(mailbox, async (task) => `${(await (await chat()).readTurn(task)).uiMessages.length} messages`);
  const send = async (hub: Hub, mailbox: string): Promise<TaskRef> => {
    const route = (await chat()).chatHandler(hub, {
      to: mailbox,
      user: () => to,
      parts: true,
      shorten: true,
    });
    const leaving = new AbortController();
    const page = openPage(
      // The signal of a Request stops following another signal when the Request is garbage collected.
      (url, init) =>
        route(Object.defineProperty(new Request(url, init), 'signal', { value: leaving.signal })),
      mailbox,
      [earlier],
    );
    const sent = page.sendMessage({ text: 'Hi' });
    let id: string | undefined;
    await poll(async () => (id = (await Array.fromAsync(hub.listTasks({ mailbox })))[0]?.id) !== undefined);
    leaving.abort();
    await sent;
    return { mailbox, id: id! };
  };
  /** Until the history has stored a record, a lookup gets the whole one from the log. */
  const shortened = async (hub: Hub, turn: TaskRef) => {
    await poll(async () => (await record(hub, turn)).task!.payload.length < earlier.parts[0]!.text.length);
    return record(hub, turn);
  };
  return {
    async store({ hub }) {
      const turns = [await send(hub, `${to}-ended`), await send(hub, `${to}-queued`)];
      const worker = await answer(hub, turns[0]!.mailbox);
      await shortened(hub, turns[0]!);
      await worker.close();
      return turns;
    },
    read: ({ hub }, [ended]) => record(hub, ended!),
    async resume({ hub }, turns) {
      await answer(hub, turns[1]!.mailbox);
      for (const turn of turns) {
        const { task, result } = await shortened(hub, turn);
        expect(Buffer.from(result!.payload).toString()).toBe('2 messages');
        expect(JSON.parse(Buffer.from(task!.payload).toString()).uiMessages).toMatchObject([
          { parts: [{ text: 'Hi' }] },
        ]);
      }
    },
  };
};

/** A run of a schedule that somebody has started by hand. */
const manualRuns: Feature<string> = ({ to }) => {
  const schedule = { mailbox: to, taskId: 'report' };
  return {
    async store({ hub }) {
      await hub.publish({ to, id: schedule.taskId, repeat: { cron: '0 0 1 1 *' }, retain: true });
      return (await hub.call(Broker.method.runSchedule, schedule)).id;
    },
    read: ({ hub }, id) => lookUp(hub, { mailbox: to, id }),
    async resume({ hub }, id) {
      expect(await finish(hub, { mailbox: to, id }, async (_context, when) => [when])).toEqual(['after']);
      await hub.cancel({ mailbox: to, id: schedule.taskId });
    },
  };
};

/** A backup has these features. */
export const FEATURES_OF_0_6: Features = { idleParents, shortenedTurns, largeContexts };
/** A backup has these features too. */
export const FEATURES_OF_0_7: Features = { rejectedCalls, acceptedCalls };
/** A backup has these features too. */
export const FEATURES_OF_0_8: Features = { agentTimeouts, manualRuns };
