import { invalid } from '../../std/errors.ts';
import type { TaskState } from '../../wire/gen/compat/a2a_pb.ts';
import { TaskStateSchema } from '../../wire/gen/compat/a2a_pb.ts';

/** A filter must fit into a message to another broker. */
const MAX_ENTRIES = 1000;
const MAX_ENTRY_BYTES = 1024;

/** Validates a filter of a request. @throws HubError `invalid`, naming the field. */
export function filterOf(field: string, values: readonly string[]): ReadonlySet<string> {
  if (values.length > MAX_ENTRIES || values.some((value) => Buffer.byteLength(value) > MAX_ENTRY_BYTES))
    throw invalid(field, `must have at most ${MAX_ENTRIES} entries of at most ${MAX_ENTRY_BYTES} bytes`);
  return new Set(values);
}

/** Validates the field `states`. @throws HubError `invalid`. */
export function stateFilterOf(states: readonly TaskState[]): ReadonlySet<TaskState> {
  const unknown = states.find((state) => !TaskStateSchema.value[state]);
  if (unknown !== undefined) throw invalid('states', `has the unknown state ${unknown}`);
  return new Set(states);
}

/** Whether a value passes a filter. An empty filter lets everything pass. */
export function matches<T>(filter: ReadonlySet<T>, value: T): boolean {
  return filter.size === 0 || filter.has(value);
}
