/** Applies the schema and the answerers of a wait to a batch, in both replay versions. */
import { standingRefusal } from '../../../core/answerers.ts';
import { inputsFor, withoutTaken } from '../../../core/shard/early-inputs.ts';
import type { EarlyInput, TaskWait } from '../../../core/shard/task-waits.ts';
import { textAsJson } from '../../../wire/native/streams/taken-content.ts';
import type { Validation } from './answer-check.ts';
import { ignoredKeywords } from './answer-check.ts';
import type { EventBatch } from './event-batch.ts';

/** Throws like {@link ignoredKeywords}. */
export function admitSchema(batch: EventBatch, schema: string, isReopened = false): void {
  const [first] = ignoredKeywords(schema, !batch.journal.header, isReopened);
  batch.ignoredKeyword ??= first?.split('/').at(-1);
}

/** The early inputs that a wait may take. Warns if it leaves one because its sender is only the requester. */
export function arrivedFor(batch: EventBatch, wait: Pick<TaskWait, 'inputName' | 'answerers'>): EarlyInput[] {
  const { earlyInputs } = batch.journal;
  for (const { name, number, sender } of earlyInputs) {
    const why = name === wait.inputName && standingRefusal(wait.answerers, sender);
    if (!why) continue;
    const message = `a wait has left the requester's early input (event ${number}); ${why}`;
    batch.notify({ kind: 'input', message });
    break;
  }
  return inputsFor(earlyInputs, wait);
}

/** Takes the first `count` of these early inputs that match the schema. Drops the others before them, with a warning. */
export function takeMatching(
  batch: EventBatch,
  arrived: readonly EarlyInput[],
  schema: string,
  count: number,
): EarlyInput[] {
  const taken: EarlyInput[] = [];
  const dropped: number[] = [];
  let reason: string | undefined;
  for (const input of arrived) {
    if (taken.length === count) break;
    const isCopy = withoutTaken([input], taken).length === 0;
    if (isCopy) continue;
    const validation: Validation =
      schema === ''
        ? { isJson: false }
        : batch.checks.validate(batch.slot, input.number, schema, !batch.journal.header);
    if (!('refusal' in validation)) {
      taken.push({ ...input, isJson: validation.isJson });
      if (validation.warning) batch.notify({ kind: 'input', message: validation.warning });
    } else if (validation.isUndecided) {
      const message = `the early input ${JSON.stringify(input.name)} (event ${input.number}) is kept for a later wait: ${validation.refusal}`;
      batch.notify({ kind: 'input', message });
    } else {
      dropped.push(input.number);
      reason ??= validation.refusal;
    }
  }
  const earlyInputs = withoutTaken(batch.journal.earlyInputs, taken).filter(
    ({ number }) => !dropped.includes(number),
  );
  const others = new Set([...dropped, ...[...earlyInputs, ...taken].map(({ number }) => number)]);
  for (const { name, number } of batch.journal.earlyInputs.filter((input) => !others.has(input.number))) {
    const message = `the early input ${JSON.stringify(name)} (event ${number}) was dropped as a retry, because a wait took another sender's input with the same id and content; if both must count, send it again with another id`;
    batch.notify({ kind: 'input', message });
  }
  batch.update({ earlyInputs });
  if (reason !== undefined) {
    const message = `the early input ${JSON.stringify(arrived[0]!.name)} (event ${dropped.join(', ')}) was dropped, because it does not match the schema: ${reason}`;
    batch.notify({ kind: 'input', message });
  }
  return taken;
}

/**
 * The number of the event from which a worker of replay version 1 reads a taken input. Such a worker reads that event as it
 * is, so a text that counts as JSON is written again. The id stays with the first event.
 */
export function eventForVersion1(batch: EventBatch, { number, isJson }: EarlyInput): number {
  if (!isJson) return number;
  const input = batch.checks.input(batch.slot, number);
  batch.addEarlyInput({
    case: 'earlyInput',
    value: { ...input, id: '', content: textAsJson(input.content!) },
  });
  return batch.count;
}
