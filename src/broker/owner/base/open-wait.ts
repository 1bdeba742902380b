import { create } from '@bufbuild/protobuf';
import type { StateView } from '../../../core/shard/state-view.ts';
import type { TaskStream } from '../../../core/shard/task-streams.ts';
import { State } from '../../../core/shard/task-table.ts';
import type { TaskWait } from '../../../core/shard/task-waits.ts';
import {
  loneUnseenAsk,
  nextTimeOf,
  openWaits,
  shownNumberOf,
  shownWait,
} from '../../../core/shard/task-waits.ts';
import type { Question, StreamEvent, Wait } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { QuestionSchema } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { decodeEvents } from '../../../wire/native/streams/stream-events.ts';

/** How long a handler may take to suspend its task after its only pending call has become a question. */
const SUSPENSION_MS = 1000;

/** A question, and its event number. */
export interface NumberedQuestion {
  readonly question: Question;
  readonly number: number;
}

/** The question of a suspended task. */
export function openQuestion(state: StateView, slot: number): NumberedQuestion | undefined {
  const event = state.tasks.state[slot] === State.suspended ? waitEventOf(state, slot) : undefined;
  if (event?.case !== 'question') return undefined;
  return { question: event.value, number: state.streams.get(slot)!.waitNumber };
}

/** The question that an unfinished task asks while its handler runs or is about to run, unless its event is stored away. */
export function questionOfRun(
  { tasks, streams }: StateView,
  slot: number,
  now: number,
): NumberedQuestion | undefined {
  const stream = streams.get(slot);
  if (!stream || tasks.state[slot] === State.dead || now < suspensionExpectedBy(stream)) return undefined;
  const wait = shownWait(stream.journal) ?? openWaits(stream.journal).find(({ kind }) => kind === 'ask');
  const question = wait && questionIn(stream, wait);
  return question && { question, number: shownNumberOf(wait) };
}

/** If a question is the handler's only pending call: by when a suspension should show it, in Unix milliseconds. Otherwise 0. */
export function suspensionExpectedBy(
  stream: Pick<TaskStream, 'journal' | 'count' | 'hasEvent' | 'slice'>,
): number {
  const { journal, count } = stream;
  if (loneUnseenAsk(journal)?.number !== count || !stream.hasEvent(count)) return 0;
  const { event } = decodeEvents(stream.slice(count - 1))[0]!;
  return event.case === 'waitOpened' && !event.value.concurrent
    ? Number(event.value.atMs) + SUSPENSION_MS
    : 0;
}

/** The question of a wait, if one of its events is in memory. */
export function questionIn(
  stream: Pick<TaskStream, 'hasEvent' | 'slice'>,
  wait: TaskWait,
): Question | undefined {
  const number = [wait.number, ...wait.questionNumbers].find((one) => stream.hasEvent(one));
  const event = number ? decodeEvents(stream.slice(number - 1, number))[0]!.event : undefined;
  if (event?.case === 'question') return event.value;
  if (event?.case !== 'waitOpened') return undefined;
  const { id: step, question: content, schema, inputName, answerers, atMs, durationMs } = event.value;
  const times = { atMs, timeoutAtMs: durationMs === undefined ? 0n : atMs + durationMs };
  return create(QuestionSchema, {
    content,
    step,
    schema,
    inputName,
    answerers,
    ...times,
    openedNumber: wait.number,
  });
}

/** When a suspended task continues without an input, in Unix milliseconds; otherwise `Infinity`. */
export function timeoutOf(state: StateView, slot: number): number {
  if (state.tasks.state[slot] !== State.suspended || !state.hasSteps(slot)) return Infinity;
  const { journal } = state.streams.get(slot)!;
  if (shownWait(journal)) return nextTimeOf(journal);
  return Number(openQuestion(state, slot)?.question.timeoutAtMs ?? 0) || Infinity;
}

/** The sleep of a task that is delayed for that reason. */
export function openSleep(state: StateView, slot: number, now: number): Wait | undefined {
  const isDelayed = state.tasks.state[slot] === State.queued && state.tasks.notBefore[slot]! > now;
  const event = isDelayed ? waitEventOf(state, slot) : undefined;
  if (event?.case !== 'wait') return undefined;
  // If the clock was set back, a wake or an early input has a time in the future too.
  const { untilMs, woken, inputNumber } = event.value;
  return untilMs > now && !woken && inputNumber === 0 ? event.value : undefined;
}

/** Whether the task is delayed because its handler awaits sub-tasks. It may also sleep. */
export function awaitsSubtasks({ tasks, streams }: StateView, slot: number, now: number): boolean {
  const isDelayed = tasks.state[slot] === State.queued && tasks.notBefore[slot]! > now;
  return isDelayed && streams.get(slot)?.ledger?.awaitsSubtasks === true;
}

function waitEventOf({ streams }: StateView, slot: number): StreamEvent['event'] | undefined {
  const stream = streams.get(slot);
  if (!stream || stream.waitNumber === 0) return undefined;
  return decodeEvents(stream.slice(stream.waitNumber - 1, stream.waitNumber))[0]!.event;
}
