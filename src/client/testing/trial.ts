/** What a test sees of one task. */
import { isUtf8 } from 'node:buffer';
import { buffer } from 'node:stream/consumers';
import { inspect } from 'node:util';
import type { StreamEvent } from '../tasks/stream-event.ts';
import type { TaskResult } from '../tasks/messages.ts';
import type { TreeTask } from '../queries/task-tree.ts';
import type { TaskStep } from '../steps/task-steps.ts';
import type { Content } from '../values/content.ts';
import type { Fact } from './comparison.ts';
import type { Script } from './script.ts';
import type { Timeline } from './timeline.ts';

/** A task that has ended. */
export interface TaskRun<Result = TaskResult> {
  readonly result: Result;
  /** The task's own steps, each once, in the order in which they have last ended. */
  readonly steps: readonly TaskStep[];
  /** The questions that the task and its sub-tasks have asked, in order. */
  readonly questions: readonly Content[];
  /** For each question, who may answer it; empty if anyone may. Scripted answers are always accepted. */
  readonly answerers: readonly (readonly string[])[];
  /** The text with which a reader ends, without the chunks of failed attempts. */
  readonly output: string;
  /** The cost of the task and its sub-tasks. */
  readonly cost: number;
  /** All events of the task, including those of failed attempts. */
  readonly events: readonly StreamEvent[];
  /** How storing has changed the results of the task's own steps, such as `step 'load': result.close is lost`. */
  readonly changedResults: readonly string[];
}

/** A run with what the checks need. */
export interface Trial {
  readonly run: TaskRun;
  readonly facts: readonly Fact[];
  readonly timeline: Timeline;
  readonly script: Script;
  /** The stack of the task's last failure. */
  readonly stack: string;
}

/** Keeps the last execution of each step, and drops the waits. */
export function lastExecutions(listed: readonly TaskStep[]): TaskStep[] {
  const last = new Map(listed.filter(({ kind }) => kind === 'step').map((step) => [step.id, step]));
  return [...last.values()].sort((a, b) => a.number - b.number);
}

/** What must be equal in all runs, and the values from which it may be computed. */
export async function factsOf(
  { steps, questions, result }: TaskRun,
  tree: readonly TreeTask[],
  subtaskResults: readonly Uint8Array[],
): Promise<Fact[]> {
  const fact = (origin: Fact['origin'], label: string, text: string): Fact => ({ origin, label, text });
  return [
    ...steps.flatMap(({ name, key, state, error, result: value }) => [
      fact('derived', `step '${name}'`, key === '' ? state : `${state} with the key ${key}`),
      fact(
        'recorded',
        `result of step '${name}'`,
        (key && `${key}: `) + (error?.message ?? textOf(value?.payload)),
      ),
    ]),
    ...questions.map(({ payload }) => fact('derived', 'question', textOf(payload))),
    ...tree.filter(({ depth }) => depth === 1).map(({ mailbox }) => fact('derived', 'sub-task', mailbox)),
    fact(
      'derived',
      'result',
      result.outcome === 'succeeded'
        ? textOf(await buffer(result.open()))
        : `${result.outcome}: ${result.error}`,
    ),
    ...tree.map(({ id }) => fact('id', 'task id', id)),
    ...subtaskResults.map((payload) => fact('given', 'result of a sub-task', textOf(payload))),
  ];
}

/** A fact for each item of an array, or one for another value. */
export function factsOfState(state: unknown): Fact[] {
  const whole = {
    depth: null,
    maxArrayLength: null,
    maxStringLength: null,
    breakLength: Infinity,
    sorted: true,
  };
  return [state].flat().map((item) => ({ origin: 'derived', label: 'state', text: inspect(item, whole) }));
}

/** Decodes any bytes, so that they can be compared and shown. */
export function textOf(bytes: Uint8Array = new Uint8Array()): string {
  return Buffer.from(bytes).toString(isUtf8(bytes) ? 'utf8' : 'latin1');
}
