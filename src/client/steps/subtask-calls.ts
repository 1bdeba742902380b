/** `context.request`, `context.publish` and `context.cleanup` as calls of a run. */
import { HubError } from '../../std/errors.ts';
import { StepState } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { ONLY_IF_EXISTS } from '../../wire/native/tasks/task-parent.ts';
import { checkSignal, clampMs } from '../base/checks.ts';
import type { Contract } from '../contracts/contract.ts';
import { isInvalidResult } from '../contracts/results.ts';
import type { QuestionEvent } from '../tasks/stream-event.ts';
import { isCancelledByCaller } from '../tasks/failures.ts';
import type { TaskHandle } from '../session/publisher.ts';
import type { QuestionHandler } from '../publishing/question-responder.ts';
import type { RequestOptions } from '../publishing/request.ts';
import { abortError } from '../publishing/request.ts';
import type { PreparedSubtask, SubtaskInput, SubtaskRequestOptions, Subtasks } from '../subtasks/subtasks.ts';
import { Upload } from '../values/upload.ts';
import type { CallName } from './call-name.ts';
import type { Call, Outcome } from './order/call.ts';
import { cancellationBy, hasTimer, recordedSignalOf } from './order/cancellation.ts';
import type { CallSite, Run } from './run.ts';
import { decodeFailure, encodeFailure } from './request-failures.ts';
import { timeoutOf } from './retry-policy.ts';
import type { Scope } from './scope.ts';
import { UPLOAD_DELAY_MS } from './time-limits.ts';
import { never } from '../async/never.ts';

interface GivenSubtask extends CallName {
  readonly prepared: PreparedSubtask;
}

type Sender<T> = (prepared: PreparedSubtask) => Promise<T>;

/** See `TaskContext.request`. */
export function request(
  run: Run,
  subtasks: Subtasks,
  task: SubtaskInput,
  options: SubtaskRequestOptions,
  contract?: Contract,
): Promise<unknown> {
  const validate = (scope: Scope): GivenSubtask => {
    checkSignal(options.signal, 'signal');
    // A recorded outcome wins over a signal that is aborted, and over a deadline that has passed.
    const checked = { ...options, signal: undefined, timeoutMs: timeoutOf(options.timeoutMs) };
    const prepared = { ...subtasks.prepareRequest(task, checked), contract };
    return { ...givenOf('request', scope, prepared), signal: options.signal };
  };
  const given = { ...options };
  // The call is refused, and a pool may open a file for each of its remaining items.
  if (run.suspensionError && task?.payload instanceof Upload) task.payload.source.close?.();
  return run.call('request', validate, (site, { prepared }) => {
    if (given.onQuestion ?? given.onProgress) {
      site.scope.due?.allowCallbacks(site.scope.id, run.journal.beganInVersion1);
      run.changes.moved();
    }
    const known = knownOutcome(site, given.signal);
    if (known && prepared.id) run.earlierChildren?.add(site.call, prepared.id);
    if (known === undefined) return sendRequest(site, subtasks, prepared, optionsFor(site, given, prepared));
    prepared.child.upload?.source.close?.();
    return Promise.resolve(known);
  });
}

/** See `TaskContext.publish` and `TaskContext.cleanup`. */
export function publish(
  run: Run,
  subtasks: Subtasks,
  method: 'publish' | 'cleanup',
  prepare: () => PreparedSubtask,
): Promise<unknown> {
  return run.call(
    method,
    (scope) => givenOf(method, scope, prepare()),
    async (site, { prepared }) => ({
      kind: 'value',
      value: await send(site, prepared, (checked) => subtasks.sendPublish(checked)),
    }),
  );
}

function givenOf(method: CallName['method'], { ids }: Scope, prepared: PreparedSubtask): GivenSubtask {
  const { key, child } = prepared;
  const id = method === 'request' ? ids.request(identityOf(prepared)) : ids.publish(identityOf(prepared));
  return { id, method, name: child.to, key, prepared };
}

function identityOf({ id, child }: PreparedSubtask): string {
  return id ?? child.to;
}

/** Sends a sub-task, unless it is new while the scope has not repeated its calls. */
function send<T>(site: CallSite, prepared: PreparedSubtask, sender: Sender<T>): Promise<T> {
  const { run, scheduler, call } = site;
  const { earlierChildren } = run;
  const { id, key } = prepared;
  scheduler.setActive(call, true);
  if (id !== undefined) earlierChildren?.add(call, id);
  else prepared.onAnswer = (answer) => answer instanceof HubError || earlierChildren?.add(call, answer.id);
  const mayBeListed = earlierChildren && id !== undefined && key === '' && call.method !== 'cleanup';
  if (call.isUnexpected || mayBeListed)
    return sendIfAdmitted(site, prepared, sender, mayBeListed ? id : undefined);
  return sendDurably(site, prepared, sender);
}

/** The journal may lack the marker of a sub-task, so the broker decides whether the task has it. */
async function sendIfAdmitted<T>(
  site: CallSite,
  prepared: PreparedSubtask,
  sender: Sender<T>,
  listedId: string | undefined,
): Promise<T> {
  const { run, scope, call } = site;
  const { changes } = run;
  const { upload } = copyPayload(prepared).child;
  const decided = changes.delayEnd(scope, call);
  let isAdmitted = await (listedId === undefined || run.earlierChildren!.admits(scope, call, listedId));
  if (isAdmitted && call.isUnexpected && !call.isKnown) {
    let blocker = upload
      ? await changes.until(scope, () => scope.due?.blockerOf(call.key), UPLOAD_DELAY_MS)
      : scope.due?.blockerOf(call.key);
    if (blocker && (!upload || changes.holds)) {
      const child = { ...prepared.child, parent: { ...prepared.child.parent!, onlyIfExists: true } };
      const onAnswer = (answer: TaskHandle | HubError): void => {
        if (!(answer instanceof HubError)) mark(site, prepared);
        if (!isNewChild(answer)) decided();
      };
      try {
        const sent = await sendDurably(site, { ...prepared, child, onAnswer }, sender);
        decided();
        return sent;
      } catch (error) {
        if (!isNewChild(error)) {
          decided();
          throw error;
        }
      }
      site.scheduler.markNew(call);
      if (!upload) blocker = await changes.catchUp(scope, call.key, call.signal);
      isAdmitted = changes.admits(scope, call, blocker);
    }
  }
  const sent = isAdmitted ? sendDurably(site, prepared, sender) : never();
  decided();
  return sent;
}

function isNewChild(answer: unknown): boolean {
  return answer instanceof HubError && answer.field === ONLY_IF_EXISTS;
}

/** The id of an upload without a key does not depend on its content, so a marker would hide a change. */
function mark({ run, scope, call }: CallSite, { id }: PreparedSubtask): void {
  if (id !== undefined && !call.isAside && !call.signal?.aborted && run.isLive) run.mark(scope, call);
}

/** A sub-task may depend on the order of earlier outcomes. */
async function sendDurably<T>(site: CallSite, prepared: PreparedSubtask, sender: Sender<T>): Promise<T> {
  const { run, scheduler, call } = site;
  if (run.recorder.unacknowledged) {
    copyPayload(prepared);
    await run.recorder.unacknowledged;
  }
  run.checkCanWrite();
  if (!scheduler.isOpen(call)) return never();
  // The broker stores the entries of a write before its steps, so an earlier marker could precede the error that it follows.
  if (!prepared.child.parent!.onlyIfExists) mark(site, prepared);
  return sender(prepared);
}

/** The handler may reuse the buffer of the payload while the sub-task waits. */
function copyPayload(prepared: PreparedSubtask): PreparedSubtask {
  const { payload, headers } = prepared.child;
  const copy = typeof payload === 'string' ? payload : new Uint8Array(payload);
  prepared.child = { ...prepared.child, payload: copy, headers: headers && { ...headers } };
  return prepared;
}

function knownOutcome(site: CallSite, signal: AbortSignal | undefined): Outcome | undefined {
  const { run, call } = site;
  const cancelled = recordedSignalOf(call.entry);
  if (cancelled !== undefined) return cancellation(cancelled, 0);
  const recorded = run.journal.steps.get(call.id);
  if (recorded?.error) return { kind: 'failure', error: decodeFailure(recorded, run.deps.session.transfers) };
  return signal?.aborted && call.entry === undefined ? cancel(site, signal, 0) : undefined;
}

function cancel({ scope, call }: CallSite, signal: AbortSignal, afterMs: number): Outcome {
  call.wasNeverAdmitted =
    call.isUnexpected && call.awaitedId === undefined && scope.due?.blockerOf(call.key) !== undefined;
  return cancellation(signal, afterMs);
}

function cancellation(signal: AbortSignal, afterMs: number): Outcome {
  return cancellationBy(signal, abortError(signal, true), afterMs);
}

function optionsFor(site: CallSite, options: RequestOptions, prepared: PreparedSubtask): RequestOptions {
  const { run, scope, call } = site;
  const { onQuestion, onProgress } = options;
  // An entry shows that the result has come in time.
  const { signal, timeoutMs = Infinity } = call.entry === undefined ? options : {};
  if ((signal || timeoutMs < Infinity) && run.recorder.hasBegun) call.isConcurrent = true;
  return {
    durability: options.durability,
    signal,
    timeoutMs: timeoutMs < Infinity ? Math.max(0, timeoutMs) : undefined,
    onProgress:
      onProgress &&
      ((progress) =>
        run.aside(scope, { occasion: ['progress', identityOf(prepared)] }, () => onProgress(progress))),
    onQuestion: onQuestion && ((question) => answer(site, onQuestion, question)),
  };
}

/** The callback may pass the question on with `ask`. That wait can suspend the task, and ends with the request. */
async function answer(
  { run, scope, scheduler, call }: CallSite,
  onQuestion: QuestionHandler,
  question: QuestionEvent,
): Promise<unknown> {
  const waits: Call[] = [];
  const onCall = (made: Call): void => {
    if (made.kind === 'wait') waits.push(made);
    scheduler.setActive(call, false);
  };
  call.onEnd = () => waits.forEach((wait) => scheduler.settle(wait, cancellation(AbortSignal.abort(), 0)));
  const occasion = ['question', `${call.awaitedId}/${question.openedNumber ?? question.number}`];
  const content = await run.aside(scope, { occasion, onCall }, () => onQuestion(question));
  scheduler.setActive(call, true);
  return content;
}

async function sendRequest(
  site: CallSite,
  subtasks: Subtasks,
  prepared: PreparedSubtask,
  options: RequestOptions,
): Promise<Outcome> {
  const { run, scheduler, call } = site;
  const { signal, timeoutMs, onQuestion, onProgress } = options;
  const start = run.deps.clock.elapsed();
  const onAccepted = ({ id }: TaskHandle): void => {
    call.awaitedId = id;
    run.idleParent.start();
    scheduler.setActive(
      call,
      (timeoutMs ?? onQuestion ?? onProgress) !== undefined || (!!signal && hasTimer(signal)),
    );
  };
  const onResult = (): void => scheduler.setActive(call, true);
  const sender = async (checked: PreparedSubtask): Promise<Outcome> =>
    signal?.aborted
      ? cancel(site, signal, 0)
      : { kind: 'value', value: await subtasks.sendRequest(checked, options, { onAccepted, onResult }) };
  try {
    return await send(site, prepared, sender);
  } catch (error) {
    run.checkCanWrite();
    if (signal?.aborted && isCancelledByCaller(error))
      return cancel(site, signal, clampMs(run.deps.clock.elapsed() - start));
    // It needs no record, because each run validates the same kept result.
    if (isInvalidResult(error)) return { kind: 'failure', error };
    return recordFailure(site, identityOf(prepared), error);
  }
}

async function recordFailure(
  { run, scope, scheduler, call }: CallSite,
  key: string,
  error: unknown,
): Promise<Outcome> {
  const failure = scope.isClosed || !scheduler.isOpen(call) ? undefined : encodeFailure(error);
  if (failure === undefined) throw error;
  const { id, isConcurrent: concurrent, sleepsBefore } = call;
  await run.recorder.step({
    id,
    name: 'request',
    key,
    state: StepState.FAILED,
    subtask: true,
    concurrent,
    sleepsBefore,
    ...failure,
  });
  return { kind: 'failure', error };
}
