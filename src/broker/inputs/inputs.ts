import { create } from '@bufbuild/protobuf';
import type { JournalSummary } from '../../core/shard/journal-summary.ts';
import { heldInputs } from '../../core/shard/journal-summary.ts';
import type { TaskStream } from '../../core/shard/task-streams.ts';
import { TreeLedger } from '../../core/shard/tree-ledger.ts';
import type { Clock, Random } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { onValue } from '../../std/done.ts';
import { toHubError } from '../../std/errors.ts';
import type { SendInputRequest, SendInputResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { Broker as BrokerDescriptor, SendInputResponseSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { streamOfRecord } from '../../wire/native/streams/event-page.ts';
import { findInput } from '../../wire/native/streams/stream-events.ts';
import { decodeLedger } from '../../wire/records/tree-ledger.ts';
import { StorageWait } from '../owner/offload/storage-wait.ts';
import { AskedQuestions } from '../owner/streams/asked-questions.ts';
import type { Owner } from '../owner/owner.ts';
import { parentOf } from '../owner/base/task-fields.ts';
import { notWaiting } from '../owner/tasks/waits.ts';
import { isInTree } from '../owner/base/membership.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import { rpcMethodOf } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { AnswerRoute, SubtaskAnswer } from './subtask-answers.ts';
import { ANSWER_SUBTASK, closingAtRoot, routeOf } from './subtask-answers.ts';
import type { TreeUpdates } from '../trees/tree-updates.ts';
import type { RecordReader } from '../tasks/records.ts';
import type { MailboxLocator, TaskCall, TaskResponse } from '../tasks/task-rpc.ts';
import { Presence, TaskRpc } from '../tasks/task-rpc.ts';
import { taskNotFound } from '../tasks/views.ts';
import { waitForAllEnds } from '../owner/log/read-barrier.ts';
import { inputRefusal } from './input-checks.ts';
import type { DistinctId } from './reused-input-ids.ts';
import { distinctId } from './reused-input-ids.ts';

type Input = (SendInputRequest | SubtaskAnswer) & DistinctId;

/**
 * Gives suspended tasks their input, whichever broker owns their mailbox. A root passes the answer to a descendant's
 * question on, after it has committed which question the input is for.
 */
export class Inputs {
  private readonly records: RecordReader;
  private readonly treeUpdates: TreeUpdates;
  private readonly clock: Clock;
  private readonly random: Random;
  private readonly rpc: TaskRpc<SendInputRequest, SendInputResponse>;
  private readonly subtaskRpc: TaskRpc<SubtaskAnswer, SendInputResponse>;

  constructor(
    router: Router,
    broker: MailboxLocator,
    records: RecordReader,
    treeUpdates: TreeUpdates,
    random: Random,
  ) {
    this.records = records;
    this.treeUpdates = treeUpdates;
    this.clock = router.options.clock;
    this.random = random;
    const method = rpcMethodOf(BrokerDescriptor.method.sendInput);
    this.rpc = new TaskRpc(router, broker, method, (call, done) => this.sendLocally(call, done));
    this.subtaskRpc = new TaskRpc(router, broker, ANSWER_SUBTASK, (call, done) =>
      this.sendLocally(call, done),
    );
  }

  /** Calls `done` when the input is committed. The error is `precondition` if the task does not wait for the input. */
  send(request: SendInputRequest, done: Done<SendInputResponse>): void {
    const refusal = inputRefusal(request);
    if (refusal) return done(refusal, undefined);
    // The router may repeat the call, so every input needs an id.
    this.call(this.rpc, { ...request, inputId: request.inputId || this.random.token(12) }, done);
  }

  private call<Request extends Input>(
    rpc: TaskRpc<Request, SendInputResponse>,
    request: Request,
    done: Done<SendInputResponse>,
  ): void {
    const task = { mailbox: request.mailbox, id: request.taskId };
    const onResponse: Done<TaskResponse<SendInputResponse>> = (error, response) => {
      if (error) return done(error, undefined);
      if (response.value) return done(undefined, response.value);
      // An earlier copy of this input may be what let the task end.
      this.records.get(task, (recordError, record) => {
        if (recordError) return done(recordError, undefined);
        const duplicate = duplicateAfterEnd(record && streamOfRecord(record), request);
        const ledger = record?.ledger && new TreeLedger().apply(decodeLedger(record.ledger));
        const route = routeOf(ledger, request, false);
        if (duplicate) done(undefined, duplicate);
        else if (route) this.passOn(route, done);
        else if (record || response.presence === Presence.ended) done(notWaiting('has ended'), undefined);
        else done(taskNotFound(request), undefined);
      });
    };
    rpc.call(task, request, onResponse, { isExpected: true });
  }

  private passOn(route: AnswerRoute, done: Done<SendInputResponse>): void {
    this.call(this.subtaskRpc, route.answer, closingAtRoot(this.treeUpdates, route, done));
  }

  /**
   * `isCurrent` says that the owner has read its log to the end since the call arrived. `checkedInputs` is the
   * number of inputs that are known to have other ids. `asked` has the events that were read for an answer without a number.
   */
  private sendLocally(
    call: TaskCall<Input>,
    done: Done<TaskResponse<SendInputResponse>>,
    isCurrent = false,
    checkedInputs = 0,
    asked = namesNoQuestion(call.argument) ? new AskedQuestions() : undefined,
  ): void {
    const found = call.find();
    if (!found || !('slot' in found))
      return done(undefined, { presence: found ? Presence.ended : Presence.unknown });
    const { owner, slot } = found;
    const { logWriter, readBarrier } = owner.log;
    const respond = (value: SendInputResponse): void => done(undefined, { presence: Presence.here, value });
    const transition = owner.log.uncommitted.transition[slot];
    if (transition === PendingTransition.migrating) return done(undefined, { presence: Presence.moving });
    // The task may be about to be suspended or resumed, and a pending end may never be committed.
    if (transition === PendingTransition.requeuing || transition === PendingTransition.ending)
      return logWriter.after(() =>
        readBarrier.waitFor(logWriter.written, () => this.sendLocally(call, done)),
      );
    const stream = owner.state.streams.get(slot);
    const { argument: input } = call;
    const respondToRepeat = (duplicate: SendInputResponse): void => {
      if (!input.sender) return respond(duplicate);
      loadEvent(call, duplicate.number, (error, events) => {
        if (error && error.code !== 'corrupt') return done(error, undefined);
        const distinct = distinctId(input, events, duplicate.number, untakenInputs(call));
        if (!distinct) return respond(duplicate);
        this.sendLocally({ ...call, argument: { ...input, ...distinct } }, done);
      });
    };
    const storedInputs = stream?.offloaded?.events?.inputCount ? stream.inputCount - stream.inputs.length : 0;
    if (storedInputs > checkedInputs)
      return owner.offload.contents.loadEvents(slot, stream!.sealedTotals.count, (error, whole) => {
        // A damaged task is resumed, so that its delivery makes it a dead letter.
        if (error && error.code !== 'corrupt') return done(error, undefined);
        const earlier = duplicateIn(whole, input.inputId);
        if (earlier) respondToRepeat(earlier);
        else this.sendLocally(call, done, isCurrent, storedInputs, asked);
      });
    const duplicate = duplicateIn(stream, input.inputId);
    if (duplicate) return respondToRepeat(duplicate);
    // No pending transition shows that an early input, or the input of a running task, is still being written.
    const early = heldInputs(owner.streams.events.journalOf(slot)).find(({ id }) => id === input.inputId);
    if (early)
      return owner.settled(() =>
        respondToRepeat(create(SendInputResponseSchema, { number: early.number, duplicate: true })),
      );
    if (asked && stream && asked.count < stream.count)
      return owner.offload.contents.loadEvents(slot, asked.count, (error, events) => {
        if (error && error.code !== 'corrupt') return done(error, undefined);
        if (events) asked.read(events);
        else asked.skipTo(stream.count);
        this.sendLocally(call, done, isCurrent, checkedInputs, asked);
      });
    try {
      if (input.refusal) throw input.refusal;
      const route = subtaskRoute(owner, slot, input, asked);
      if (route) return owner.settled(() => this.passOn(route, onValue(done, respond)));
      const number = owner.tasks.waits.answer(slot, input, this.clock.now(), asked);
      owner.settled(() => respond(create(SendInputResponseSchema, { number })));
    } catch (error) {
      // Unlike a worker, the sender may not try again by itself.
      if (error instanceof StorageWait)
        return void this.clock.after(error.retryAfterMs!, () =>
          owner.serving ? this.sendLocally(call, done) : done(error, undefined),
        );
      if (isCurrent) return done(toHubError(error), undefined);
      // A refusal is final, and this owner may have been replaced by one that has suspended the task.
      waitForAllEnds([owner], (logError) =>
        logError ? done(logError, undefined) : this.sendLocally(call, done, true, 0, asked),
      );
    }
  }
}

function namesNoQuestion(input: Input): boolean {
  return input.questionNumber === 0 && input.name === '' && !('tree' in input);
}

/** Reads events that include the one with this number, unless the task has ended. */
function loadEvent(call: TaskCall<Input>, number: number, done: Done<TaskStream | undefined>): void {
  const found = call.find();
  if (found && 'slot' in found) found.owner.offload.contents.loadEvents(found.slot, number - 1, done);
  else done(undefined, undefined);
}

function untakenInputs(call: TaskCall<Input>): JournalSummary['earlyInputs'] {
  const found = call.find();
  return found && 'slot' in found ? found.owner.streams.events.journalOf(found.slot).earlyInputs : [];
}

/** The route of an input that is for a descendant of the task. @throws HubError `precondition` if it has no question. */
function subtaskRoute(
  { state, queues, trees }: Owner,
  slot: number,
  input: Input,
  asked: AskedQuestions | undefined,
): AnswerRoute | undefined {
  if ('tree' in input) {
    // The id may belong to another task by now, such as the next run of the sub-task.
    if (input.questionNumber !== 0 && isInTree(parentOf(state, slot), input.tree)) return undefined;
    throw notWaiting('has closed that question');
  }
  const isLive = !queues.leaseTable.hasEnded(slot);
  if (isLive && input.name === '') trees.questions.route(slot, input, asked);
  return routeOf(trees.writer.ledgerOf(slot), input, isLive);
}

function duplicateAfterEnd(stream: TaskStream | undefined, input: Input): SendInputResponse | undefined {
  const duplicate = duplicateIn(stream, input.inputId);
  const distinct = duplicate && distinctId(input, stream, duplicate.number);
  return distinct ? duplicateAfterEnd(stream, { ...input, ...distinct }) : duplicate;
}

function duplicateIn(stream: TaskStream | undefined, inputId: string): SendInputResponse | undefined {
  const number = stream ? findInput(stream, inputId) : 0;
  return number === 0 ? undefined : create(SendInputResponseSchema, { number, duplicate: true });
}
