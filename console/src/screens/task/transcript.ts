import type { Content, TaskEvent } from '../../api/types.ts';

/** A part of what a task has said or was told. Consecutive chunks of text form one entry. */
export interface Entry {
  readonly kind: 'output' | 'question' | 'input';
  readonly content: Content;
}

type EventData<Name> = Extract<TaskEvent, { name: Name }>['data'];

/** What the events of a task amount to. */
export interface Transcript {
  readonly entries: readonly Entry[];
  /** The start of each attempt. An attempt starts again after each answer to a question. */
  readonly starts: readonly EventData<'attempt'>[];
  readonly end?: EventData<'end'>;
}

/** The transcript before the first event. */
export const EMPTY_TRANSCRIPT: Transcript = { entries: [], starts: [] };

/** The transcript after more events. */
export function withEvents(transcript: Transcript, events: readonly TaskEvent[]): Transcript {
  const entries = [...transcript.entries];
  const starts = [...transcript.starts];
  let { end } = transcript;
  for (const { name, data } of events) {
    const last = entries.at(-1);
    if (name === 'attempt') {
      starts.push(data);
      // A new attempt replaces the output since the last question.
      entries.length = entries.findLastIndex(({ kind }) => kind !== 'output') + 1;
    } else if (name === 'end') end = data;
    else if (
      name === 'output' &&
      data.text !== undefined &&
      last?.kind === name &&
      last.content.text !== undefined
    )
      entries[entries.length - 1] = { kind: name, content: { text: last.content.text + data.text } };
    else if (KINDS.includes(name)) entries.push({ kind: name, content: data });
  }
  return { entries, starts, ...(end && { end }) };
}

/** A later release may add other events. */
const KINDS: readonly string[] = ['output', 'question', 'input'];
