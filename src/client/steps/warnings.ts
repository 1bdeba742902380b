/** The texts of replay warnings and mistakes. Each text is the same in every run, because the broker drops repeated texts. Pure. */
import type { CallName } from './call-name.ts';
import { kindOf } from './call-name.ts';
import { AWAIT_CALLER } from '../tasks/late-call.ts';
import type { ReplayWarning } from '../tasks/replay-warning.ts';

/** A call as a message names it, such as `step("charge")`. */
export function describeCall({ method, name }: { readonly method: string; readonly name: string }): string {
  return `${method}(${name === '' ? '' : JSON.stringify(name)})`;
}

function withKey(call: CallName): string {
  if (call.method === 'step' && call.name === '') return 'an unfinished step';
  return describeCall(call) + (call.key === '' ? '' : ` with the key ${JSON.stringify(call.key)}`);
}

/** The next steps after a change. */
export const TO_CONTINUE = '; to continue, start a worker that makes the recorded calls (see "Held tasks")';
export const TO_REPLAY = '; replay the task with a worker that makes the recorded calls';

/** The next step if a value that an earlier run has accepted is invalid. */
export const ACCEPT_STORED = 'declare a type that accepts the stored value (see "Validators")';

/** How a run differs from its journal. `due` is a recorded call that the run has not repeated. */
export const CHANGES = {
  newCall: (call: CallName, due: CallName) =>
    kindOf(call.method) === 'subtask' &&
    call.method === due.method &&
    call.name === due.name &&
    !call.key &&
    !due.key
      ? `${withKey(call)} has another payload than in an earlier run; give it a key if its payload can vary`
      : `${withKey(call)} is new to this task, but the handler has not repeated ${withKey(due)}`,
  earlyReturn: (step: string, due: CallName) =>
    `${step === '' ? 'the handler' : describeCall({ method: 'step', name: step })} has returned without repeating ${withKey(due)}`,
  swapped: (call: CallName, due: CallName) =>
    `${withKey(call)} may get the result of another call with that name, because the handler has not repeated ${withKey(due)}`,
  ignoredAnswer: () => 'the task has an answer to a question that the handler does not ask',
  outdatedAnswer: (call: CallName) =>
    `the answer to ${withKey(call)} is no longer valid, although an earlier run has continued after it; ${ACCEPT_STORED}`,
};

/** The mistakes that a first run can see. `call` is from {@link describeCall}. */
export const MISTAKES = {
  timer: (call: string) =>
    `the signal of ${call} has a timer, which does not run while the task is suspended; use the option timeoutMs`,
  keys: (call: string) =>
    `concurrent calls of ${call} follow I/O outside steps, so a later run may swap their results; give each a key`,
  equalWaits: (call: string) =>
    `equal concurrent calls of ${call} follow I/O outside steps, so a later run may swap their answers; ` +
    'put the item into the question, or into the name of the input',
  receive: (call: string) =>
    `${call} was called while an earlier one is pending, which takes the next input; ` +
    'use the option timeoutMs instead of a race, or cancel the earlier call with its signal',
  reworded: (call: string) =>
    `${call} asks a different question than the one that was answered; its body runs again after a wait, so compute the question in an inner step`,
  anyAnswer: (call: string) =>
    `${call} needs the option answer, because any text, even "no", would count as true; pass a schema, such as z.boolean()`,
  wait: (call: string) =>
    `${call} was never awaited, so the code has continued without its outcome; await the call`,
  request: (call: string) =>
    `${call} was never awaited, so nothing gets its result; await the call, cancel it with its signal, or use publish()`,
  failure: (call: string) =>
    `${call} has ended with an error that nothing has handled; await the call and each async function around it`,
  cutOff: (call: string) =>
    `${call} was cut off, because its handler or step had ended; await the call and each async function around it`,
  late: (call: string) =>
    `${call} was called after its handler or step had ended, so it has no effect; ${AWAIT_CALLER}`,
};

/** The warnings that need no `onChange`. */
export const WARNINGS = {
  unstored: (call: string) => ({
    kind: 'unstored',
    message: `${call} has no stored outcome, so a replay from an earlier step may repeat its effect with another key`,
  }),
  late: () => ({
    kind: 'late',
    message:
      'the handler was still working when its task was suspended, so that work continues only after the wait; ' +
      'put I/O and timers that run beside a wait into steps',
  }),
} satisfies Record<string, (call: string) => ReplayWarning>;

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
