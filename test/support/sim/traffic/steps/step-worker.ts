import { create, fromBinary } from '@bufbuild/protobuf';
import { status } from '@grpc/grpc-js';
import type { Broker } from '../../../../../src/broker/broker.ts';
import type { LeaseClaim } from '../../../../../src/broker/tasks/lease-rpc.ts';
import type { Done } from '../../../../../src/std/done.ts';
import type { ReadWaitEndsResponse } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { ReadWaitEndsRequestSchema } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { Refusal } from '../../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { SlotChange } from '../../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { StreamEvent } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import {
  StepSchema,
  StepState,
  StreamEventSchema,
} from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { Suspension } from '../suspensions.ts';
import type { EventPage } from '../../../../../src/wire/native/streams/event-page.ts';
import type { SeededRandom } from '../../../random.ts';
import { checkEndsRead } from '../../checkers/steps/open-wait-checks.ts';
import { checkEventsRead, withOmittedChunks } from '../../checkers/steps/run-checks.ts';
import type { ClientBehavior, ClientEnvironment, GeneratedTask } from '../client.ts';
import type { SimSettlement, SimWrite } from '../frames.ts';
import { leaseOf } from '../frames.ts';
import type { UnaryCalls } from '../unary-calls.ts';
import { ConcurrentHandler } from './concurrent-handler.ts';
import type { Batch, Work, Worker } from './handler.ts';
import { Handler } from './handler.ts';
import { foldJournal } from './released-journal.ts';
import type { Cleanup, Request } from './script.ts';
import type { Run, StepPlan, StepTask } from './step-task.ts';
import type { StepTasks } from './step-tasks.ts';

/** How often a waiting handler looks at its sub-task, in milliseconds. */
const POLL_MS = 20;

type Answered = (refusal: Refusal | undefined) => void;

/** What workers need of the workload that has created them. */
export interface WorkerWorkload {
  readonly options: { readonly mayExceedQuota: boolean };
  readonly tasks: StepTasks;
  readonly calls: UnaryCalls;
  childOf(task: StepTask, request: Request): StepPlan;
  cleanupOf(task: StepTask, cleanup: Cleanup): StepPlan;
}

/** The client that has got a delivery. */
export interface Holder {
  readonly world: ClientEnvironment;
  readonly behavior: ClientBehavior;
  readonly session: string;
  isAlive(): boolean;
  holds(): boolean;
  /** Holds the lease again, because its settlement has to wait. */
  keep(): void;
  write(write: SimWrite, answered: Answered): void;
  publish(task: GeneratedTask, answered: Answered): void;
  settle(
    verdict: SimSettlement['verdict'],
    text: string,
    more?: Pick<SimSettlement, 'suspension' | 'accepted' | 'deferred'>,
  ): void;
  setWaiting(isWaiting: boolean): void;
}

/** What an SDK does for one delivery of a task with steps. Some workers ignore that their lease has ended. */
export class StepWorker implements Worker {
  readonly random: SeededRandom;
  private readonly workload: WorkerWorkload;
  private readonly task: StepTask;
  private readonly run: Run;
  private readonly holder: Holder;
  private readonly isStubborn: boolean;
  private readonly refused = new Set<Request>();
  private writes = 0;

  constructor(workload: WorkerWorkload, task: StepTask, run: Run, holder: Holder) {
    const { random, faultsStopped } = holder.world;
    this.random = random;
    this.workload = workload;
    this.task = task;
    this.run = run;
    this.holder = holder;
    this.isStubborn = !faultsStopped && random.chance(0.3);
  }

  /** Runs the handler until it has settled the task or lost the lease. */
  start(): void {
    const { holder, isStubborn } = this;
    const work = this.work();
    const resume = (): void => {
      const goesOn = holder.holds() || (isStubborn && !holder.world.faultsStopped);
      if (holder.isAlive() && goesOn) work.next().value?.(resume);
    };
    resume();
  }

  fails(): boolean {
    return !this.holder.world.faultsStopped && this.random.chance(0.1 + this.holder.behavior.fails);
  }

  *pause(): Work {
    const { world, behavior } = this.holder;
    yield* this.sleep(this.random.float() * (world.faultsStopped ? 2 : behavior.workMs / 8));
    if (world.faultsStopped || !this.random.chance(0.1)) return;
    yield* this.end(this.random.chance(0.3) ? 'released' : 'failed', 'not this time');
  }

  *write(journal: Batch): Work {
    const { task, run } = this;
    const sent = run.sent.push(...eventsOf(journal));
    for (const { entry } of journal.entries ?? [])
      if (entry.case === 'withdrawWait') task.withdrawn.add(entry.value);
    yield* this.send({ journal });
    run.acknowledged = sent;
    for (const { name, state } of journal.steps) if (state === StepState.SUCCEEDED) task.finished.push(name);
    if (this.random.chance(0.3)) yield* this.pause();
  }

  *request(action: Request): Work {
    yield* this.awaitAny([action], this.publish(action));
  }

  /** The handler catches a refusal and a failure. */
  *publish(action: Request): Work {
    if (!(yield* this.submit(this.workload.childOf(this.task, action)))) this.refused.add(action);
  }

  hasEnded(action: Request): boolean {
    const { id } = this.workload.childOf(this.task, action).fields;
    return this.refused.has(action) || this.workload.tasks.latest.get(id)?.hasEnded === true;
  }

  /** Like the SDKs, gives up the slot meanwhile. */
  *awaitAny(actions: readonly Request[], first?: Work): Work {
    this.holder.setWaiting(true);
    yield* this.send({ slot: SlotChange.RELEASE });
    if (first) yield* first;
    while (!actions.some((action) => this.hasEnded(action))) yield* this.sleep(POLL_MS);
    yield* this.send({ slot: SlotChange.ACQUIRE });
    this.holder.setWaiting(false);
  }

  *register(action: Cleanup): Work {
    const { cleanups, ends } = this.task;
    const plan = this.workload.cleanupOf(this.task, action);
    if (!cleanups.has(plan)) cleanups.set(plan, Infinity);
    if (yield* this.submit(plan)) cleanups.set(plan, Math.min(cleanups.get(plan)!, ends.length));
  }

  *readWaitEnds(after: number, ids: readonly string[]): ReturnType<Worker['readWaitEnds']> {
    const request = create(ReadWaitEndsRequestSchema, { after });
    const response = yield* this.callAsHolder<ReadWaitEndsResponse>(({ waitEnds }, claim, done) =>
      waitEnds.read(claim, request, done),
    );
    if (response) checkEndsRead(this.task, ids, response);
    return response ?? { ends: [], lastNumber: after };
  }

  *suspend(suspension: Suspension): Work {
    const { run, holder } = this;
    run.suspension = suspension;
    for (;;) {
      let deferredMs = 0;
      yield (resume) => {
        const deferred = (ms: number): void => {
          deferredMs = ms;
          holder.keep();
          resume();
        };
        const accepted = (): void => {
          if (!this.workload.options.mayExceedQuota) run.acknowledged++;
          resume();
        };
        holder.settle('suspended', '', { suspension, accepted, deferred });
      };
      if (deferredMs === 0) break;
      yield* this.sleep(deferredMs);
    }
    yield* this.misbehave();
  }

  *settle(verdict: 'completed' | 'failed'): Work {
    yield* this.end(verdict, verdict === 'failed' ? 'a step has failed' : `${this.run.name} done`);
  }

  private *work(): Work {
    const { task, run } = this;
    const {
      events = [],
      eventCount = 0,
      continuesAttempt = false,
    } = run.delivered.task!.continuation?.journal ?? {};
    // The first page would hold every journal of a simulation that is in memory.
    const read = events.slice(0, this.random.chance(0.7) ? undefined : this.random.below(events.length));
    const journal = read.map((bytes) => fromBinary(StreamEventSchema, bytes));
    while (journal.length < eventCount) journal.push(...(yield* this.readJournal(journal.length)));
    checkEventsRead(task, 0, journal, true);
    yield* this.pause();
    journal.length = eventCount;
    if (task.replayVersion === 2) yield* new ConcurrentHandler(task, run, journal, this).handle();
    else yield* new Handler(task, run, foldJournal(journal, continuesAttempt), this).handle();
  }

  private *readJournal(after: number): Work<readonly StreamEvent[]> {
    const page = yield* this.callAsHolder<EventPage>(({ events }, claim, done) =>
      events.readHeld(claim, after, done, after % 2 === 0),
    );
    if (!page) return [];
    this.task.check(
      page.count > 0 && page.firstNumber === after + 1,
      `its journal ends after event ${after}`,
    );
    return page.events.flatMap((event) => withOmittedChunks(this.task, event));
  }

  private *callAsHolder<T>(
    call: (broker: Broker, claim: LeaseClaim, done: Done<T>) => void,
  ): Work<T | undefined> {
    const { task, run, holder } = this;
    const claim = { mailbox: task.mailbox, session: holder.session, lease: leaseOf(run.delivered.lease) };
    const [error, response] = yield* answerOf<Parameters<Done<T>>>((answered) =>
      this.workload.calls.call<T>(
        (broker, done) => call(broker, claim, done),
        (...outcome) => answered(outcome),
      ),
    );
    if (!error) return response;
    task.check(error.code === 'unavailable' || error.code === 'aborted', `can't be read: ${error.message}`);
    yield* this.sleep(POLL_MS);
    return undefined;
  }

  /** Publishes a task, and returns whether the broker has accepted it. */
  private *submit({ fields }: StepPlan): Work<boolean> {
    const { holder } = this;
    let refusal: Refusal | undefined;
    do {
      holder.world.ledger.publishing(fields, fields.id);
      refusal = yield* answerOf((answered) => holder.publish({ fields, nonce: fields.id }, answered));
      yield* this.sleep(POLL_MS);
    } while (refusal?.code === Number(status.UNAVAILABLE));
    return !refusal;
  }

  /** Returns when the write is acknowledged. */
  private *send(fields: Pick<SimWrite, 'journal' | 'slot'>): Work {
    const { holder, run } = this;
    const write = {
      lease: run.delivered.lease,
      number: ++this.writes,
      chunks: [],
      state: undefined,
      ...fields,
    };
    for (;;) {
      const refusal = yield* answerOf<Refusal | undefined>((answered) => holder.write(write, answered));
      if (!refusal) return;
      const isFull = this.workload.options.mayExceedQuota && refusal.limit === 'limits.shardStreamBytes';
      if (refusal.retryAfterMs > 0) yield* this.sleep(refusal.retryAfterMs);
      else if (isFull) yield* this.end('rejected', refusal.message);
      else if (refusal.code === Number(status.ABORTED)) yield* this.end('released', '');
      else throw this.task.violation(`a valid write of ${run.name} is refused: ${refusal.message}`);
    }
  }

  private *end(verdict: SimSettlement['verdict'], text: string): Work {
    yield (accepted) => this.holder.settle(verdict, text, { accepted });
    yield* this.misbehave();
  }

  /** Records a step, although the broker has acknowledged the settlement. Never returns. */
  private *misbehave(): Work {
    const { task, run, holder } = this;
    yield* this.sleep(this.random.float() * holder.behavior.workMs);
    const steps = [create(StepSchema, { id: 'late', name: 'late', state: StepState.SUCCEEDED })];
    const journal = { chunks: [], parts: [], steps };
    const write = {
      lease: run.delivered.lease,
      number: this.writes + 1,
      chunks: [],
      state: undefined,
      journal,
    };
    yield () =>
      holder.write(write, (refusal) => task.check(!!refusal, `the stale run ${run.name} records a step`));
  }

  private *sleep(ms: number): Work {
    yield (resume) => void this.holder.world.clock.after(ms, resume);
  }
}

/** Makes a request, and returns its answer. */
function* answerOf<T>(request: (answered: (answer: T) => void) => void): Work<T> {
  let result: T | undefined;
  yield (resume) =>
    request((answer) => {
      result = answer;
      resume();
    });
  return result!;
}

function eventsOf({ entries = [], chunks, parts, steps }: Batch): StreamEvent[] {
  return [
    ...entries.flatMap(({ entry }): StreamEvent['event'][] => {
      if (entry.case === 'openWait') return [{ case: 'waitOpened', value: entry.value }];
      return entry.case === 'handOver' ? [entry] : [];
    }),
    ...chunks.map((value) => ({ case: 'output', value }) as const),
    ...parts.map((value) => ({ case: 'stepPart', value }) as const),
    ...steps.map((value) => ({ case: 'step', value }) as const),
  ].map((event) => create(StreamEventSchema, { event }));
}
