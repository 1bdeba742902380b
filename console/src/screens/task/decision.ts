import { followEvents } from '../../api/events.ts';
import type { EventContent, OpenQuestion, TaskEvent, TaskRef } from '../../api/types.ts';

/** The events of a task whose question is still open don't end. */
const READ_MS = 5000;

/** How a question was closed. */
export type Decision =
  | { readonly kind: 'answer'; readonly answer: EventContent }
  | { readonly kind: 'timeout' | 'withdrawn' }
  | { readonly kind: 'end'; readonly state: string };

/** Reads how the task that has asked a question has closed it; `null` if the events don't tell. @throws ApiError */
export async function readDecision(asker: TaskRef, question: OpenQuestion): Promise<Decision | null> {
  const found = new AbortController();
  const events: TaskEvent[] = [];
  let decision: Decision | undefined;
  await followEvents(
    { mailbox: asker.mailbox, id: asker.id },
    {
      cursor: { after: 0 },
      signal: AbortSignal.any([found.signal, AbortSignal.timeout(READ_MS)]),
      onEvents(more) {
        events.push(...more.filter(({ name }) => name !== 'output'));
        decision = decisionIn(events, question);
        if (decision) found.abort();
      },
      onInterrupted() {},
    },
  );
  return decision ?? null;
}

/** Finds the question by its time, because its number may be that of the root, or of an earlier task with this id. */
function decisionIn(events: readonly TaskEvent[], { at }: OpenQuestion): Decision | undefined {
  const asked = events.find((event) => event.name === 'question' && event.data.at === at);
  if (asked?.name !== 'question') return undefined;
  const opened = events.find(({ number }) => number === asked.data.openedNumber);
  const waitId = opened?.name === 'waitOpened' ? opened.data.id : undefined;
  for (const { name, data } of events.slice(events.indexOf(asked))) {
    if (name === 'end') return { kind: 'end', state: data.state };
    if (name === 'input' && waitId === undefined)
      return data.timedOut ? { kind: 'timeout' } : { kind: 'answer', answer: data };
    if (name !== 'waitEnded' || data.id !== waitId) continue;
    const input = events.find(({ number }) => data.inputNumbers.includes(number));
    if (input?.name === 'input' || input?.name === 'earlyInput')
      return { kind: 'answer', answer: input.data };
    return { kind: data.end === 'withdrawn' ? 'withdrawn' : 'timeout' };
  }
  return undefined;
}
