import { create, fromBinary } from '@bufbuild/protobuf';
import type { Broker } from '../../../../src/broker/broker.ts';
import { BatchAck } from '../../../../src/broker/ingress/batch-ack.ts';
import type { Sink } from '../../../../src/broker/owner/queues/consumer.ts';
import { PendingTransition } from '../../../../src/broker/owner/log/uncommitted.ts';
import type { Owner } from '../../../../src/broker/owner/owner.ts';
import { fieldsOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { scheduleOf } from '../../../../src/core/cron.ts';
import { Outcome } from '../../../../src/core/shard/state.ts';
import { Kind, State } from '../../../../src/core/shard/task-table.ts';
import { openWaits } from '../../../../src/core/shard/task-waits.ts';
import type { Clock } from '../../../../src/std/clock.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { resultPayloadOf } from '../../../../src/wire/eventbus/reports.ts';
import { SendInputRequestSchema } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { SuspensionSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { ResultSchema, TaskSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { Delivery } from '../../../../src/wire/native/frames/delivery.ts';
import { ERASED } from '../../../../src/wire/native/tasks/result.ts';
import { EMPTY_PARENT } from '../../../../src/wire/native/tasks/task-parent.ts';
import type { TaskFields } from '../../../../src/wire/native/tasks/task.ts';
import type { SeededRandom } from '../../random.ts';
import { batchOf, taskBytes } from '../../tasks.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import { writeJournal } from './erasure-journals.ts';

/** Is in all data of the tasks that the erasure must delete, and in no other task. */
export const MARKER = 'SECRET';

const MAILBOXES = ['ann', 'bob', 'cyd', 'type:ocr'];
const REQUESTER = 'app';
/** The session that publishes. Some owners have it attached, so that its results are direct. */
const ORIGIN = '00000000000000aa';
const CLEANUP = { ...EMPTY_PARENT, detached: true, cleanupOn: [Outcome.succeeded, Outcome.cancelled] };

/** A task, as its publisher knows it. */
interface Published {
  readonly fields: Partial<TaskFields> & Pick<TaskFields, 'id' | 'to' | 'payload'>;
  /** Whether the task or one of its ancestors is selected. */
  readonly belongs: boolean;
  readonly root: Published | undefined;
  readonly depth: number;
  isAccepted: boolean;
  hasResult: boolean;
  /** Of a root: a task in its tree has a journal. */
  hasSteps?: boolean;
}

/** What the traffic needs of its world. */
export interface ErasureEnvironment {
  readonly clock: Clock;
  readonly random: SeededRandom;
  /** The brokers that are alive, including suspended ones, and those that can work now. */
  readonly alive: readonly Broker[];
  readonly brokers: readonly Broker[];
  trace(line: string): void;
  fail(message: string): void;
}

/** Publishers, workers and a requester that act directly on the owners, for tasks of which some are to be erased. */
export class ErasureTraffic {
  /** Whether publishers add tasks that are to be erased, and repeat their earlier publishes. */
  publishesSelected = true;
  repeatsPublishes = true;
  /** Set when stage 1 of the erasure has ended. */
  isErased = false;
  /** While this is set, workers complete everything, and nothing new is published. */
  isFinishing = false;
  private readonly world: ErasureEnvironment;
  private readonly selectsBy: 'header' | 'conversation';
  private readonly tasks = new Map<string, Published>();
  private readonly unanswered = new Set<{ readonly broker: Broker; readonly task: Published }>();
  private readonly workers = new WeakMap<Owner, { readonly sink: Sink; readonly attached: Set<string> }>();

  constructor(world: ErasureEnvironment, selectsBy: 'header' | 'conversation') {
    this.world = world;
    this.selectsBy = selectsBy;
  }

  /** Whether a broker may still append a task that is to be erased. */
  get isPublishing(): boolean {
    return this.unanswered
      .values()
      .some(({ broker, task }) => task.belongs && this.world.alive.includes(broker));
  }

  /** The ids of the accepted tasks whose requester still waits. */
  get awaited(): string[] {
    // A tree with steps withholds the kept failures of its sub-tasks, because a replay may continue those.
    const waits = ({ fields, root, isAccepted, hasResult }: Published): boolean =>
      isAccepted && !hasResult && isPlain(fields) && !(fields.keepResult && root?.hasSteps);
    return [...this.tasks.values().filter(waits)].map(({ fields }) => fields.id);
  }

  /** @throws InvariantViolation if the task was not to be erased. */
  checkErased(id: string): void {
    if (!this.taskOf(id).belongs)
      throw new InvariantViolation(`${id} was erased, although it was not selected`);
  }

  step(): void {
    const { random, brokers } = this.world;
    if (!this.isFinishing && random.chance(this.publishesSelected ? 0.9 : 0.15)) this.add(undefined);
    if (this.repeatsPublishes && random.chance(0.2)) this.repeatPublish();
    for (const owner of brokers.flatMap(({ owners }) => owners)) if (owner.isDelivering) this.work(owner);
  }

  // Publishers

  private add(parent: Published | undefined, relation = EMPTY_PARENT): void {
    const { random } = this.world;
    const id = `t${this.tasks.size + 1}`;
    const isSelected = this.publishesSelected && !parent?.belongs && random.chance(0.4);
    const belongs = isSelected || parent?.belongs === true;
    const user = isSelected ? MARKER : 'other';
    const kind = parent ? 'task' : (['schedule', 'broadcast'][random.below(25)] ?? 'task');
    const fields = {
      id,
      to: kind === 'broadcast' ? '*' : MAILBOXES[random.below(MAILBOXES.length)]!,
      requester: REQUESTER,
      payload: this.text(id, belongs),
      ...(this.selectsBy === 'header' ? { headers: { user } } : { contextId: user }),
      ...(kind === 'schedule' && belongs && { repeat: { cron: '* * * * * *', timeZone: '' } }),
      ...(kind === 'task' && {
        keepResult: random.chance(0.5),
        // Without a search index, only its record says that the descendants of a sub-task belong to the erasure.
        retain: random.chance(0.3) || (isSelected && parent !== undefined),
        delayMs: random.chance(0.1) ? random.below(5000) : 0,
        ...(!parent && random.chance(0.2) && { serialKey: belongs ? MARKER : 'key' }),
      }),
      ...(parent && { parent: { ...relation, mailbox: parent.fields.to, id: parent.fields.id } }),
    };
    const [root, depth] = [parent?.root ?? parent, parent ? parent.depth + 1 : 0];
    const task = { fields, belongs, root, depth, isAccepted: false, hasResult: false };
    this.tasks.set(id, task);
    this.publish(task);
  }

  /** Only an agent's mailbox recognizes an id after every change of the placement rules. The id of a schedule is free at its end. */
  private repeatPublish(): void {
    const task = this.tasks.get(`t${1 + this.world.random.below(this.tasks.size)}`);
    if (task?.isAccepted && !task.root && !task.fields.repeat && /^\w+$/.test(task.fields.to))
      this.publish(task);
  }

  private publish(task: Published): void {
    const { brokers, random } = this.world;
    const broker = brokers[random.below(brokers.length)];
    if (!broker) return;
    const call = { broker, task };
    const { bytes, ranges } = batchOf(taskBytes(task.fields));
    this.world.trace(
      `publish ${JSON.stringify({ ...task.fields, payload: undefined })}, belongs: ${task.belongs}`,
    );
    this.unanswered.add(call);
    broker.ingress.publish(bytes, ranges, {
      origin: ORIGIN,
      namespace: '',
      guard: () => undefined,
      requireParent: () => {},
      claimPayload: (_ref, _to, done) => done(undefined),
      ack: new BatchAck(1, ({ refused }) => {
        this.unanswered.delete(call);
        task.isAccepted ||= refused.length === 0;
      }),
      assigned() {},
      recipients() {},
    });
  }

  /** Half of the texts are large enough to be offloaded. */
  private text(id: string, belongs: boolean): string {
    return `${id} ${belongs ? MARKER : 'public'} `.padEnd(this.world.random.chance(0.5) ? 1200 : 0, '.');
  }

  // Workers and the requester

  private work(owner: Owner): void {
    const { random, clock } = this.world;
    const { state, log, queues, tasks } = owner;
    const { id: session } = this.attach(owner);
    for (const slot of queues.leaseTable.heldBy(session)) {
      const isResult = state.tasks.kind[slot] === Kind.result;
      if (!this.isFinishing && !random.chance(isResult ? 0.03 : 0.15)) continue;
      if (isResult) tasks.transitions.succeed(slot, '', undefined, clock.now());
      else this.handle(owner, slot, session);
    }
    for (const slot of state.tasks.slots()) {
      if (state.tasks.kind[slot] !== Kind.task || log.uncommitted.transition[slot] !== PendingTransition.none)
        continue;
      if (state.tasks.state[slot] === State.suspended && (this.isFinishing || random.chance(0.02)))
        unlessDeferred(() =>
          tasks.waits.answer(
            slot,
            create(SendInputRequestSchema, { inputId: random.token(4), content: this.content(owner, slot) }),
            clock.now(),
          ),
        );
      else if (!this.isFinishing && random.chance(0.01) && !this.taskIn(owner, slot).root)
        tasks.repairs.redrive(slot, clock.now());
    }
    owner.settled(() => {});
  }

  private handle(owner: Owner, slot: number, session: string): void {
    const { random, clock } = this.world;
    const { transitions, attempts } = owner.tasks;
    const task = this.taskIn(owner, slot);
    const text = this.text(task.fields.id, task.belongs);
    const output = resultPayloadOf(Buffer.from(text));
    const mayWait = isPlain(task.fields);
    const choice = this.isFinishing ? 1 : random.float();
    if (choice < 0.35 && mayWait && task.depth < 2) this.add(task, choice < 0.12 ? CLEANUP : EMPTY_PARENT);
    else if (choice < 0.55 && mayWait) unlessDeferred(() => this.ask(owner, slot, session));
    else if (choice < 0.6) attempts.retry(slot, text, 0, clock.now());
    else if (choice < 0.7)
      transitions.deadLetter(slot, 'rejected', text, clock.now(), { executor: 'w', payload: output });
    else transitions.succeed(slot, 'w', output, clock.now());
  }

  private ask(owner: Owner, slot: number, session: string): void {
    const now = this.world.clock.now();
    const { belongs, root } = this.taskIn(owner, slot);
    const holder = { session, lease: owner.queues.leaseTable.leaseOf(slot) };
    const content = this.content(owner, slot);
    const waits = openWaits(owner.streams.events.journalOf(slot)).map(({ id }) => id);
    if (waits.length === 0 && this.world.random.chance(0.6)) {
      (root ?? this.taskIn(owner, slot)).hasSteps = true;
      return writeJournal(owner, slot, holder, content.value.value, now);
    }
    const suspension = create(
      SuspensionSchema,
      waits.length > 0 ? { idle: { waits } } : { question: content, state: content },
    );
    const wait = owner.streams.waitWriter.suspension(slot, holder, suspension, now);
    // A root that is not erased would keep the question.
    if ('question' in wait && root?.belongs === belongs)
      owner.trees.questions.asked(slot, wait.question, now);
    owner.tasks.transitions.suspend(slot, now);
  }

  private content(owner: Owner, slot: number) {
    const { fields, belongs } = this.taskIn(owner, slot);
    return { value: { case: 'text', value: this.text(fields.id, belongs) } } as const;
  }

  /** Attaches the owner's worker to some more of its mailboxes. */
  private attach(owner: Owner): Sink {
    const { random } = this.world;
    const worker = this.workers.get(owner) ?? { sink: this.newSink(), attached: new Set<string>() };
    const { sink, attached } = worker;
    this.workers.set(owner, worker);
    const names = [...owner.state.mailboxes.entries()].map(([name]) => name);
    for (const name of [...names, `reply:${REQUESTER}#${ORIGIN}`]) {
      if (attached.has(name) || /^dead:|_trees|^\*$/.test(name) || !random.chance(this.isFinishing ? 1 : 0.1))
        continue;
      const all = { number: attached.size + 1, listener: false, types: new Set(''), taskIds: new Set('') };
      attached.add(name);
      owner.attach(name, { ...all, sink, agent: 'w', window: 3, maxWindow: 3, attachedAt: 0 });
    }
    return sink;
  }

  private newSink(): Sink {
    const ignored = { leaseKept() {}, leaseEnded() {}, abort() {}, sendProgress() {} };
    const session = this.world.random.token(8);
    return {
      ...ignored,
      id: session,
      incarnation: 0,
      client: '',
      replayVersion: 2,
      ready: () => true,
      deliver: (one) => this.received(one),
    };
  }

  private received({ bytes, start, end, isResult }: Delivery): void {
    const { world } = this;
    const body = Buffer.from(bytes.subarray(start, end));
    const message = isResult ? fromBinary(ResultSchema, body) : fromBinary(TaskSchema, body);
    const id = 'taskId' in message ? message.taskId : message.id;
    const task = this.taskOf(id);
    world.trace(
      `${id} ${'taskId' in message ? `has a result: ${message.error.slice(0, 30)}` : 'is delivered'}`,
    );
    if (this.isErased && body.includes(MARKER))
      world.fail(`${id} has come back: it is delivered after its erasure`);
    if (message.$unknown) world.fail(`the delivery of ${id} has unknown fields`);
    if (!('taskId' in message)) {
      if (Buffer.from(message.payload).toString() !== task.fields.payload)
        world.fail(`the payload of ${id} has changed`);
    } else if (message.error === ERASED && !task.belongs)
      world.fail(`${id} was erased, although it was not selected`);
    else task.hasResult = true;
  }

  private taskIn({ state }: Owner, slot: number): Published {
    return this.taskOf(fieldsOf(state, slot).id);
  }

  private taskOf(id: string): Published {
    return this.tasks.get(scheduleOf(id))!;
  }
}

/** Whether the task runs exactly once, unlike a schedule, a broadcast or a cleanup. */
function isPlain({ repeat, to, parent }: Published['fields']): boolean {
  return !repeat && to !== '*' && !parent?.cleanupOn;
}

/** The question of a wait may have to be read from a blob first. The traffic then tries again by chance. */
function unlessDeferred(call: () => unknown): void {
  try {
    call();
  } catch (error) {
    if (!(error instanceof HubError) || error.retryAfterMs === undefined) throw error;
  }
}
