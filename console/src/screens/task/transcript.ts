import type { EventContent, TaskEvent } from '../../api/types.ts';
import { hasParts } from './part-chunks.ts';
import type { TaskStep } from './steps.ts';
import { applyToSteps } from './steps.ts';

/** A part of what a task has said or was told. Consecutive chunks of text form one entry. */
export interface Entry {
  readonly kind: 'output' | 'question' | 'input' | 'timeout' | 'withdrawn';
  readonly content: EventContent;
  /** Identifies a question that several events may show. */
  readonly openedNumber?: number | undefined;
  /** The step that has emitted the output. */
  readonly step?: string | undefined;
}

type EventOf<Name> = Extract<TaskEvent, { name: Name }>;

/** What the events of a task amount to. */
export interface Transcript {
  readonly entries: readonly Entry[];
  /** The start of each attempt. */
  readonly starts: readonly EventOf<'attempt'>['data'][];
  readonly steps: readonly TaskStep[];
  /** The inputs with a name that the task has not taken yet. */
  readonly earlyInputs: readonly (EventOf<'earlyInput'> & { readonly isDropped?: boolean })[];
  /** The named inputs that waits have taken, by the id of the wait. A withdrawn wait returns them. */
  readonly takenInputs: ReadonlyMap<string, readonly EventOf<'earlyInput'>[]>;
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
  takenInputs: new Map(),
  changes: 0,
};

/** The events that leave the document of the task as it is. */
const QUIET: readonly string[] = ['output', 'step', 'stepPart', 'earlyInput', 'journal'];

/** The transcript after more events. It ignores the kinds of events that a later release may add. */
export function withEvents(transcript: Transcript, events: readonly TaskEvent[]): Transcript {
  const entries = [...transcript.entries];
  const starts = [...transcript.starts];
  const steps = [...transcript.steps];
  const takenInputs = new Map(transcript.takenInputs);
  let { earlyInputs, changes, end } = transcript;
  for (const event of events) {
    applyToEntries(entries, event);
    applyToSteps(steps, event, earlyInputs);
    if (!QUIET.includes(event.name)) changes++;
    if (event.name === 'attempt') starts.push(event.data);
    else if (event.name === 'end') end = event.data;
    else if (event.name === 'earlyInput') earlyInputs = [...earlyInputs, event];
    else if (event.name === 'wait')
      earlyInputs = earlyInputs.filter(({ number }) => number !== event.data.inputNumber);
    else if (event.name === 'waitOpened') {
      const { id, droppedInputNumbers: dropped } = event.data;
      takenInputs.delete(id);
      earlyInputs = earlyInputs.map((one) =>
        dropped?.includes(one.number) ? { ...one, isDropped: true } : one,
      );
    } else if (event.name === 'waitEnded') earlyInputs = afterWait(earlyInputs, takenInputs, event.data);
  }
  return { entries, starts, steps, earlyInputs, takenInputs, changes, ...(end && { end }) };
}

/** The inputs that are left after the end of a wait. Updates `taken`. */
function afterWait(
  inputs: Transcript['earlyInputs'],
  taken: Map<string, Transcript['earlyInputs']>,
  { id, inputNumbers }: EventOf<'waitEnded'>['data'],
): Transcript['earlyInputs'] {
  const returned = taken.get(id) ?? [];
  taken.set(
    id,
    inputs.filter(({ number, data }) => inputNumbers.includes(number) && data.name !== undefined),
  );
  return [...returned, ...inputs.filter(({ number }) => !inputNumbers.includes(number))];
}

/** A repeated question moves to the end, so that it is shown once, and a later attempt keeps the output before it. */
function addQuestion(entries: Entry[], question: EventOf<'question'>['data']): void {
  const { repeated, openedNumber } = question;
  const earlier = repeated ? entries.findLastIndex((entry) => entry.openedNumber === openedNumber) : -1;
  if (earlier >= 0) entries.splice(earlier, 1);
  entries.push({ kind: 'question', content: question, openedNumber });
}

function kindOfInput(
  entries: readonly Entry[],
  { timedOut, at = '' }: EventOf<'input'>['data'],
): Entry['kind'] {
  if (!timedOut) return 'input';
  const question: EventOf<'question'>['data'] =
    entries.findLast(({ kind }) => kind === 'question')?.content ?? {};
  const wasDue = Date.parse(question.timeoutAt ?? '') <= Date.parse(at);
  return wasDue || question.openedNumber === undefined ? 'timeout' : 'withdrawn';
}

/** A running task may get an answer after further output, which a new attempt replaces as well. */
function discardOutput(entries: Entry[]): void {
  const later = entries.splice(entries.findLastIndex(({ kind }) => kind === 'question') + 1);
  entries.push(...later.filter(({ kind }) => kind !== 'output'));
}

function addOutput(entries: Entry[], chunk: EventOf<'output'>['data']): void {
  const { text, step } = chunk;
  const last = entries.at(-1);
  const earlier = last?.kind === 'output' ? last.content.text : undefined;
  // In output as parts, each step continues its own block of text.
  if (text !== undefined && earlier !== undefined && (last?.step === step || !hasParts(entries)))
    entries[entries.length - 1] = { kind: 'output', content: { text: earlier + text }, step };
  else entries.push({ kind: 'output', content: chunk, step });
}

function applyToEntries(entries: Entry[], { name, data }: TaskEvent): void {
  // A new attempt replaces the output since the last question, and repeats that of its finished steps.
  if (name === 'attempt') discardOutput(entries);
  else if (name === 'question') addQuestion(entries, data);
  else if (name === 'input') entries.push({ kind: kindOfInput(entries, data), content: data });
  else if (name === 'output') addOutput(entries, data);
}
