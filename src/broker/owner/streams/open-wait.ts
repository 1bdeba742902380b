import type { StateView } from '../../../core/shard/state-view.ts';
import { State } from '../../../core/shard/task-table.ts';
import type { Question, StreamEvent, Wait } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { decodeEvents } from '../../../wire/native/streams/stream-events.ts';

/** The question of a suspended task, and its event number. */
export function openQuestion(
  state: StateView,
  slot: number,
): { question: Question; number: number } | undefined {
  const event = state.tasks.state[slot] === State.suspended ? waitEventOf(state, slot) : undefined;
  if (event?.case !== 'question') return undefined;
  return { question: event.value, number: state.streams.get(slot)!.waitNumber };
}

/** When the question of a suspended task times out, in Unix milliseconds; otherwise `Infinity`. */
export function timeoutOf(state: StateView, slot: number): number {
  if (state.tasks.state[slot] !== State.suspended || !state.hasSteps(slot)) return Infinity;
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

function waitEventOf({ streams }: StateView, slot: number): StreamEvent['event'] | undefined {
  const stream = streams.get(slot);
  if (!stream || stream.waitNumber === 0) return undefined;
  return decodeEvents(stream.slice(stream.waitNumber - 1, stream.waitNumber))[0]!.event;
}
