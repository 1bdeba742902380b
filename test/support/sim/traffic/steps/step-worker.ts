import { create, fromBinary } from '@bufbuild/protobuf';
import { status } from '@grpc/grpc-js';
import { foldJournal } from '../../../../../src/client/steps/journal.ts';
import type { Done } from '../../../../../src/std/done.ts';
import type { Refusal } from '../../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { SlotChange } from '../../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { StreamEvent } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import {
  StepSchema,
  StepState,
  StreamEventSchema,
} from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { Suspension } from '../../../../../src/wire/native/frames/client-batch.ts';
import type { EventPage } from '../../../../../src/wire/native/streams/event-page.ts';
import type { SeededRandom } from '../../../random.ts';
import { checkEventsRead } from '../../checkers/steps/run-checks.ts';
import type { ClientBehavior, ClientEnvironment, GeneratedTask } from '../client.ts';
import type { SimSettlement, SimWrite } from '../frames.ts';
import { leaseOf } from '../frames.ts';
import type { UnaryCalls } from '../unary-calls.ts';
import type { Batch, Work, Worker } from './handler.ts';
import { Handler } from './handler.ts';
import type { Request } from './script.ts';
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
    yield* this.send({ journal });
    run.acknowledged = sent;
    for (const { name, state } of journal.steps) if (state === StepState.SUCCEEDED) task.finished.push(name);
    if (this.random.chance(0.3)) yield* this.pause();
  }

  /** Like the SDKs, gives up the slot meanwhile. The handler catches a refusal and a failure. */
  *request(action: Request): Work {
    const { workload, holder } = this;
    const { fields } = workload.childOf(this.task, action);
    holder.setWaiting(true);
    yield* this.send({ slot: SlotChange.RELEASE });
    let refusal: Refusal | undefined;
    do {
      holder.world.ledger.publishing(fields, fields.id);
      refusal = yield* answerOf((answered) => holder.publish({ fields, nonce: fields.id }, answered));
      yield* this.sleep(POLL_MS);
    } while (refusal?.code === Number(status.UNAVAILABLE));
    while (!refusal && workload.tasks.latest.get(fields.id)?.hasEnded !== true) yield* this.sleep(POLL_MS);
    yield* this.send({ slot: SlotChange.ACQUIRE });
    holder.setWaiting(false);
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
    yield* new Handler(task, run, foldJournal(journal.slice(0, eventCount), continuesAttempt), this).handle();
  }

  private *readJournal(after: number): Work<readonly StreamEvent[]> {
    const { task, run, holder } = this;
    const claim = { mailbox: task.mailbox, session: holder.session, lease: leaseOf(run.delivered.lease) };
    const [error, page] = yield* answerOf<Parameters<Done<EventPage>>>((answered) =>
      this.workload.calls.call<EventPage>(
        ({ events }, done) => events.readHeld(claim, after, done),
        (...outcome) => answered(outcome),
      ),
    );
    if (!error) {
      task.check(page.count > 0 && page.firstNumber === after + 1, `its journal ends after event ${after}`);
      return page.events;
    }
    task.check(error.code === 'unavailable' || error.code === 'aborted', `can't be read: ${error.message}`);
    yield* this.sleep(POLL_MS);
    return [];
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

function eventsOf({ chunks, parts, steps }: Batch): StreamEvent[] {
  return [
    ...chunks.map((value) => ({ case: 'output', value }) as const),
    ...parts.map((value) => ({ case: 'stepPart', value }) as const),
    ...steps.map((value) => ({ case: 'step', value }) as const),
  ].map((event) => create(StreamEventSchema, { event }));
}
