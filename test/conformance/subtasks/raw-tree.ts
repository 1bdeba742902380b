import type { MessageInitShape } from '@bufbuild/protobuf';
import { fromBinary } from '@bufbuild/protobuf';
import { afterEach, expect } from '@jest/globals';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import type { SendInputRequestSchema } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Broker, TaskState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { SuspensionSchema } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { StepState, StreamEventSchema } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { TaskParentSchema, TaskSchema } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { Agent } from '../../support/clients/agent.ts';
import { contentText, textContent } from '../../support/clients/event-text.ts';
import { Holder } from '../../support/clients/stream-clients.ts';
import { until } from '../../support/inbox.ts';
import type { SubtasksFixture } from './fixture.ts';

type TaskInit = MessageInitShape<typeof TaskSchema>;

/** The entry that begins a journal of replay version 2. */
export const HEADER = { entry: { case: 'header', value: { replayVersion: 2 } } } as const;

/** The steps in the journal of a delivery, each with its state. */
export function stepsOf({ delivery }: Holder): string[] {
  const nameOf = (state: StepState) => Object.entries(StepState).find(([, value]) => value === state)![0];
  return (delivery.task?.continuation?.journal?.events ?? [])
    .map((bytes) => fromBinary(StreamEventSchema, bytes).event)
    .flatMap((event) => (event.case === 'step' ? `${event.value.id} ${nameOf(event.value.state)}` : []));
}

/** A root with the id `root` and its descendants, whose workers the test plays frame by frame. */
export class RawTree {
  root!: Holder;
  readonly mailbox: string;
  readonly childMailbox: string;
  private readonly broker: TestBroker;
  private readonly workers: readonly [Agent, Agent];
  private readonly metadata: Record<string, string>;

  constructor(broker: TestBroker, mailboxes: [string, string], workers: [Agent, Agent], metadata = {}) {
    this.broker = broker;
    [this.mailbox, this.childMailbox] = mailboxes;
    this.workers = workers;
    this.metadata = metadata;
  }

  /** Publishes a child of the root, or of another `parent`. One with `keepResult` is a request, as in the SDKs. */
  async publish(id: string, task: TaskInit = {}, parent: MessageInitShape<typeof TaskParentSchema> = {}) {
    const child = {
      ...task,
      to: this.childMailbox,
      id,
      parent: { mailbox: this.mailbox, id: 'root', privateId: task.keepResult === true, ...parent },
    };
    for (;;) {
      const [refusal] = (await this.workers[0].publish([child])).refused;
      if (!refusal?.retryAfterMs) return refusal;
    }
  }

  /** Like {@link publish}, and waits until a worker holds the child. */
  async start(...args: Parameters<RawTree['publish']>): Promise<Holder> {
    expect(await this.publish(...args)).toBeUndefined();
    const child = await this.nextChild();
    expect(child.delivery.task?.id).toBe(args[0]);
    return child;
  }

  nextChild(): Promise<Holder> {
    return Holder.next(this.workers[1], this.childMailbox);
  }

  /** Suspends a descendant, and returns the number of its question in the root. */
  async ask(
    child: Holder,
    text: string,
    more: MessageInitShape<typeof SuspensionSchema> = {},
  ): Promise<number> {
    child.agent.suspend(child.lease, { question: textContent(text), ...more });
    expect((await child.agent.settled()).refused).toEqual([]);
    const line = `asks ${child.delivery.task?.id} ${text}`;
    await until(async () => (await this.events()).includes(line));
    return (await this.events()).lastIndexOf(line) + 1;
  }

  /** Sends an input to the root. Its id is its text. */
  answer(text: string, more: MessageInitShape<typeof SendInputRequestSchema> = {}) {
    const request = {
      mailbox: this.mailbox,
      taskId: 'root',
      inputId: text,
      content: textContent(text),
      ...more,
    };
    return this.broker.call(Broker.method.sendInput, request, this.metadata);
  }

  /** The root's events so far, each as one line. */
  async events(): Promise<string[]> {
    const request = { mailbox: this.mailbox, taskId: 'root' };
    const { events } = await this.broker.call(Broker.method.readJournal, request, this.metadata);
    return events.map(({ event }) => {
      if (event.case === 'subtaskQuestionClosed') return `closed ${event.value.number}`;
      if (event.case !== 'subtaskQuestion') return String(event.case);
      return `asks ${event.value.taskId} ${contentText(event.value.question?.content)}`;
    });
  }

  /** Waits until the root has exactly these events. */
  async untilEvents(...lines: string[]): Promise<void> {
    await until(async () => (await this.events()).length >= lines.length);
    expect(await this.events()).toEqual(lines);
  }

  /** The open questions in the root's view, each with its number. */
  async openQuestions(): Promise<string[]> {
    const { task } = await this.get();
    return task!.subtaskQuestions.map(
      ({ number, question }) => `${number} ${question?.taskId} ${contentText(question?.question?.content)}`,
    );
  }

  /** Looks up the root, or a descendant. */
  get(taskId = 'root') {
    const mailbox = taskId === 'root' ? this.mailbox : this.childMailbox;
    return this.broker.call(Broker.method.getTask, { mailbox, taskId, includeResult: true }, this.metadata);
  }

  untilState(taskId: string, state: TaskState): Promise<void> {
    return until(async () => (await this.get(taskId)).task?.state === state);
  }

  /** Gives the root or a descendant a finished step. */
  async step(holder = this.root): Promise<void> {
    expect(
      await holder.write({ steps: [{ id: 's', name: 's', state: StepState.SUCCEEDED }] }),
    ).toBeUndefined();
  }

  /** Fails the root or a descendant permanently. */
  async fail({ agent, lease, delivery }: Holder): Promise<void> {
    agent.fail(lease, { error: 'a bad release' });
    expect((await agent.settled()).refused).toEqual([]);
    await this.untilState(delivery.task!.id, TaskState.DEAD);
  }

  requestReplay(confirm = false) {
    return this.broker.call(
      Admin.method.replayDeadLetters,
      { mailbox: this.mailbox, confirm },
      this.metadata,
    );
  }

  /** Replays the root, and waits until its worker has it again. */
  async replay(confirm = false): Promise<void> {
    expect(await this.requestReplay(confirm)).toMatchObject({ replayed: 1n });
    this.root = await this.root.next();
  }
}

/** Returns a function that starts a tree. Its sessions end after each test of the enclosing block. */
export function rawTrees(
  fixture: SubtasksFixture,
): (root?: TaskInit, namespace?: string) => Promise<RawTree> {
  const agents: Agent[] = [];
  afterEach(async () => {
    for (const agent of agents) agent.send({ goodbye: true });
    await Promise.all(agents.splice(0).map(({ status }) => status));
  });
  return async (root = {}, namespace = '') => {
    const { near, far } = fixture.deployment;
    const { parent, child } = await fixture.scene();
    const metadata = namespace === '' ? {} : { 'agenthub-namespace': namespace };
    const work = async (mailbox: string): Promise<Agent> => {
      const agent = Agent.open(far, undefined, metadata);
      agents.push(agent);
      agent.send({ hello: { readsJournals: true, replayVersion: 2 } });
      agent.welcome = await agent.welcomes.next();
      await agent.attach(1, mailbox, { window: 20 });
      return agent;
    };
    const workers: [Agent, Agent] = [await work(parent), await work(child)];
    const tree = new RawTree(near, [parent, child], workers, metadata);
    expect((await workers[0].publish([{ ...root, to: parent, id: 'root' }])).refused).toEqual([]);
    tree.root = await Holder.next(workers[0], parent);
    return tree;
  };
}
