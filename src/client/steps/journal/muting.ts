/** Decides which chunks readers have from an earlier run. Pure. */
import type { StreamEvent } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { countOf } from './chunks.ts';

/**
 * Readers have the output of a scope up to this suspension.
 *
 * Example: a handler emits "Checking", and asks a question. After the answer, the replay emits "Checking" again, which
 * readers already have. So the scope's chunks are dropped until it gets an outcome that it lacked at the suspension.
 */
export interface Muting {
  /** How many outcomes the scope had got. */
  readonly position: number;
  /** The event number of the suspension. */
  readonly number: number;
  /** See `Suspended.ended_waits`. */
  readonly endedWaits: readonly string[];
}

/**
 * The muting of each scope that was running at the last suspension whose output readers keep.
 *
 * @param version1Suspensions the numbers of the events that have suspended the task without recording positions
 */
export function foldMuting(
  events: readonly StreamEvent[],
  eventCount: number,
  continuesAttempt: boolean,
  version1Suspensions: ReadonlySet<number>,
): Map<string, Muting> {
  let isKept = continuesAttempt;
  let number = eventCount;
  const restarted = new Set<string>();
  for (const stored of events.toReversed()) {
    const { event } = stored;
    // After `suspend`, a handler continues from its state and inputs instead of repeating its output, so nothing is
    // muted.
    if (event.case === 'question' && event.value.step === '') break;
    // At a new attempt, readers discard only the output since the last question.
    isKept ||= event.case === 'question';
    if (event.case === 'step' && event.value.restartsOutput) restarted.add(event.value.id);
    if (event.case === 'suspended' && isKept) {
      const scopes = event.value.scopes.filter(({ scope }) => !restarted.has(scope));
      const { endedWaits } = event.value;
      return new Map(scopes.map(({ scope, position }) => [scope, { position, number, endedWaits }]));
    }
    // The outcome of a sleep has the number of its suspension, and must end the muting.
    if (version1Suspensions.has(number) && isKept)
      return new Map([['', { position: Infinity, number: number - 1, endedWaits: [] }]]);
    number -= countOf(stored);
  }
  return new Map();
}

/**
 * Whether the scope has passed the suspension, so that its further output is new.
 *
 * @param handed the number of outcomes that the scope has got
 * @param id the call of the last of them
 * @param recordedAt its event number
 */
export function endsMuting(muting: Muting, handed: number, id: string, recordedAt: number): boolean {
  // The position is not reached if the scope leaves out items that an earlier run has finished.
  return handed > muting.position || recordedAt > muting.number || muting.endedWaits.includes(id);
}
