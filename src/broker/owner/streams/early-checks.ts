import type { ShardState } from '../../../core/shard/state.ts';
import type { TaskStream } from '../../../core/shard/task-streams.ts';
import type { Clock } from '../../../std/clock.ts';
import { HubError } from '../../../std/errors.ts';
import type { StreamEvent } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Input } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { decodeEvents } from '../../../wire/native/streams/stream-events.ts';
import { StorageWait } from '../offload/storage-wait.ts';
import type { TaskContents } from '../offload/task-contents.ts';
import type { Validation } from './answer-check.ts';
import { validationOf } from './answer-check.ts';

const RETRY_MS = 1000;
/** After checks of this duration, a write lets other work of the broker run. */
const SLICE_MS = 50;

type Event = StreamEvent['event'];

/** What the tries of one write have found. */
interface Findings {
  /** By event number. `undefined` during the read. */
  readonly events: Map<number, Event | HubError | undefined>;
  /** By schema and event number. */
  readonly validations: Map<string, Map<number, Validation>>;
  busyMs: number;
}

/**
 * Checks early inputs against the schemas of waits. Their events may be uncommitted, sealed or offloaded. The methods then
 * throw StorageWait, and the worker repeats its write. They also throw HubError `corrupt`, or `unavailable` with a delay.
 */
export class EarlyChecks {
  private readonly state: ShardState;
  private readonly contents: TaskContents;
  private readonly clock: Clock;
  private readonly bySlot = new Map<number, Findings>();

  constructor(state: ShardState, contents: TaskContents, clock: Clock) {
    this.state = state;
    this.contents = contents;
    this.clock = clock;
  }

  /** Checks the input with this event number. */
  validate(slot: number, number: number, schema: string, isVersion1: boolean): Validation {
    const findings = this.findingsOf(slot);
    const validations = findings.validations.get(schema) ?? new Map<number, Validation>();
    if (validations.has(number)) return validations.get(number)!;
    if (findings.busyMs > SLICE_MS) {
      findings.busyMs = 0;
      throw new StorageWait('the inputs of the task are being checked');
    }
    const start = this.clock.elapsed();
    const { content } = this.input(slot, number);
    const validation = validationOf(content, schema, isVersion1);
    findings.busyMs += this.clock.elapsed() - start;
    findings.validations.set(schema, validations.set(number, validation));
    findings.events.delete(number);
    return validation;
  }

  /** The input with this event number. */
  input(slot: number, number: number): Input {
    const event = this.event(slot, number);
    if (event.case === 'input' || event.case === 'earlyInput') return event.value;
    throw new HubError('corrupt', 'the journal lacks an early input');
  }

  /** The schema of the wait that this event has opened. */
  schema(slot: number, number: number): string {
    const event = this.event(slot, number);
    if (event.case === 'waitOpened') return event.value.schema;
    throw new HubError('corrupt', 'the journal lacks an open wait');
  }

  /** Call when the write is accepted, or the slot is about to be freed. */
  clear(slot: number): void {
    if (this.bySlot.size > 0) this.bySlot.delete(slot);
  }

  private event(slot: number, number: number): Event {
    const stream = this.state.streams.get(slot);
    if (!stream || stream.count < number) throw new StorageWait('an input of the task is being stored');
    if (stream.hasEvent(number)) return eventIn(stream, number);
    const { events } = this.findingsOf(slot);
    if (!events.has(number)) {
      events.set(number, undefined);
      this.contents.loadEvents(slot, number - 1, (error, loaded) =>
        events.set(number, error ?? eventIn(loaded, number)),
      );
    }
    const event = events.get(number);
    if (event === undefined) throw new StorageWait('an input of the task is being read');
    if (!(event instanceof HubError)) return event;
    events.delete(number);
    throw event.code === 'corrupt'
      ? event
      : new HubError('unavailable', event.message, { retryAfterMs: RETRY_MS });
  }

  private findingsOf(slot: number): Findings {
    if (!this.bySlot.has(slot))
      this.bySlot.set(slot, { events: new Map(), validations: new Map(), busyMs: 0 });
    return this.bySlot.get(slot)!;
  }
}

function eventIn(stream: TaskStream | undefined, number: number): Event {
  return stream?.hasEvent(number)
    ? decodeEvents(stream.slice(number - 1, number))[0]!.event
    : { case: undefined };
}
