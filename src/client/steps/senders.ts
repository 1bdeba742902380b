/** Who has answered a wait. The sender is no part of the result, because an object around `false` would be truthy. */
import type { Input as WireInput } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { shared } from '../base/brand.ts';
import { invalidField } from '../base/checks.ts';
import { Input } from '../values/content.ts';

/** The sender and the time of an answer, which are the same in every run. */
export type Sender = Pick<Input, 'answeredBy' | 'onBehalfOf' | 'atMs'>;

const inputsByWait = shared('inputsByWait', () => new WeakMap<Promise<unknown>, readonly WireInput[]>());

/** Call when the handler gets the values of these inputs. */
export function noteSenders(wait: Promise<unknown>, inputs: readonly WireInput[]): void {
  inputsByWait.set(wait, inputs);
}

/**
 * Who has sent an answer, and when.
 *
 * @param wait the promise that `ask`, `receive` or `takeInputs` has returned, after it was awaited
 * @param index the position in the list of `takeInputs`
 * @throws HubError `invalid` if the promise has not returned such an answer.
 */
export function senderOf(wait: Promise<unknown>, index = 0): Sender {
  const input = inputsByWait.get(wait)?.[index];
  if (input === undefined)
    throw invalidField(
      'wait',
      'must be a promise of ask(), receive() or takeInputs() that has returned this answer',
    );
  const { answeredBy, onBehalfOf, atMs } = new Input(input);
  return { answeredBy, onBehalfOf, atMs };
}
