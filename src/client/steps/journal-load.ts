/** Reads the journal of a delivery, with only those chunks that the run needs. */
import { decode } from '../../wire/codec/decode.ts';
import { REPLAY_VERSION } from '../../wire/feature-level.ts';
import type { OmittedOutput, StreamEvent } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { StreamEventSchema } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { JournalStart } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { Journal } from './journal.ts';
import { foldJournal } from './journal.ts';
import { countOf, foldChunks } from './journal/chunks.ts';
import { OutputMatch, tentativeStart } from './journal/output-match.ts';
import type { LeasedTask } from './lease-calls.ts';
import { readPage } from './lease-calls.ts';
import type { StreamDependencies } from '../session/stream-dependencies.ts';

/** The workers whose handler has needed all chunks. They would otherwise read each journal twice. */
const needAllOutput = new WeakSet<StreamDependencies>();

/** The match is set if readers may keep their output. @throws HubError `corrupt` if the events are damaged. */
export async function loadJournal(
  start: JournalStart,
  task: LeasedTask,
  deps: StreamDependencies,
): Promise<{ journal: Journal; match: OutputMatch | undefined }> {
  const { continuesAttempt, mayKeepOutput } = start;
  const beganInVersion1 = start.header?.replayVersion !== REPLAY_VERSION;
  let events = await readEvents(start, !needAllOutput.has(deps), task, deps);
  let journal = foldJournal(events, continuesAttempt, beganInVersion1);
  const needed = neededOutput(events, journal, mayKeepOutput);
  if (needed.length > 0) {
    events = await withOutput(events, new Set(needed), task, deps);
    journal = foldJournal(events, continuesAttempt, beganInVersion1);
  }
  const omitted = new Set(omittedIn(events));
  const loadRest = async (): Promise<void> => {
    needAllOutput.add(deps);
    const all = await withOutput(events, omitted, task, deps);
    journal.keptOutputOf = foldChunks(all, continuesAttempt).keptOf;
  };
  let loading: Promise<void> | undefined;
  if (omitted.size > 0) journal.loadKeptOutput = () => (loading ??= loadRest());
  return { journal, match: mayKeepOutput ? new OutputMatch(events) : undefined };
}

async function readEvents(
  { events: first, eventCount }: JournalStart,
  omitOutput: boolean,
  task: LeasedTask,
  deps: StreamDependencies,
): Promise<StreamEvent[]> {
  const events = first.map((event) => decode(StreamEventSchema, event));
  for (let count = events.length; count < eventCount;)
    for (const event of await readPage(count, task, deps, omitOutput)) {
      if (count < eventCount) events.push(event);
      count += countOf(event);
    }
  return events;
}

/** The omitted chunks that the run repeats, or compares with its own. */
function neededOutput(
  events: readonly StreamEvent[],
  journal: Journal,
  mayKeepOutput: boolean,
): OmittedOutput[] {
  const missing = new Set<string>();
  for (const { missingChunks } of journal.steps.values())
    for (const { step } of missingChunks) missing.add(step);
  const repeated = omittedIn(events).filter(({ steps }) => steps.some(({ step }) => missing.has(step)));
  return mayKeepOutput ? [...repeated, ...omittedIn(events.slice(tentativeStart(events)))] : repeated;
}

function omittedIn(events: readonly StreamEvent[]): OmittedOutput[] {
  return events.flatMap(({ event }) => (event.case === 'omittedOutput' ? [event.value] : []));
}

async function withOutput(
  events: readonly StreamEvent[],
  needed: ReadonlySet<OmittedOutput>,
  task: LeasedTask,
  deps: StreamDependencies,
): Promise<StreamEvent[]> {
  const result: StreamEvent[] = [];
  let page: StreamEvent[] = [];
  let first = 0;
  for (const stored of events) {
    const { event } = stored;
    if (event.case !== 'omittedOutput' || !needed.has(event.value)) {
      result.push(stored);
      continue;
    }
    for (let number = event.value.firstNumber; number <= event.value.lastNumber; number++) {
      if (number >= first + page.length) [first, page] = [number, await readPage(number - 1, task, deps)];
      result.push(page[number - first]!);
    }
  }
  return result;
}
