import { hash } from 'node:crypto';
import { create } from '@bufbuild/protobuf';
import { deadMailbox } from '../../core/mailbox-name.ts';
import type { DeadLetterInfo } from '../../core/shard/state.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { allOf, onValue } from '../../std/done.ts';
import type * as pb from '../../wire/gen/agenthub/v1/admin_pb.ts';
import {
  ReplayFromStepResponseSchema,
  SkippedReplaySchema,
  StepReplaySchema,
} from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { decodeEvents } from '../../wire/native/streams/stream-events.ts';
import type { Owner } from '../owner/owner.ts';
import { isUnstored } from '../owner/streams/entry-events.ts';
import { fieldsOf } from '../owner/base/task-fields.ts';
import type { Survey } from '../trees/replay-survey.ts';
import type { ReplayBroker } from './bulk.ts';
import { applyToMatching, budgetRefusal, checkSourceMailbox, finalRefusal } from './bulk.ts';
import type { StepReplayPlan } from './recorded-calls.ts';
import { HAS_STATE, RecordedCalls } from './recorded-calls.ts';
import { MAX_CALLS, MAX_TASKS, truncated } from './step-replay-messages.ts';

/** How many journals are read at a time. */
const BATCH_SIZE = 32;
const CHANGED = 'it has changed, or the confirmation is for another step; list it again';
const INTERRUPTED =
  'a step that is not listed may have been interrupted after its effect, and may repeat it with a new idempotency key';
const NEW_KEYS =
  'a later step, listed or not, may repeat its effect with a new idempotency key if its name or key depends on a discarded result, such as the id of a tool call';

/** What the journal and the sub-tasks of a dead letter say. */
interface Finding extends StepReplayPlan {
  readonly eventCount: number;
  readonly survey: Survey;
}

/** One call of `ReplayFromStep` at the owner of a partition. */
export class StepReplayCall {
  private readonly broker: ReplayBroker;
  private readonly clock: Clock;
  private readonly request: pb.ReplayFromStepRequest;
  private readonly response = create(ReplayFromStepResponseSchema);
  /** For the current batch. A text says why the dead letter stays. */
  private readonly findings = new Map<DeadLetterInfo | undefined, Finding | string>();

  constructor(broker: ReplayBroker, clock: Clock, request: pb.ReplayFromStepRequest) {
    this.broker = broker;
    this.clock = clock;
    this.request = request;
  }

  /** Calls `done` when the replays are committed. */
  run(done: Done<pb.ReplayFromStepResponse>): void {
    const { request, response } = this;
    checkSourceMailbox(request.mailbox);
    applyToMatching(
      this.broker,
      this.clock,
      { ...request, mailbox: deadMailbox(request.mailbox), batchSize: BATCH_SIZE },
      (owner, slot) => this.apply(owner, slot),
      () => done(undefined, truncated(response, request)),
      (owner, slots, next) => this.examineAll(owner, slots, next),
    );
  }

  private examineAll(owner: Owner, slots: readonly number[], next: () => void): void {
    this.findings.clear();
    const examine = (slot: number, done: Done<undefined>): void => {
      const deadLetter = owner.state.deadLetters.get(slot);
      this.examine(owner, slot, (error, finding) => {
        this.findings.set(deadLetter, error ? `it can't be examined: ${error.message}` : finding);
        done(undefined, undefined);
      });
    };
    allOf(this.response.tasks.length < MAX_TASKS ? slots : [], examine, () => {
      // The router ends the call of an owner that has stopped.
      if (owner.serving) next();
    });
  }

  private examine(owner: Owner, slot: number, done: Done<Finding | string>): void {
    const { state, offload } = owner;
    const [deadLetter, stream] = [state.deadLetters.get(slot), state.streams.get(slot)];
    const refusal = finalRefusal(owner, slot);
    if (refusal !== '') return done(undefined, refusal);
    if (stream?.stateBytes) return done(undefined, HAS_STATE);
    const calls = new RecordedCalls();
    const read = (): void => {
      if (!owner.serving || state.deadLetters.get(slot) !== deadLetter) return done(undefined, CHANGED);
      if (calls.count >= (stream?.count ?? 0)) return this.plan(owner, slot, calls, done);
      offload.contents.loadEvents(
        slot,
        calls.count,
        onValue(done, (part) => {
          for (const event of decodeEvents(part!.slice(calls.count))) calls.add(event);
          this.clock.soon(read);
        }),
      );
    };
    read();
  }

  private plan(owner: Owner, slot: number, calls: RecordedCalls, done: Done<Finding | string>): void {
    const { replaySurvey } = this.broker;
    const { replayPlan } = owner.streams.events.journalOf(slot);
    const plan = calls.planFrom(this.request.step, new Set(replayPlan?.discard));
    if (typeof plan === 'string') return done(undefined, plan);
    const survey = (isConfirmed: boolean): void =>
      replaySurvey.run(
        owner,
        [slot],
        isConfirmed,
        onValue(done, (surveys) => {
          const found = surveys.get(owner.state.deadLetters.get(slot));
          if (found?.refusal !== '') return done(undefined, found?.refusal ?? CHANGED);
          const finding = { ...plan, eventCount: calls.count, survey: found };
          // A confirmed survey lets sub-tasks restart without their journals, so the confirmation is checked first.
          if (!isConfirmed && found.confirmation !== '' && this.isConfirmed(owner, slot, finding))
            survey(true);
          else done(undefined, finding);
        }),
      );
    survey(false);
  }

  /** Adds the dead letter to the response. Returns whether it is replayed. */
  private apply(owner: Owner, slot: number): boolean {
    const { request, response } = this;
    const { state, tasks } = owner;
    if (state.isKept(slot) || state.isCutOff(slot)) return false;
    if (response.tasks.length >= MAX_TASKS) {
      response.remaining++;
      return false;
    }
    const finding = this.findings.get(state.deadLetters.get(slot)) ?? CHANGED;
    const taskId = fieldsOf(state, slot).id;
    if (typeof finding === 'string') return this.skip(taskId, finding);
    const refusal = this.refusalOf(owner, slot, finding);
    if (refusal !== '') return this.skip(taskId, refusal);
    const now = this.clock.now();
    const listed = describe(owner, slot, finding, now);
    const replays = request.confirmations.length > 0;
    const [budget, ledger] = [Number(request.budget) || undefined, finding.survey.detachment?.ledger];
    if (replays && !tasks.repairs.redrive(slot, now, budget, finding.discards, ledger))
      return this.skip(taskId, CHANGED);
    response.tasks.push(listed);
    return replays;
  }

  private refusalOf(owner: Owner, slot: number, finding: Finding): string {
    const { taskIds, confirmations, budget } = this.request;
    if (owner.streams.events.count(slot) !== finding.eventCount) return CHANGED;
    if (confirmations.length > 0 && !this.isConfirmed(owner, slot, finding)) return CHANGED;
    const risk =
      taskIds.length === 0
        ? [...risksOf(owner, slot, finding), finding.laterSuccesses].filter(Boolean).join('; ')
        : '';
    if (risk !== '') return `${risk}; if that is acceptable, replay it by its id`;
    return budgetRefusal(owner, slot, Number(budget) || undefined, finding.survey);
  }

  private isConfirmed(owner: Owner, slot: number, finding: Finding): boolean {
    return this.request.confirmations.includes(confirmationOf(owner, slot, finding));
  }

  private skip(taskId: string, reason: string): false {
    if (this.response.skippedCount++ < MAX_TASKS)
      this.response.skipped.push(create(SkippedReplaySchema, { taskId, reason }));
    return false;
  }
}

/** What the confirmation accepts. A selection without ids skips a task that has a risk. */
function risksOf(owner: Owner, slot: number, finding: Finding): string[] {
  const { survey, risks, repeated } = finding;
  const { streams, trees } = owner;
  return [
    streams.cleanups.confirmationOf(slot),
    survey.confirmation,
    ...risks,
    // An adapter's response says whether a tool may have started.
    !repeated[0]!.response && wasInterrupted(owner, slot, finding) ? INTERRUPTED : '',
    streams.cleanups.of(slot).some(({ isPublished }) => !isPublished)
      ? 'its cleanups stay registered, and their payloads may have a discarded result'
      : '',
    (survey.detachment?.ledger ?? trees.writer.ledgerOf(slot))?.nodes.length
      ? 'it has sub-tasks: an equal or keyed one keeps its result, and a changed one is a new task'
      : '',
  ].filter(Boolean);
}

/** Whether an outcome was not stored, or the task has ended without a report of its handler. An expiry may follow a crash. */
function wasInterrupted({ state, streams }: Owner, slot: number, finding: Finding): boolean {
  const { reason } = state.deadLetters.get(slot)!;
  const journal = streams.events.journalOf(slot);
  if (finding.hasUnfinishedCall || journal.warnings?.some(isUnstored)) return true;
  return reason === 'attempts' ? journal.wasInterrupted === true : reason !== 'rejected';
}

/** Events are only appended, so their number identifies the journal of one dead letter. */
function confirmationOf(owner: Owner, slot: number, finding: Finding): string {
  const { to, id } = fieldsOf(owner.state, slot);
  const deadAt = Math.floor(owner.state.deadLetters.get(slot)!.at);
  const facts = [to, id, deadAt, finding.eventCount, finding.repeated[0]!.id, risksOf(owner, slot, finding)];
  return hash('sha256', JSON.stringify(facts)).slice(0, 16);
}

function describe(owner: Owner, slot: number, finding: Finding, now: number): pb.StepReplay {
  const { repeated } = finding;
  const cautions = new Set([
    ...risksOf(owner, slot, finding),
    wasInterrupted(owner, slot, finding) ? INTERRUPTED : '',
    repeated.some(({ kind, response }) => kind === 'step' && !response) ? NEW_KEYS : '',
    owner.trees.writer.lateRiskOf(slot, now),
  ]);
  return create(StepReplaySchema, {
    taskId: fieldsOf(owner.state, slot).id,
    calls: repeated.slice(0, MAX_CALLS).map((call) => ({ ...call, isQuestion: call.kind === 'question' })),
    callCount: repeated.length,
    cautions: [...cautions].filter(Boolean),
    confirmation: confirmationOf(owner, slot, finding),
  });
}
