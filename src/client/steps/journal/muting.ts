/** Decides which chunks readers have from an earlier run, in replay version 2. Pure. */
import type { StreamEvent } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { countOf } from './chunks.ts';
import type { SuspendedAt } from './progress.ts';

/** Readers have the output of a scope up to this suspension. */
export type Muting = SuspendedAt;

/** The muting of each scope that was running at the last suspension whose output readers keep. */
export function foldMuting(
  events: readonly StreamEvent[],
  eventCount: number,
  continuesAttempt: boolean,
): Map<string, Muting> {
  let isKept = continuesAttempt;
  let number = eventCount;
  const restarted = new Set<string>();
  for (const stored of events.toReversed()) {
    const { event } = stored;
    // A handler that has used `suspend` knows from its inputs what it has emitted.
    if (event.case === 'question' && event.value.step === '') break;
    isKept ||= event.case === 'question';
    if (event.case === 'step' && event.value.restartsOutput) restarted.add(event.value.id);
    if (event.case === 'suspended' && isKept) {
      const scopes = event.value.scopes.filter(({ scope }) => !restarted.has(scope));
      return new Map(scopes.map(({ scope, position }) => [scope, { position, number }]));
    }
    number -= countOf(stored);
  }
  return new Map();
}

/** Whether readers lack what a scope emits after its outcome number `handed`, which this event has recorded. */
export function endsMuting({ position, number }: Muting, handed: number, recordedAt = 0): boolean {
  return handed > position || recordedAt > number;
}
