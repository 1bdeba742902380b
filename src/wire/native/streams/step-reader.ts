/** Finds steps in a journal, and holds only one page of events at a time. */
import type { StreamEvent } from '../../gen/agenthub/v1/stream_pb.ts';
import type { ListedStep } from './step-list.ts';
import { StepList } from './step-list.ts';

/** Consecutive events of a task. */
export interface JournalPage {
  readonly events: readonly StreamEvent[];
  readonly firstNumber: number;
}

/** Gets the page that follows an event, as `ReadJournal` does. */
export type ReadPage = (after: number) => Promise<JournalPage>;

/** How many events before a step are searched first for its result, and the factor for each further search. */
const FIRST_DISTANCE = 128;
const DISTANCE_FACTOR = 8;

/** Iterates over the pages that exist now. */
export async function* pagesOf(read: ReadPage, start = 0): AsyncGenerator<JournalPage, void> {
  for (let after = start; ;) {
    const page = await read(after);
    if (page.events.length === 0) return;
    yield page;
    if (page.events.at(-1)!.event.case === 'end') return;
    after = page.firstNumber + page.events.length - 1;
  }
}

/**
 * Lists at most `limit` steps that begin after the event `after`. If there are more, `next` is the `after` that
 * continues the list.
 */
export async function readSteps(
  read: ReadPage,
  now: number,
  { after = 0, limit = Infinity } = {},
): Promise<{ steps: ListedStep[]; next: number | undefined }> {
  const listed = (await listFrom(read, now, after, limit)).steps(now);
  // The inputs that were taken together share a number, so a page must not end among them.
  const lastNumber = listed[limit - 1]?.number ?? Infinity;
  const steps = listed.filter(({ number }) => number <= lastNumber);
  const following = listed[steps.length];
  return { steps, next: following && following.number - 1 };
}

/** Lists until the first `limit` steps are complete, and a further one has begun. Any later event may discard them. */
async function listFrom(read: ReadPage, now: number, after: number, limit: number): Promise<StepList> {
  const list = new StepList();
  let isComplete = false;
  for await (const { events, firstNumber } of pagesOf(read, after)) {
    if (isComplete) {
      list.addDiscards(events);
      continue;
    }
    const steps = list.add(events, firstNumber).steps(now);
    const hasMore = steps.length > limit && steps.at(-1)!.number > steps[limit - 1]!.number;
    isComplete = hasMore && steps.slice(0, limit).every(({ state }) => state !== 'waiting');
  }
  for (let number = list.missingInput(0); number; number = list.missingInput(number)) {
    const { events, firstNumber } = await read(number - 1);
    list.addInputs(events, firstNumber);
  }
  return list;
}

/** The step with this event number, with its result if `read` returns results; `undefined` if there is none. */
export async function readStep(read: ReadPage, number: number, now: number): Promise<ListedStep | undefined> {
  const list = await listFrom(read, now, number - 1, 1);
  const [step] = list.steps(now);
  if (step?.number !== number) return undefined;
  if (step.result || !step.resultBytes) return step;
  for (let distance = FIRST_DISTANCE; ; distance *= DISTANCE_FACTOR) {
    const after = Math.max(0, number - distance);
    const result = await resultSince(read, after, step);
    if (result || after === 0) return { ...step, result };
  }
}

/** The parts of a large result precede its step. */
async function resultSince(
  read: ReadPage,
  after: number,
  { id, number }: ListedStep,
): Promise<ListedStep['result']> {
  const list = new StepList();
  const isNeeded = ({ event }: StreamEvent): boolean => event.case === 'stepPart' && event.value.step === id;
  for await (const { events, firstNumber } of pagesOf(read, after))
    for (const [index, event] of events.entries()) {
      if (firstNumber + index === number) return list.add([event], number).steps(0)[0]?.result;
      if (isNeeded(event)) list.add([event], firstNumber + index);
    }
  return undefined;
}
