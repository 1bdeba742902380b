import type {
  StreamEvent,
  WaitEnded,
  WaitOpened,
} from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { WaitEnd } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';

/** A wait of replay version 2 that was not withdrawn. */
export interface KnownWait {
  readonly opened: WaitOpened;
  readonly number: number;
  ended?: WaitEnded;
}

/** The waits after these events, by id. */
export function waitsIn(events: readonly StreamEvent[]): Map<string, KnownWait> {
  const waits = new Map<string, KnownWait>();
  for (const [index, { event }] of events.entries()) {
    if (event.case === 'waitOpened') waits.set(event.value.id, { opened: event.value, number: index + 1 });
    else if (event.case === 'waitEnded' && event.value.end === WaitEnd.WITHDRAWN)
      waits.delete(event.value.id);
    else if (event.case === 'waitEnded') waits.get(event.value.id)!.ended = event.value;
  }
  return waits;
}

/** The waits that have not ended. */
export function openWaitsIn(events: readonly StreamEvent[]): KnownWait[] {
  return [...waitsIn(events).values()].filter(({ ended }) => !ended);
}
