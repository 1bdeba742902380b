/** One real broker for the tests of a file, and a connection and a mailbox for each test. */
import { afterAll, afterEach, beforeAll, beforeEach } from '@jest/globals';
import type {
  ConnectOptions,
  Hub,
  StreamEvent,
  TaskContext,
  TaskInput,
  TaskRef,
  Worker,
  WorkOptions,
} from '../../../../src/client/index.ts';
import { Admin, connect } from '../../../../src/client/index.ts';
import { TestBroker } from '../../../support/brokers/broker.ts';
import { until } from '../../../support/inbox.ts';

export const HOUR = 3_600_000;
export const QUICK = { retry: { maxAttempts: 3, backoffMs: 1 } };
export const ONCE = { retry: false };
export const CONTINUE = { onChange: 'continue' } as const;

type Handler = (context: TaskContext) => unknown;

/** How a task has ended. */
export interface Ending {
  readonly outcome: string;
  readonly error: string;
  readonly attempts: number;
  readonly value: unknown;
  /** The output that a reader keeps. */
  readonly text: string;
  /** The kinds of its replay warnings. */
  readonly warnings: string[];
}

/** Matches a task that has succeeded without a warning. */
export const success = (value: unknown) => ({ outcome: 'succeeded', error: '', value, warnings: [] });

export function fail(message = 'unavailable'): never {
  throw new Error(message);
}

/** A task, and the workers of a test. Registers its hooks when it is created. */
export class Scene {
  hub!: Hub;
  task!: TaskRef;
  /** The mailbox of sub-tasks. */
  child = '';
  /** How often the task's handler has started. */
  runs = 0;
  private readonly broker = new TestBroker({ delivery: { backoffInitialMs: '1ms' } });
  private count = 0;

  constructor() {
    beforeAll(() => this.broker.start());
    afterAll(() => this.broker.remove());
    beforeEach(async () => {
      this.task = { mailbox: `type:parent-${++this.count}`, id: 'task' };
      this.child = `type:child-${this.count}`;
      this.runs = 0;
      await this.connect();
    });
    afterEach(() => this.hub.close({ graceMs: 0 }));
  }

  get address(): string {
    return `127.0.0.1:${this.broker.embedded.grpcPort}`;
  }

  /** Replaces the connection. */
  async connect(options: ConnectOptions = {}): Promise<void> {
    await this.hub?.close({ graceMs: 0 });
    this.hub = await connect({ address: this.address, env: {}, logger: false, ...options });
  }

  work(handler: Handler, options?: WorkOptions): Promise<Worker> {
    return this.hub.work(this.task.mailbox, (_task, context) => (this.runs++, handler(context)), options);
  }

  async publish(fields: TaskInput = {}): Promise<void> {
    await this.hub.publish({ to: this.task.mailbox, id: this.task.id, retain: true, ...fields });
  }

  async start(handler: Handler, options?: WorkOptions): Promise<Worker> {
    await this.publish();
    return this.work(handler, options);
  }

  async run(handler: Handler, options?: WorkOptions): Promise<Ending> {
    await this.start(handler, options);
    return this.ending();
  }

  async send(name: string, ...inputs: (string | number)[]): Promise<void> {
    for (const input of inputs) await this.hub.answer(this.task, input, { name });
  }

  async untilState(state: string): Promise<void> {
    await until(async () => (await this.hub.getTask(this.task))?.state === state);
  }

  /** Answers the question of the task once it is suspended. */
  async answer(answer: string | boolean): Promise<void> {
    await this.untilState('suspended');
    const { question } = (await this.hub.getTask(this.task))!;
    await this.hub.answer(this.task, answer, { question: question!.number });
  }

  /** Waits until the task is held or has ended, and returns the reason of the hold or else the state. */
  async holdOrEnd(): Promise<string> {
    let found: string | undefined;
    await until(async () => {
      const { hold, state } = (await this.hub.getTask(this.task))!;
      found = hold?.reason ?? ['succeeded', 'failed', 'dead'].find((one) => one === state);
      return found !== undefined;
    });
    return found!;
  }

  async replay(confirm = false): Promise<Ending> {
    const { mailbox, id } = this.task;
    await this.hub.call(Admin.method.replayDeadLetters, { mailbox, taskIds: [id], confirm });
    return this.ending();
  }

  async warnings(): Promise<string[]> {
    const info = await this.hub.getTask({ ...this.task, includeHistory: true });
    return info!.replayWarnings.map(({ kind }) => kind);
  }

  events(): Promise<StreamEvent[]> {
    return Array.fromAsync(this.hub.events(this.task));
  }

  async ending(): Promise<Ending> {
    let [text, kept] = ['', ''];
    for (const event of await this.events()) {
      if (event.kind === 'output') text += event.content.text();
      if (event.kind === 'question') kept = text;
      if (event.kind === 'attempt') text = kept;
      if (event.kind !== 'end') continue;
      const { outcome, error, attempts, contentType } = event.result;
      const value = contentType === 'text/plain' ? event.result.text() : event.result.json();
      return { outcome, error, attempts, value, text, warnings: await this.warnings() };
    }
    return fail('the events have no end');
  }
}
