import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';
import { short } from '../figures.ts';
import { fillHistory } from '../load/history.ts';
import { agents, standardShape } from '../load/shapes.ts';
import type { Rig, RunningBroker } from '../rig.ts';

/** What a broker holds. */
export interface Size {
  readonly mailboxes: number;
  /** The number of queued or running tasks, and also that of ended ones. */
  readonly tasks: number;
  readonly deadLetters: number;
  readonly questions: number;
  readonly cards: number;
}

/** A broker with data. */
export interface Site extends RunningBroker {
  readonly size: Size;
  readonly origin: string;
}

/** A task that stays queued, because its mailbox has no worker. */
export const WAITING_TASK = { mailbox: 'agent-0', id: 'waiting' };

const FAILING_MAILBOXES = agents(10, 'import');
const ERRORS = ['timeout', 'rate limit', 'invalid JSON', 'model overloaded', 'context too long'];

/** Runs `use` with a broker that holds data of this size. */
export async function withSite<T>(rig: Rig, size: Size, use: (site: Site) => Promise<T>): Promise<T> {
  const dir = mkdtempSync(join(rig.folder, 'console-'));
  try {
    rig.showProgress(`writing ${short(size.tasks)} ended tasks`);
    await fillHistory(dir, size.tasks);
    return await rig.broker({ 'data-dir': dir }, (broker) =>
      rig.load(async (load) => {
        const { port, httpPort } = broker;
        const site = { ...broker, size, origin: `http://127.0.0.1:${httpPort}` };
        const mailboxes = agents(size.mailboxes);
        rig.showProgress(`filling ${short(size.mailboxes)} mailboxes`);
        await addCards(site);
        // These are the oldest tasks, which a search for the newest ones finds last.
        await addStuckTasks(site);
        const served = mailboxes.filter((_, index) => index % 10 !== 0);
        await load.call('attachLoad', { port, sessions: 10, mailboxes: served, window: 1 });
        await load.call('fillLoad', {
          ...standardShape(mailboxes, 'task'),
          port,
          tasks: size.tasks,
          first: 0,
        });
        return use(site);
      }),
    );
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
}

async function addCards({ origin, size }: Site): Promise<void> {
  const body = JSON.stringify({ description: 'Summarizes a text', tags: ['text'] });
  for (const mailbox of agents(size.cards)) {
    const response = await fetch(`${origin}/v1/mailboxes/${mailbox}/card`, { method: 'PUT', body });
    const text = await response.text();
    if (!response.ok) throw new Error(`the card of ${mailbox} was refused: ${text}`);
  }
}

/** Adds the dead letters, the questions and {@link WAITING_TASK}. */
async function addStuckTasks({ port, origin, size }: Site): Promise<void> {
  const hub = await connect({ address: `127.0.0.1:${port}`, logger: silent });
  const common = { requester: 'planner', maxAttempts: 1 };
  try {
    await hub.publish({ ...common, to: WAITING_TASK.mailbox, id: WAITING_TASK.id, payload: 'A long text' });
    await hub.work('review', (_, { suspend }) => suspend('Approve this?'), { concurrency: 100 });
    for (const mailbox of FAILING_MAILBOXES)
      await hub.work(mailbox, (task) => Promise.reject(new Error(task.text())), { concurrency: 100 });
    await hub.publishBatch(Array.from({ length: size.questions }, () => ({ ...common, to: 'review' })));
    await hub.publishBatch(
      Array.from({ length: size.deadLetters }, (_, index) => ({
        ...common,
        to: FAILING_MAILBOXES[Math.floor(index / ERRORS.length) % FAILING_MAILBOXES.length],
        payload: ERRORS[index % ERRORS.length]!,
      })),
    );
    await untilSettled(origin, size);
  } finally {
    await hub.close();
  }
}

async function untilSettled(origin: string, { deadLetters, questions }: Size): Promise<void> {
  const deadline = Date.now() + 60_000;
  for (;;) {
    const response = await fetch(`${origin}/v1/overview`);
    const { totals } = (await response.json()) as { totals: { deadLetters: number; suspended: number } };
    if (totals.deadLetters === deadLetters && totals.suspended === questions) return;
    if (Date.now() > deadline)
      throw new Error(`dead letters or questions are missing: ${JSON.stringify(totals)}`);
    await sleep(200);
  }
}
