/** Chooses among the early inputs of a task by their senders. Pure. */
import type { Sender } from '../answerers.ts';
import { mayAnswer } from '../answerers.ts';
import type { EarlyInput, TaskWait } from './task-waits.ts';
import { inputHash } from './tree-ledger.ts';

/** The early inputs that a wait may take, oldest first. Copies are listed too, because the schema may refuse the first. */
export function inputsFor(
  inputs: readonly EarlyInput[],
  { inputName, answerers }: Pick<TaskWait, 'inputName' | 'answerers'>,
): EarlyInput[] {
  return inputs.filter(({ name, sender }) => name === inputName && mayAnswer(answerers, sender));
}

/** The early inputs without the taken ones, and without the copies that other senders have sent of those. */
export function withoutTaken(inputs: readonly EarlyInput[], taken: readonly EarlyInput[]): EarlyInput[] {
  const keys = new Set(taken.map(keyOf));
  return inputs.filter((input) => !keys.has(keyOf(input)));
}

/**
 * The id under which a task stores an input. If an early input of another sender has the id, the task keeps both, because
 * only a later wait says which of the senders may answer.
 */
export function storedId(inputs: readonly EarlyInput[], id: string, sender: Sender | undefined): string {
  const earlier = inputs.find((input) => input.id === id);
  if (!sender || !earlier?.sender || earlier.sender.name === sender.name) return id;
  return storedId(inputs, id + idSuffix(sender), sender);
}

/** Makes an id that another sender has used distinct. */
export function idSuffix({ name }: Sender): string {
  return `#${inputHash(name).toString(16)}`;
}

/** Equal for the copies of one input. */
function keyOf({ name, id, sender }: EarlyInput): string {
  const suffix = sender && id.includes('#') ? idSuffix(sender) : undefined;
  return JSON.stringify([name, suffix && id.endsWith(suffix) ? id.slice(0, -suffix.length) : id]);
}
