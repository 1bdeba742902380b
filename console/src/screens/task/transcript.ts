import type { Content, TaskEvent } from '../../api/types.ts';
import type { TaskStep } from './steps.ts';
import { applyToSteps } from './steps.ts';

/** A part of what a task has said or was told. Consecutive chunks of text form one entry. */
export interface Entry {
  readonly kind: 'output' | 'question' | 'input' | 'timeout';
  readonly content: Content;
}

type EventOf<Name> = Extract<TaskEvent, { name: Name }>;

/** What the events of a task amount to. */
export interface Transcript {
  readonly entries: readonly Entry[];
  /** The start of each attempt. */
  readonly starts: readonly EventOf<'attempt'>['data'][];
  readonly steps: readonly TaskStep[];
  /** The inputs with a name that the task has not taken yet. */
  readonly earlyInputs: readonly EventOf<'earlyInput'>[];
  /** How many of the events have changed the document of the task. */
  readonly changes: number;
  readonly end?: EventOf<'end'>['data'];
}

/** The transcript before the first event. */
export const EMPTY_TRANSCRIPT: Transcript = {
  entries: [],
  starts: [],
  steps: [],
  earlyInputs: [],
  changes: 0,
};

/** The events that leave the document of the task as it is. */
const QUIET: readonly string[] = ['output', 'step', 'stepPart', 'earlyInput'];

/** The transcript after more events. It ignores the kinds of events that a later release may add. */
export function withEvents(transcript: Transcript, events: readonly TaskEvent[]): Transcript {
  const entries = [...transcript.entries];
  const starts = [...transcript.starts];
  const steps = [...transcript.steps];
  let { earlyInputs, changes, end } = transcript;
  for (const event of events) {
    applyToEntries(entries, event);
    applyToSteps(steps, event);
    if (!QUIET.includes(event.name)) changes++;
    if (event.name === 'attempt') starts.push(event.data);
    else if (event.name === 'end') end = event.data;
    else if (event.name === 'earlyInput') earlyInputs = [...earlyInputs, event];
    else if (event.name === 'wait')
      earlyInputs = earlyInputs.filter(({ number }) => number !== event.data.inputNumber);
  }
  return { entries, starts, steps, earlyInputs, changes, ...(end && { end }) };
}

function applyToEntries(entries: Entry[], { name, data }: TaskEvent): void {
  const last = entries.at(-1);
  // A new attempt replaces the output since the last question, and repeats that of its finished steps.
  if (name === 'attempt') entries.length = entries.findLastIndex(({ kind }) => kind !== 'output') + 1;
  else if (name === 'input') entries.push({ kind: data.timedOut ? 'timeout' : name, content: data });
  else if (
    name === 'output' &&
    data.text !== undefined &&
    last?.kind === name &&
    last.content.text !== undefined
  )
    entries[entries.length - 1] = { kind: name, content: { text: last.content.text + data.text } };
  else if (name === 'output' || name === 'question') entries.push({ kind: name, content: data });
}
