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
import type { CallName } from './call-name.ts';
import type { Call, Outcome } from './order/call.ts';
import { cancellationBy, hasTimer, recordedSignalOf } from './order/cancellation.ts';
import type { CallSite, Run } from './run.ts';
import { decodeFailure, encodeFailure } from './request-failures.ts';
import { timeoutOf } from './retry-policy.ts';
import type { Scope } from './scope.ts';
import { never } from '../async/never.ts';

interface GivenSubtask extends CallName {
  readonly prepared: PreparedSubtask;
}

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
    return givenOf('request', scope, { ...subtasks.prepareRequest(task, checked), contract });
  };
  const given = { ...options };
  return run.call('request', validate, (site, { prepared }) => {
    if (given.onQuestion ?? given.onProgress) {
      site.scope.catchUp?.allowUnasked();
      run.journal.unreached.forgetScope(site.scope.id);
    }
    const known = knownOutcome(site, given.signal);
    if (known === undefined) return sendRequest(site, subtasks, prepared, optionsFor(site, given));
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
    async (site, { prepared }) => {
      const { scheduler, call } = site;
      expectExisting(site, prepared);
      scheduler.setActive(call, true);
      if (run.recorder.unacknowledged) await whenDurable(run, prepared);
      if (!scheduler.isOpen(call)) return never();
      return { kind: 'value', value: await subtasks.sendPublish(prepared) };
    },
  );
}

function givenOf(method: CallName['method'], { ids }: Scope, prepared: PreparedSubtask): GivenSubtask {
  const { id: key = prepared.child.to } = prepared;
  return {
    id: method === 'request' ? ids.request(key) : ids.publish(key),
    method,
    name: prepared.child.to,
    key,
    prepared,
  };
}

/** Before its scope has caught up, a sub-task must be one that the task already has. */
function expectExisting({ run, scope, call }: CallSite, prepared: PreparedSubtask): void {
  if (!run.changes.isUnexpected(scope, call)) return;
  const { child } = prepared;
  const onlyIfExists = run.changes.holds;
  if (onlyIfExists) prepared.child = { ...child, parent: { ...child.parent!, onlyIfExists } };
  prepared.onAnswer = (answer) => {
    const isNew =
      answer instanceof HubError
        ? answer.field === ONLY_IF_EXISTS
        : !onlyIfExists && answer.duplicate === false;
    if (isNew) run.changes.diverged(scope, call);
  };
}

/** A sub-task may depend on the order of earlier outcomes. Meanwhile the handler may reuse the buffer of the payload. */
async function whenDurable(run: Run, prepared: PreparedSubtask): Promise<void> {
  const { payload, headers } = prepared.child;
  const copy = typeof payload === 'string' ? payload : new Uint8Array(payload);
  prepared.child = { ...prepared.child, payload: copy, headers: headers && { ...headers } };
  await run.recorder.unacknowledged;
  run.checkCanWrite();
}

function knownOutcome({ run, call }: CallSite, signal: AbortSignal | undefined): Outcome | undefined {
  const cancelled = recordedSignalOf(call.entry);
  if (cancelled !== undefined) return cancellation(cancelled, 0);
  const recorded = run.journal.steps.get(call.id);
  if (recorded?.error) return { kind: 'failure', error: decodeFailure(recorded, run.deps.session.transfers) };
  return signal?.aborted && call.entry === undefined ? cancellation(signal, 0) : undefined;
}

function cancellation(signal: AbortSignal, afterMs: number): Outcome {
  return cancellationBy(signal, abortError(signal, true), afterMs);
}

function optionsFor(site: CallSite, options: RequestOptions): RequestOptions {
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
      ((progress) => run.aside(scope, { occasion: ['progress', call.key] }, () => onProgress(progress))),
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
  expectExisting(site, prepared);
  const onAccepted = ({ id }: TaskHandle): void => {
    call.awaitedId = id;
    run.idleParent.start();
    scheduler.setActive(
      call,
      (timeoutMs ?? onQuestion ?? onProgress) !== undefined || (!!signal && hasTimer(signal)),
    );
  };
  scheduler.setActive(call, true);
  if (run.recorder.unacknowledged) await whenDurable(run, prepared);
  if (!scheduler.isOpen(call)) return never();
  if (signal?.aborted) return cancellation(signal, 0);
  try {
    const onResult = (): void => scheduler.setActive(call, true);
    return { kind: 'value', value: await subtasks.sendRequest(prepared, options, { onAccepted, onResult }) };
  } catch (error) {
    run.checkCanWrite();
    if (signal?.aborted && isCancelledByCaller(error))
      return cancellation(signal, clampMs(run.deps.clock.elapsed() - start));
    // It needs no record, because each run validates the same kept result.
    if (isInvalidResult(error)) return { kind: 'failure', error };
    return recordFailure(site, error);
  }
}

async function recordFailure({ run, scope, scheduler, call }: CallSite, error: unknown): Promise<Outcome> {
  const failure = scope.isClosed || !scheduler.isOpen(call) ? undefined : encodeFailure(error);
  if (failure === undefined) throw error;
  const { id, key, isConcurrent: concurrent, sleepsBefore } = call;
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
