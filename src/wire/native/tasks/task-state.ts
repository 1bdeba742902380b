import type { TaskView } from '../../gen/agenthub/v1/broker_pb.ts';
import { TaskState, WaitCause } from '../../gen/agenthub/v1/broker_pb.ts';
import { Outcome } from '../../gen/agenthub/v1/task_pb.ts';

/** The task states by the names that the SDK, the CLI and the HTTP API use. */
export const STATES_BY_NAME = {
  queued: TaskState.QUEUED,
  delayed: TaskState.DELAYED,
  running: TaskState.RUNNING,
  suspended: TaskState.SUSPENDED,
  succeeded: TaskState.SUCCEEDED,
  failed: TaskState.FAILED,
  cancelled: TaskState.CANCELLED,
  expired: TaskState.EXPIRED,
  dead: TaskState.DEAD,
  delivered: TaskState.DELIVERED,
  finished: TaskState.FINISHED,
} as const;

/** The names of the states of a task that has not ended. */
export const UNFINISHED_NAMES = ['queued', 'delayed', 'running', 'suspended'] as const;

/** The names of the states in which a task ends, and which the history stores. */
export const END_NAMES = ['succeeded', 'failed', 'cancelled', 'expired', 'delivered'] as const;

/** The states of a task that has not ended. */
export const UNFINISHED_STATES: readonly TaskState[] = UNFINISHED_NAMES.map((name) => STATES_BY_NAME[name]);

/** The states in which a task ends, and which the history stores. */
export const END_STATES: readonly TaskState[] = END_NAMES.map((name) => STATES_BY_NAME[name]);

const NAMES_BY_OUTCOME: Record<number, (typeof END_NAMES)[number]> = {
  [Outcome.SUCCEEDED]: 'succeeded',
  [Outcome.FAILED]: 'failed',
  [Outcome.CANCELLED]: 'cancelled',
  [Outcome.EXPIRED]: 'expired',
  [Outcome.DELIVERED]: 'delivered',
};

/** Whether the task is known and has not ended. */
export function isUnfinished(view: { readonly state: TaskState } | undefined): boolean {
  return view !== undefined && UNFINISHED_STATES.includes(view.state);
}

/** Whether the task or one of its descendants waits for an answer. */
export function hasOpenQuestion({ state, question, subtaskQuestions }: TaskView): boolean {
  return state === TaskState.SUSPENDED || question !== undefined || subtaskQuestions.length > 0;
}

/** The task state for the recorded outcome of a finished task. */
export function endedState(outcome: number): TaskState {
  return STATES_BY_NAME[NAMES_BY_OUTCOME[outcome] ?? 'finished'];
}

/** The name of an outcome; undefined if it is unspecified, or only a later release knows it. */
export function outcomeName(outcome: Outcome): (typeof END_NAMES)[number] | undefined {
  return NAMES_BY_OUTCOME[outcome];
}

/** The causes of a wait by the names that the SDK, the CLI and the HTTP API use. */
export const CAUSES_BY_NAME = {
  unknown: WaitCause.UNSPECIFIED,
  turn: WaitCause.TURN,
  delay: WaitCause.DELAY,
  backoff: WaitCause.BACKOFF,
  'no-worker': WaitCause.NO_WORKER,
  type: WaitCause.TYPE,
  credit: WaitCause.CREDIT,
  work: WaitCause.WORK,
  log: WaitCause.LOG,
  owner: WaitCause.OWNER,
  ending: WaitCause.ENDING,
  throttle: WaitCause.THROTTLE,
  suspect: WaitCause.SUSPECT,
  input: WaitCause.INPUT,
  'serial-key': WaitCause.SERIAL_KEY,
  paused: WaitCause.PAUSED,
  subtasks: WaitCause.SUBTASKS,
  sleep: WaitCause.SLEEP,
  'old-workers': WaitCause.OLD_WORKERS,
  'step-cost': WaitCause.STEP_COST,
  outage: WaitCause.OUTAGE,
  held: WaitCause.HELD,
} as const;

type CauseName = keyof typeof CAUSES_BY_NAME;

const CAUSE_NAMES = new Map<WaitCause, CauseName>(
  Object.entries(CAUSES_BY_NAME).map(([name, cause]) => [cause, name as CauseName]),
);

/** The name of a cause; `unknown` if only a later release knows it. */
export function causeName(cause: WaitCause): CauseName {
  return CAUSE_NAMES.get(cause) ?? 'unknown';
}
