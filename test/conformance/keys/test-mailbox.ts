import { once } from 'node:events';
import { expect } from '@jest/globals';
import type {
  Hub,
  TaskContext,
  TaskInfo,
  TaskInput,
  TaskState,
  Worker,
  WorkOptions,
} from '../../../src/client/index.ts';
import { Broker } from '../../../src/client/index.ts';
import type { TaskWait } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { WaitCause } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { Inbox, until } from '../../support/inbox.ts';

/** A call of a handler, which runs until the test ends it. */
export interface Run {
  readonly id: string;
  /** The name of its worker. */
  readonly worker: string;
  readonly context: TaskContext;
  /** Resolves when the handler's signal is aborted. The handler keeps running. */
  aborted(): Promise<unknown>;
  finish(): void;
  fail(error: Error): void;
  suspend(): void;
}

/** A mailbox with a requester, and with workers whose handlers a test controls. */
export class TestMailbox {
  readonly name: string;
  readonly requester: Hub;
  /** The runs of all workers, in the order in which they started. */
  readonly runs = new Inbox<Run>();
  private readonly connectWorker: (broker?: TestBroker) => Promise<Hub>;

  constructor(name: string, requester: Hub, connectWorker: (broker?: TestBroker) => Promise<Hub>) {
    this.name = name;
    this.requester = requester;
    this.connectWorker = connectWorker;
  }

  /** Publishes tasks one after the other, and waits until the owner of the mailbox knows the last. */
  async publish(...tasks: readonly TaskInput[]): Promise<void> {
    let id = '';
    for (const task of tasks) ({ id } = await this.requester.publish({ ...task, to: this.name }));
    await until(async () => (await this.stateOf(id)) !== undefined);
  }

  /** Starts a worker on a connection of its own. */
  async work(worker = 'worker', options: WorkOptions = {}, broker?: TestBroker): Promise<Worker> {
    const hub = await this.connectWorker(broker);
    return hub.work(
      this.name,
      async ({ id }, context) => {
        const { promise, resolve, reject } = Promise.withResolvers<'finish' | 'suspend'>();
        this.runs.push({
          id,
          worker,
          context,
          aborted: async () => context.signal.aborted || once(context.signal, 'abort'),
          finish: () => resolve('finish'),
          fail: reject,
          suspend: () => resolve('suspend'),
        });
        if ((await promise) === 'suspend') context.suspend('go on?');
        return `result of ${id}`;
      },
      { window: 10, ...options },
    );
  }

  /** Takes the next run, which must be of this task. */
  async started(id: string): Promise<Run> {
    const run = await this.runs.next();
    expect(run.id).toBe(id);
    return run;
  }

  /** Finishes a run, and waits until its end is committed. */
  async finish(run: Run): Promise<void> {
    run.finish();
    await this.untilState(run.id, 'succeeded');
  }

  /** Finishes the next runs as they start, and returns their ids. */
  async finishNext(count: number): Promise<string[]> {
    const ids: string[] = [];
    while (ids.length < count) {
      const run = await this.runs.next();
      ids.push(run.id);
      run.finish();
    }
    return ids;
  }

  /** Expects that these tasks run next, each only after the one before has finished. */
  async expectSerial(...ids: readonly string[]): Promise<void> {
    for (const [index, id] of ids.entries()) {
      const run = await this.started(id);
      const next = ids[index + 1];
      if (next !== undefined) await this.expectBlocked(next, id);
      await this.finish(run);
    }
  }

  /** Expects that a task waits for its serial key, which the task `blockedBy` has. */
  async expectBlocked(id: string, blockedBy: string): Promise<void> {
    expect(await this.waitOf(id)).toMatchObject({ cause: WaitCause.SERIAL_KEY, blockedBy });
  }

  /** Why a task waits. */
  async waitOf(taskId: string): Promise<TaskWait | undefined> {
    const request = { mailbox: this.name, taskId, explain: true };
    return (await this.requester.call(Broker.method.getTask, request)).wait;
  }

  async stateOf(id: string): Promise<TaskState | undefined> {
    return (await this.requester.getTask({ mailbox: this.name, id }))?.state;
  }

  untilState(id: string, state: TaskState): Promise<void> {
    return until(async () => (await this.stateOf(id)) === state);
  }

  /** Waits until the mailbox lists a task that matches. */
  async listed(matches: (task: TaskInfo) => boolean): Promise<TaskInfo> {
    let found: TaskInfo | undefined;
    await until(async () => {
      found = (await Array.fromAsync(this.requester.listTasks({ mailbox: this.name }))).find(matches);
      return found !== undefined;
    });
    return found!;
  }

  /** The requester's next results: the outcome and any error, by task id. */
  async results(count: number): Promise<Record<string, string>> {
    const results: [string, string][] = [];
    for await (const { taskId, outcome, error } of this.requester.results())
      if (results.push([taskId, error === '' ? outcome : `${outcome}: ${error}`]) === count) break;
    return Object.fromEntries(results);
  }
}

/** Tasks with these ids and the same other fields. */
export function tasksWith(fields: TaskInput, ...ids: readonly string[]): TaskInput[] {
  return ids.map((id) => ({ ...fields, id }));
}

/** Tasks of one fairness key, with the ids `<key>1`, `<key>2` … */
export function backlog(fairnessKey: string, count: number, fields: TaskInput = {}): TaskInput[] {
  return Array.from({ length: count }, (_, index) => ({
    id: `${fairnessKey}${index + 1}`,
    fairnessKey,
    ...fields,
  }));
}
