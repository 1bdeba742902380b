import { expect } from '@jest/globals';
import type { Hub, ReceivedTask, TaskContext, TaskResult } from '../../src/client/index.ts';
import { Admin, Broker } from '../../src/client/index.ts';
import type { Agent, Command } from '../conformance/sdk/driver.ts';
import { Driver } from '../conformance/sdk/driver.ts';
import type { Step } from '../conformance/sdk/protocol.ts';
import type { Handler } from './handlers.ts';
import { finish, work } from './handlers.ts';
import { poll, whenAvailable } from './polling.ts';
import type { BrokerProcess, Sandbox } from './sandbox.ts';
import { REASON } from './streams.ts';
import { untilState } from './task-views.ts';
import type { Release } from './versions.ts';
import { CURRENT } from './versions.ts';

const STEP: Step = {
  do: 'step',
  name: 'model',
  steps: [
    { do: 'emit', text: 'the body runs' },
    { do: 'return', value: 'paid' },
  ],
};
const WAITS: readonly Step[] = [
  { do: 'sleep', ms: 1 },
  { do: 'ask', text: 'OK?' },
  { do: 'receive', name: 'payment' },
];

/** A worker process with an SDK of this checkout. It stays connected to one upgraded broker during an upgrade. */
export class StepWorker implements AsyncDisposable {
  private readonly driver: Driver;
  private readonly agent: Agent;
  private readonly mailboxes: readonly string[];

  private constructor(driver: Driver, agent: Agent, mailboxes: readonly string[]) {
    this.driver = driver;
    this.agent = agent;
    this.mailboxes = mailboxes;
  }

  /** The mailboxes must be unused, and belong to brokers of both versions. */
  static async start(
    command: Command,
    { grpc }: BrokerProcess,
    mailboxes: readonly string[],
  ): Promise<StepWorker> {
    const driver = new Driver(command);
    const agent = await driver.connect(`worker-of-${mailboxes[0]}`, { address: grpc });
    for (const mailbox of mailboxes) await agent.work({ mailbox, concurrency: 10 });
    return new StepWorker(driver, agent, mailboxes);
  }

  /** Checks that steps and waits fail their tasks with the reason, and that no body runs. */
  async expectStepsRefused(hub: Hub): Promise<void> {
    const check = async (mailbox: string): Promise<void> => {
      for (const step of [STEP, ...WAITS]) {
        const end = await this.agent.request({ task: { mailbox, steps: [step] } });
        expect(end).toMatchObject({ outcome: 'failed', attempts: 1, error: REASON });
      }
      await whenAvailable(() => hub.call(Admin.method.purgeMailbox, { mailbox: `dead:${mailbox}` }));
    };
    await Promise.all(this.mailboxes.map(check));
    expect(this.driver.events).toEqual([]);
  }

  /** Checks that each task runs its step once, around a sleep and a question. Call {@link stepsEnabled} first. */
  async expectStepsToWork(): Promise<void> {
    const steps: Step[] = [STEP, ...WAITS.slice(0, 2), { do: 'returnNotes' }];
    const check = async (mailbox: string): Promise<void> => {
      const end = await this.agent.request({ task: { mailbox, steps }, answers: { 'OK?': { text: 'yes' } } });
      expect(end).toMatchObject({ outcome: 'succeeded', value: expect.arrayContaining(['paid', 'yes']) });
    };
    await Promise.all(this.mailboxes.map(check));
    expect(this.driver.events.filter((event) => event === 'the body runs')).toHaveLength(
      this.mailboxes.length,
    );
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.driver.kill();
  }
}

/** Resolves when the hub's broker knows that all brokers of its cluster support steps. */
export function stepsEnabled(hub: Hub): Promise<void> {
  const probe = { mailbox: 'unused', taskId: 'unknown', name: 'probe' };
  const isEnabled = ({ code }: { code: string }): boolean => code === 'not_found';
  return poll(() => hub.call(Broker.method.sendInput, probe).then(() => false, isEnabled));
}

/**
 * Checks that a task whose steps a current worker has begun waits for a current worker, while a worker of the release gets the tasks behind it. The
 * mailboxes must be unused, and belong to all brokers.
 */
export async function expectOldWorkersToGetNoSteps(
  release: Release,
  sandbox: Sandbox,
  { grpc }: BrokerProcess,
  mailboxes: readonly string[],
): Promise<void> {
  await using current = await CURRENT.connect(grpc, 'current-worker');
  await using released = await release.connect(grpc, 'released-worker');
  const id = 'with-steps';
  const infoOf = (mailbox: string) => current.getTask({ mailbox, id });
  const handler = async (_: ReceivedTask, context: TaskContext): Promise<unknown> => context.ask('OK?');
  const seenByReleased: string[] = [];
  const results: Promise<TaskResult>[] = [];

  const leaveWaiting = async (to: string): Promise<void> => {
    const worker = await current.work(to, handler);
    const result = current.request({ to, id });
    result.catch(() => {}); // Awaited below, unless the test fails first.
    results.push(result);
    await poll(async () => (await infoOf(to))?.state === 'suspended');
    await worker.close();
    await released.work(to, (task) => void seenByReleased.push(task.id), { concurrency: 1 });
    await current.answer({ mailbox: to, id }, 'yes');
    await current.request({ to, id: 'plain' });
    expect(await infoOf(to)).toMatchObject({ state: 'queued', waitsFor: 'old-workers' });
  };
  await Promise.all(mailboxes.map(leaveWaiting));
  const why = ['task', 'why', id, '--mailbox', mailboxes[0]!, '--broker', grpc, '-o', 'json'];
  expect(JSON.parse(await sandbox.run('node', CURRENT.cli, ...why))).toMatchObject({
    why: expect.stringMatching(/steps.*SDK/),
    wait: { cause: 'old-workers' },
  });

  for (const mailbox of mailboxes) await current.work(mailbox, handler);
  expect((await Promise.all(results)).map((result) => result.text())).toEqual(mailboxes.map(() => 'yes'));
  expect(seenByReleased).toEqual(mailboxes.map(() => 'plain'));
}

/** Checks that a worker of a release with the same replay version continues the steps of a current worker. */
export async function expectOldWorkersToContinueSteps(
  current: Hub,
  released: Hub,
  mailboxes: readonly string[],
): Promise<void> {
  const handler: Handler = async ({ step, ask }, when) => [
    await step('draft', () => when),
    await ask('OK?'),
    when,
  ];
  const check = async (mailbox: string): Promise<void> => {
    const task = { mailbox, id: 'with-steps' };
    const worker = await work(current, mailbox, handler, 'before');
    await current.publish({ to: mailbox, id: task.id, retain: true, requester: '' });
    await untilState(current, task, 'suspended');
    await worker.close();
    await current.answer(task, 'yes');
    expect(await finish(released, task, handler)).toEqual(['before', 'yes', 'after']);
  };
  await Promise.all(mailboxes.map(check));
}
