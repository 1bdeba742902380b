import { expect } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import type { Agent, Command } from '../conformance/sdk/driver.ts';
import { Driver } from '../conformance/sdk/driver.ts';
import type { Step } from '../conformance/sdk/protocol.ts';
import type { Handler } from './handlers.ts';
import { finish, work } from './handlers.ts';
import type { BrokerProcess } from './sandbox.ts';
import { untilState } from './task-views.ts';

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

  /** Checks that each task runs its step once, around a sleep and a question. */
  async expectStepsToWork(): Promise<void> {
    const steps: Step[] = [STEP, ...WAITS, { do: 'returnNotes' }];
    const check = async (mailbox: string): Promise<void> => {
      const end = await this.agent.request({ task: { mailbox, steps }, answers: { 'OK?': { text: 'yes' } } });
      expect(end).toMatchObject({ outcome: 'succeeded', value: expect.arrayContaining(['paid', 'yes']) });
    };
    const countBodies = () => this.driver.events.filter((event) => event === 'the body runs').length;
    const before = countBodies();
    await Promise.all(this.mailboxes.map(check));
    expect(countBodies() - before).toBe(this.mailboxes.length);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.driver.kill();
  }
}

/** Checks that a worker of the last release continues the steps of a current worker. */
export async function expectOldWorkersToContinueSteps(
  current: Hub,
  released: Hub,
  mailboxes: readonly string[],
): Promise<void> {
  const handler: Handler = async ({ step, ask }, when) => [
    await step('draft', () => when),
    await ask('OK?', { answer: {} }),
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
