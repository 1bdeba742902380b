import type { MessageInitShape } from '@bufbuild/protobuf';
import { create, toBinary } from '@bufbuild/protobuf';
import type { TaskView } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Broker } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { SettlementSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { StepState, WaitKind } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { PayloadRef } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { ContentSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { Agent } from '../../../support/clients/agent.ts';
import type { TestBroker } from '../../../support/brokers/broker.ts';
import { textContent } from '../../../support/clients/event-text.ts';
import { mark } from './markers.ts';

/** The ends of a handler. `failed` has a permanent error, and `dead` has used up its attempts with exceptions. */
export const ENDINGS = ['succeeded', 'failed', 'dead'] as const;
/** `downloadable` has a large result. */
export const ENDED = [...ENDINGS, 'cancelled', 'downloadable'] as const;
/**
 * `uploaded` is queued with a large payload, and `parent` runs while a sub-task asks.
 * `answered` is queued again. So is `resumed`, which has a saved state and no steps.
 */
export const STATES = [
  ...(['queued', 'uploaded', 'schedule', 'running', 'parent', 'retrying', 'postponed'] as const),
  ...(['held', 'sleeping', 'asking', 'answered', 'resumed'] as const),
  ...ENDED,
] as const;

export type State = (typeof STATES)[number];

/** Stages that a handler leaves out. */
export interface LifeOptions {
  /** False for a task that ends without a question. */
  readonly asks?: boolean;
  /** No attempt and no sub-task fails on the way. */
  readonly isShort?: boolean;
}

type Verdict = NonNullable<MessageInitShape<typeof SettlementSchema>['verdict']>;

const HOUR_MS = 3_600_000;

/** A task with markers. Each has its own mailbox. */
export interface Task {
  readonly mailbox: string;
  readonly id: string;
  readonly owner: string;
  readonly requester: string;
  readonly state: State;
  readonly answerers: string[];
  /** The lease of its latest delivery. */
  lease?: Uint8Array;
}

/** What a {@link Life} needs of its world. */
interface BackEnd {
  readonly worker: Agent;
  readonly call: TestBroker['call'];
  attach(mailbox: string, types?: string[]): Promise<number>;
  upload(first: { mailbox: string; isResult?: boolean }, marker: string): Promise<PayloadRef>;
  until(task: Task, holds: (view: TaskView) => boolean): Promise<void>;
  nextNumber(): number;
}

/** The handler of a task, frame by frame. It leaves a marker wherever a handler can leave content. */
export class Life {
  readonly #world: BackEnd;
  readonly #task: Task;
  #writes = 0;

  constructor(world: BackEnd, task: Task) {
    this.#world = world;
    this.#task = task;
  }

  /** Runs the task until it has its state. */
  async run({ asks = true, isShort = false }: LifeOptions = {}): Promise<void> {
    const { state, mailbox, id } = this.#task;
    if (state === 'queued' || state === 'uploaded' || state === 'schedule') return;
    if (state === 'resumed') return this.#suspendAndAnswer();
    await this.#work();
    if (state === 'running') return;
    if (state === 'parent') return this.#delegate(isShort);
    if (state === 'retrying') return void (await this.#throw({ retryAfterMs: HOUR_MS }));
    if (!isShort) {
      await this.#throw();
      await this.#take();
    }
    if (state === 'postponed') return void (await this.#throw({ retryAfterMs: HOUR_MS, outage: true }));
    if (state === 'held') return this.#release({ held: this.#mark('hold'), afterMs: HOUR_MS });
    if (state === 'sleeping') return this.wait({ kind: WaitKind.SLEEP, durationMs: BigInt(HOUR_MS) });
    if (state === 'cancelled')
      return void (await this.#world.call(Broker.method.cancelTask, {
        mailbox,
        taskId: id,
        reason: this.#mark('reason'),
      }));
    if (asks) {
      await this.wait({
        kind: WaitKind.ASK,
        question: this.#text('question'),
        answerers: this.#task.answerers,
      });
      if (state === 'asking') return;
      await this.#answer();
      if (state === 'answered') return;
      await this.#take();
    }
    await this.#end();
  }

  /** Suspends the running task. */
  async wait(wait: object): Promise<void> {
    await this.#write({ entries: [{ entry: { case: 'openWait', value: { id: 'wait', ...wait } } }] });
    await this.#release({ suspension: { idle: { waits: ['wait'], event: { scopes: [{ position: 2 }] } } } });
  }

  async #work(): Promise<void> {
    const error = { type: this.#mark('stepError'), message: this.#mark('stepError'), permanent: true };
    const result = toBinary(ContentSchema, create(ContentSchema, this.#text('stepResult')));
    const named = { name: this.#mark('step'), key: this.#mark('step') };
    await this.#take({
      entries: [
        { entry: { case: 'header', value: { replayVersion: 2 } } },
        { entry: { case: 'warning', value: { kind: 'changed', message: this.#mark('warning') } } },
      ],
      state: this.#text('state'),
      parts: [{ step: 'paid', result }],
      steps: [
        { id: 'paid', ...named, state: StepState.SUCCEEDED, result, resultBytes: 2 * result.length },
        {
          id: 'caught',
          name: 'caught',
          state: StepState.FAILED,
          error: { ...error, fields: JSON.stringify(error) },
        },
      ],
    });
  }

  async #suspendAndAnswer(): Promise<void> {
    await this.#take();
    await this.#release({ suspension: { question: this.#text('question'), state: this.#text('state') } });
    await this.#answer();
  }

  async #answer(): Promise<void> {
    const { mailbox, id: taskId } = this.#task;
    await this.#world.call(Broker.method.sendInput, { mailbox, taskId, content: this.#text('answer') });
  }

  async #delegate(isShort: boolean): Promise<void> {
    const { worker } = this.#world;
    const { mailbox, id } = this.#task;
    const [to, marker] = [mailbox.replace('job', 'part'), this.#mark('subtask')];
    const payload = Buffer.from(marker);
    const question = { question: this.#text('question'), answerers: this.#task.answerers };
    const verdicts: Verdict[] = [
      { case: 'completed', value: { payload } },
      { case: 'failed', value: { error: marker, stack: marker } },
      { case: 'released', value: { suspension: question } },
    ];
    const attachment = await this.#world.attach(to);
    for (const verdict of isShort ? verdicts.slice(-1) : verdicts) {
      await worker.publish([{ to, payload, requester: 'parent', retain: true, parent: { mailbox, id } }]);
      const { lease } = await worker.deliveries.next((delivery) => delivery.attachment === attachment);
      await this.#settle(verdict, lease);
    }
    const error = { type: 'TaskError', message: this.#mark('stepError') };
    await this.#write({
      steps: [{ id: 'part', name: 'part', state: StepState.FAILED, subtask: true, error }],
    });
    await this.#world.until(this.#task, ({ hasSubtaskQuestions }) => hasSubtaskQuestions);
  }

  async #end(): Promise<void> {
    const { state, mailbox } = this.#task;
    if (state === 'failed') {
      // The SDKs append the causes of a permanent error to its text.
      const publicError = this.#mark('permanent');
      const error = `${publicError}: ${this.#mark('exception')}`;
      return void (await this.#throw({
        retryable: false,
        error,
        publicError,
        payload: Buffer.from(publicError),
      }));
    }
    if (state === 'dead') {
      while (!(await this.#throw())) await this.#take();
      return;
    }
    const marker = this.#mark('result');
    const content =
      state === 'downloadable'
        ? { payloadRef: await this.#world.upload({ mailbox, isResult: true }, marker) }
        : { payload: Buffer.from(marker) };
    await this.#settle({
      case: 'completed',
      value: { ...content, contentType: 'text/plain', headers: { note: marker } },
    });
  }

  /** Takes one delivery, and emits output. No attachment stays, so a task that becomes ready again waits in its mailbox. */
  async #take(write: object = {}): Promise<void> {
    const { worker } = this.#world;
    const attachment = await this.#world.attach(this.#task.mailbox);
    const { lease } = await worker.deliveries.next((delivery) => delivery.attachment === attachment);
    [this.#task.lease, this.#writes] = [lease, 0];
    const message = this.#mark('progress');
    worker.send({
      detach: [{ attachment }],
      progress: [{ lease, percent: 50, message, payload: Buffer.from(message) }],
    });
    await this.#write({ chunks: [this.#text('output')], ...write });
  }

  /** Fails the attempt, and tells whether it was the last one. */
  async #throw(more: object = {}): Promise<boolean> {
    const error = this.#mark('exception');
    const details = { payload: Buffer.from(error), contentType: 'text/plain', stack: this.#mark('stack') };
    const value = { error, ...details, retryable: true, retryAfterMs: 1, ...more };
    return (await this.#settle({ case: 'failed', value })).exhausted.length > 0;
  }

  async #release(value: object): Promise<void> {
    await this.#settle({ case: 'released', value });
  }

  async #write(write: object): Promise<void> {
    const { refused } = await this.#world.worker.write({
      lease: this.#task.lease,
      number: ++this.#writes,
      ...write,
    });
    if (refused[0]) throw new Error(refused[0].message);
  }

  async #settle(verdict: Verdict, lease = this.#task.lease) {
    const { worker } = this.#world;
    const batch = BigInt(this.#world.nextNumber());
    worker.send({ settle: [{ batch, settlements: [{ lease, verdict }] }] });
    const ack = await worker.settleAcks.next((one) => one.batch === batch);
    if (ack.refused[0]) throw new Error(ack.refused[0].message);
    return ack;
  }

  #mark(content: string): string {
    return mark(content, this.#task);
  }

  #text(content: string) {
    return textContent(this.#mark(content));
  }
}
