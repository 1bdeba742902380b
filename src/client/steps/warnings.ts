/** The replay warnings. Each text is the same in every run, because the broker drops repeated texts. Pure. */
import type { CallName } from './call-name.ts';
import { AWAIT_CALLER } from '../tasks/late-call.ts';
import type { ReplayWarning } from '../tasks/replay-warning.ts';

/** A call as a message names it, such as `step("charge")`. */
export function describeCall({ method, name }: { readonly method: string; readonly name: string }): string {
  return `${method}(${name === '' ? '' : JSON.stringify(name)})`;
}

/** Like {@link describeCall}, with the key of a step or a sleep. */
export function describeKeyedCall(call: CallName): string {
  const hasKey = call.key !== '' && (call.method === 'step' || call.method === 'sleep');
  return describeCall(call) + (hasKey ? ` with the key ${JSON.stringify(call.key)}` : '');
}

const TO_CONTINUE = 'to continue, start a worker that makes the recorded calls (see "Held tasks")';
const IS_BEHIND = 'the handler has not repeated all calls up to its last wait';

/** The next step if a value that an earlier run has accepted is invalid. */
export const ACCEPT_STORED = 'declare a type that accepts the stored value (see "Validators")';

/** The warning for each cause. `call` is from {@link describeCall}. */
export const WARNINGS = {
  held: (call: string) => ({
    kind: 'held',
    message: `${call} is new to this task, and has not started: ${IS_BEHIND}; ${TO_CONTINUE}`,
  }),
  ignoredAnswer: () => ({
    kind: 'held',
    message: `the task has an answer to a question that the handler does not ask; ${TO_CONTINUE}`,
  }),
  diverged: (call: string) => ({
    kind: 'diverged',
    message: `${call} is new to this task, and may repeat an effect: ${IS_BEHIND}; onChange: 'hold' stops such calls (see "Held tasks")`,
  }),
  outdatedAnswer: (call: string, holds = false) => ({
    kind: holds ? 'held' : 'diverged',
    message: `the answer to ${call} is no longer valid, although an earlier run has continued after it; ${ACCEPT_STORED}`,
  }),
  earlyReturn: (step: string) => ({
    kind: 'early_return',
    message:
      `${step === '' ? 'the handler' : describeCall({ method: 'step', name: step })} has returned without repeating ` +
      'the calls of an earlier run, so the rest of its work may be missing; ' +
      "put each decision into a step, because a check outside a step sees the task's own earlier effects",
  }),
  changedOrder: () => ({
    kind: 'changed',
    message:
      'the handler has not repeated the calls of its earlier run, so concurrent outcomes may come in another order; ' +
      'put slow work and decisions into steps, and keep the old calls for old tasks with context.version',
  }),
  changedSleeps: () => ({
    kind: 'changed',
    message: 'a sleep was added, removed or made much longer since an earlier run; give each sleep a key',
  }),
  changedBranch: (call: string) => ({
    kind: 'changed',
    message:
      `the handler has taken another path after the error of ${call} than in an earlier run; ` +
      "decide by the error's type and fields, and not by the class of its cause",
  }),
  timer: (call: string) => ({
    kind: 'unrecorded',
    message: `the signal of ${call} has a timer, which does not run while the task is suspended; use the option timeoutMs`,
  }),
  keys: (call: string) => ({
    kind: 'keys',
    message: `concurrent calls of ${call} follow I/O outside steps, so a later run may swap their results; give each a key`,
  }),
  equalWaits: (call: string) => ({
    kind: 'keys',
    message:
      `equal concurrent calls of ${call} follow I/O outside steps, so a later run may swap their answers; ` +
      'put the item into the question, or into the name of the input',
  }),
  receive: (call: string) => ({
    kind: 'receive',
    message:
      `${call} was called while an earlier one is pending, which takes the next input; ` +
      'use the option timeoutMs instead of a race, or cancel the earlier call with its signal',
  }),
  discarded: (call: string) => ({
    kind: 'discarded',
    message:
      `${call} has failed and runs again, but the steps that have followed its error stay finished; ` +
      'set the option retry on the step, so that the handler gets only a final error',
  }),
  unrecorded: (call: string) => ({
    kind: 'unrecorded',
    message:
      `the handler has continued after an error of ${call} that is not recorded, such as RetryLater, ` +
      'so a later run may take another path; let such errors end the handler',
  }),
  unstored: (call: string) => ({
    kind: 'unstored',
    message: `${call} has no stored outcome, so a replay from an earlier step may repeat its effect with another key`,
  }),
  bigint: (call: string) => ({
    kind: 'converted',
    message: `${call} has returned a bigint, which its caller gets as a number; put z.bigint() into the option result, or return a string`,
  }),
  late: () => ({
    kind: 'late',
    message:
      'the handler was still working when its task was suspended, so that work continues only after the wait; ' +
      'put I/O and timers that run beside a wait into steps',
  }),
} satisfies Record<string, (call: string) => ReplayWarning>;

/** The warnings for what a handler has left behind. `call` is from {@link describeCall}. */
export const LOOSE_ENDS = {
  wait: (call: string) => ({
    kind: 'unawaited',
    message: `${call} was never awaited, so the code has continued without its outcome; await the call`,
  }),
  request: (call: string) => ({
    kind: 'unawaited',
    message: `${call} was never awaited, so nothing gets its result; await the call, cancel it with its signal, or use publish() with detached: true`,
  }),
  failure: (call: string) => ({
    kind: 'unawaited',
    message: `${call} has ended with an error that nothing has handled; await the call and each async function around it`,
  }),
  cutOff: (call: string) => ({
    kind: 'unawaited',
    message: `${call} was cut off, because its handler or step had ended; await the call and each async function around it`,
  }),
  late: (call: string) => ({
    kind: 'unawaited',
    message: `${call} was called after its handler or step had ended, so it has no effect; ${AWAIT_CALLER}`,
  }),
  orphaned: (mailbox: string) => ({
    kind: 'orphaned',
    message:
      `the handler has returned before its sub-task in ${JSON.stringify(mailbox)} has ended, so that sub-task is cancelled; ` +
      'publish it with detached: true, or use request()',
  }),
} satisfies Record<string, (call: string) => ReplayWarning>;

/** What the log calls a warning. */
export function labelOf({ kind }: ReplayWarning): string {
  return kind === 'unawaited' || kind === 'orphaned' ? 'loose end' : 'replay warning';
}

/** The warning of a scope that has run a new step, and has left out one that had succeeded. */
export function unreachedStep(added: CallName, omitted: CallName): ReplayWarning {
  return {
    kind: 'unreached',
    message:
      `${describeKeyedCall(added)} has run, but ${describeKeyedCall(omitted)}, which had succeeded in an earlier run, ` +
      'was not called; check whether an effect was repeated (see "Steps that a replay leaves out")',
  };
}

/** The warning of a task that has begun with a higher version of the handler. */
export function heldForVersion(taskVersion: number, workerVersion: number): ReplayWarning {
  return {
    kind: 'held',
    message: `the task has begun with version ${taskVersion} of its handler, but the worker has version ${workerVersion}; run a worker with version ${taskVersion} or higher`,
  };
}

/** The warning of a task whose journal the cluster can't convert yet. */
export const HELD_FOR_CONVERSION: ReplayWarning = {
  kind: 'held',
  message:
    "the task's journal has replay version 1, which this SDK continues only at feature level 7; upgrade all brokers, and raise cluster.featureLevel if it is set",
};
