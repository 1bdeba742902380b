/**
 * An order is a task for the programs in the folders beside this file. They have concurrent steps, inner steps, a caught
 * error, a sub-task and concurrent waits. Each step calls the test, which decides when the call returns.
 */
import { expect } from '@jest/globals';
import type { Hub, TaskRef, TaskResult } from '../../../src/client/index.ts';
import { poll, whenAvailable } from '../polling.ts';
import type { Version } from '../versions.ts';
import { expectReleasedKeys } from './checks.ts';

/** Where an order can be interrupted: in the call that begins with this text, or while its second question is open. */
export type Point = 'charge bob' | 'write label' | 'question' | 'pay';

/**
 * Each of these calls waits until the journal has the other one. So `find` and `quote` are recorded in the reverse order
 * of their calls, and no other step runs at a {@link Point}.
 */
const AFTER: Readonly<Record<string, string>> = {
  'find ann': 'find bob',
  'charge bob': 'charge ann',
  'quote slow': 'quote fast',
  'accept quote fast': 'quote slow',
  'write label': 'file invoice',
};

/** One order, with its requester and a reader. Its payload is the name of its own mailbox. */
export class Order implements TaskRef {
  readonly id = 'order';
  readonly mailbox: string;
  /** Answers the question at which the order has stopped, if any. */
  answerQuestion = () => {};
  private readonly hub: Hub;
  private readonly calls: { call: string; key: string }[] = [];
  private readonly cutOff: string[] = [];
  private readonly questions: string[] = [];
  private ended: Promise<[result: TaskResult, text: string]> | undefined;
  private stop: { point: Point; reached: () => void } | undefined;

  constructor(hub: Hub, mailbox: string) {
    this.hub = hub;
    this.mailbox = mailbox;
  }

  /** Lets the order run up to a point. A call at that point never returns, so kill its worker. */
  async runTo(point: Point): Promise<void> {
    const reached = new Promise<void>((resolve) => (this.stop = { point, reached: resolve }));
    if (await Promise.race([reached, this.run()]))
      throw new Error(`${this.mailbox} has not stopped at ${point}`);
    if (point === 'question') await poll(async () => (await this.hub.getTask(this))?.state === 'suspended');
  }

  /** Lets the order end. Checks that only the calls that were cut off were repeated, each with its key. */
  async expectToEnd(vendor: 'slow' | 'fast'): Promise<void> {
    const [result, text] = await this.run();
    const { mailbox } = this;
    const [before, payment] = [
      ['charge ann', 'charge bob', 'write label', 'file invoice'],
      `pay quote ${vendor}`,
    ];
    const calls = [
      ...[
        'find ann',
        'find bob',
        'quote slow',
        'quote fast',
        `accept quote ${vendor}`,
        'print label',
        'invoice',
      ],
      ...[...before, payment, 'ship box'],
    ];
    expect({
      mailbox,
      result: result.json(),
      text,
      questions: this.questions.toSorted(),
      calls: this.calls.map(({ call }) => call).sort(),
    }).toEqual({
      mailbox,
      result: [...before, 'wrap!', 'insure!', 'Elm Street', payment],
      text: 'Hello. Packing. Thanks. Bye.',
      questions: ['insure?', 'wrap?'],
      calls: [...calls, ...this.cutOff].sort(),
    });
    const callsByKey = new Map(this.calls.map(({ call, key }) => [key, call]));
    expect([...callsByKey.values()].sort()).toEqual(calls.sort());
  }

  /** Checks that every step of the ended order had the idempotency key that the release derives. */
  async expectKeysOf(release: Version): Promise<void> {
    const keys = this.calls.filter(({ call }) => call !== 'invoice').map(({ key }) => key);
    await expectReleasedKeys(release, this.hub, this, keys);
  }

  /** The ids of the steps and the waits, sorted. */
  async stepIds(hub: Hub): Promise<string[]> {
    const steps = await whenAvailable(() => hub.steps(this));
    return steps.map(({ kind, name, id }) => `${kind} ${name} ${id}`).sort();
  }

  /** Handles a call of a worker, and resolves with the HTTP status. */
  async serve(call: string, key: string): Promise<number> {
    this.calls.push({ call, key });
    if (call === 'charge ann') await this.hub.answer(this, 'Elm Street', { name: 'address' });
    if (call in AFTER)
      await poll(async () =>
        (await this.hub.steps(this)).some(({ result }) => result?.text() === AFTER[call]),
      );
    // The first worker retries no error, and the next one must keep that outcome. Its own error must be permanent.
    if (call === 'print label') return this.cutOff.length === 0 ? 500 : 403;
    if (!this.stopsAt(call)) return 200;
    this.cutOff.push(call);
    return new Promise(() => {});
  }

  private run(): Promise<[TaskResult, string]> {
    this.answerQuestion();
    return (this.ended ??= Promise.all([this.request(), this.read()]));
  }

  private request(): Promise<TaskResult> {
    const { id, mailbox } = this;
    const task = { to: mailbox, id, payload: mailbox, backoffMs: 1, retain: true };
    return this.hub.request(task, { onQuestion: ({ content }) => this.answer(content.text()) });
  }

  private async answer(question: string): Promise<string> {
    if (this.questions.push(question) === 2 && this.stopsAt('question'))
      await new Promise<void>((resolve) => (this.answerQuestion = resolve));
    return question.replace('?', '!');
  }

  private async read(): Promise<string> {
    await poll(async () => (await this.hub.getTask(this)) !== undefined);
    const stream = this.hub.events(this);
    await Array.fromAsync(stream);
    return stream.text;
  }

  private stopsAt(call: string): boolean {
    if (!this.stop || !call.startsWith(this.stop.point)) return false;
    this.stop.reached();
    this.stop = undefined;
    return true;
  }
}
