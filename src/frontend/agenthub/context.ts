import type { Client } from '../../api/client.ts';
import type { Clock, Random } from '../../std/clock.ts';
import type { CallMetadata } from '../../transport/grpc/call.ts';
import { traceContextOf, TRACEPARENT, TRACESTATE } from '../../wire/native/tasks/trace-context.ts';
import type { Origin } from './events.ts';

/** What the handler of one call works with. */
export interface CallContext {
  readonly client: Client;
  readonly clock: Clock;
  readonly random: Random;
  readonly metadata: CallMetadata;
}

/** The origin of the events that a call causes. */
export function originOf({ clock, metadata }: CallContext): Origin {
  const [parent] = metadata.get(TRACEPARENT);
  const trace = parent === undefined ? undefined : traceContextOf(parent, metadata.get(TRACESTATE)[0]);
  return { atMs: clock.now(), trace };
}
