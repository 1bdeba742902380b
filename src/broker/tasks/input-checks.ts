/** Checks the request for an input. Pure. */
import type { TaskStream } from '../../core/shard/task-streams.ts';
import type { HubError } from '../../std/errors.ts';
import { invalid } from '../../std/errors.ts';
import { JOURNAL_LEVEL, SENDER_LEVEL } from '../../wire/feature-level.ts';
import type { SendInputRequest } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { MAX_NAME_BYTES } from '../../wire/native/streams/step-events.ts';
import { decodeEvents } from '../../wire/native/streams/stream-events.ts';
import { MAX_ID_BYTES } from '../../wire/native/tasks/task-scan.ts';
import { featureRefusal } from '../feature-gate.ts';

const MAX_USER_BYTES = 512;

/** The error if the request is malformed, or needs a higher feature level. */
export function inputRefusal(request: SendInputRequest, level: number): HubError | undefined {
  if (Buffer.byteLength(request.inputId) > MAX_ID_BYTES)
    return invalid('input_id', `must have at most ${MAX_ID_BYTES} bytes`);
  return nameRefusal(request, level) ?? userRefusal(request, level);
}

/**
 * Whether another sender has used the request's id for another purpose, in the event with this number. The request is no
 * duplicate then. Otherwise, whoever can guess the id of an approval could suppress the approval.
 */
export function isIdOfOtherInput(
  { sender, name, questionNumber }: SendInputRequest,
  stream: TaskStream | undefined,
  number: number,
): boolean {
  const event = stream?.hasEvent(number)
    ? decodeEvents(stream.slice(number - 1, number))[0]!.event
    : undefined;
  if (event?.case !== 'input' && event?.case !== 'earlyInput') return false;
  if (['', sender?.name].includes(event.value.answeredBy)) return false;
  return event.value.name !== name || questionNumber > number;
}

function nameRefusal({ name, questionNumber }: SendInputRequest, level: number): HubError | undefined {
  if (name === '') return undefined;
  if (Buffer.byteLength(name) > MAX_NAME_BYTES)
    return invalid('name', `must have at most ${MAX_NAME_BYTES} bytes`);
  if (questionNumber !== 0) return invalid('name', 'is not possible with question_number');
  return featureRefusal(level, JOURNAL_LEVEL, 'name');
}

function userRefusal({ onBehalfOf }: SendInputRequest, level: number): HubError | undefined {
  if (onBehalfOf === '') return undefined;
  if (Buffer.byteLength(onBehalfOf) > MAX_USER_BYTES || /\p{Cc}/u.test(onBehalfOf))
    return invalid('on_behalf_of', `must have at most ${MAX_USER_BYTES} bytes, and no control characters`);
  return featureRefusal(level, SENDER_LEVEL, 'on_behalf_of');
}
