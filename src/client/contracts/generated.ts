/** Records what a schema generates, such as a random id or the time as a default, so that every run gets the same value. */
import { create, toBinary } from '@bufbuild/protobuf';
import { decode } from '../../wire/codec/decode.ts';
import { StepState } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { ContentSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { andThen } from '../async/guarded.ts';
import type { Schema, Validation } from '../values/schema.ts';
import { isStandardSchema } from '../values/schema.ts';
import type { Patch } from './patches.ts';
import { merged, patched, patchOf } from './patches.ts';

/** Beyond this, a schema has restructured the value, so only the parts that differ between two validations are recorded. */
const MAX_ADDED_CHARS = 16_384;

interface RecordingRun {
  readonly journal: {
    readonly progressNumber: number;
    readonly steps: ReadonlyMap<string, { readonly parts: readonly Uint8Array[] }>;
  };
  readonly recorder: {
    step(step: { id: string; name: string; state: StepState; subtask: boolean; result: Uint8Array }): unknown;
  };
}

/**
 * Wraps a schema for one value of a task. Nothing tells a constant default from a clock that has not advanced yet, so all
 * added parts are recorded. The record is written only if the handler makes a call.
 *
 * @param name `input`, or the event number of an answer
 */
export function recording<S extends Schema | undefined>(
  schema: S,
  name: string,
  open: () => RecordingRun,
): S {
  if (!isStandardSchema(schema)) return schema;
  const standard = schema['~standard'];
  // No call has this scope, so workers that don't know the record ignore it.
  const id = `generated/${name}`;

  function repeatable(given: unknown, parsed: unknown): Validation | Promise<Validation> {
    const { journal, recorder } = open();
    const stored = patchIn(journal.steps.get(id)?.parts);
    // A deployment that adds a constant default must not write to the journals of all unfinished tasks.
    const isNew = stored === undefined && (name !== 'input' || journal.progressNumber === 0);
    const added = isNew ? patchOf(parsed, given, 'added') : undefined;
    const known = added && JSON.stringify(added).length <= MAX_ADDED_CHARS ? added : stored;
    const value = patched(parsed, stored);
    const record = (patch: Patch | undefined): Validation | Promise<Validation> => {
      if (patch === stored) return { value };
      const content = create(ContentSchema, { value: { case: 'json', value: JSON.stringify(patch) } });
      const step = { id, name: 'generated', state: StepState.SUCCEEDED, subtask: true };
      return andThen(recorder.step({ ...step, result: toBinary(ContentSchema, content) }), () => ({ value }));
    };
    if (JSON.stringify(patchOf(value, given, 'different')) === JSON.stringify(known)) return record(known);
    return andThen(standard.validate(given), (again: Validation) =>
      again.issues
        ? record(known)
        : record(merged(known, patchOf(value, patched(again.value, known), 'different'))),
    );
  }

  const validate = (given: unknown): Validation | Promise<Validation> =>
    andThen(standard.validate(given), (first: Validation) =>
      first.issues || !patchOf(first.value, given, 'different') ? first : repeatable(given, first.value),
    );
  return { '~standard': { validate, jsonSchema: standard.jsonSchema } } as S;
}

function patchIn(parts: readonly Uint8Array[] | undefined): Patch | undefined {
  return parts && (JSON.parse(decode(ContentSchema, Buffer.concat(parts)).value.value as string) as Patch);
}
