/** Checks the request for an input. Pure. */
import type { HubError } from '../../std/errors.ts';
import { invalid } from '../../std/errors.ts';
import type { SendInputRequest } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { MAX_NAME_BYTES } from '../../wire/native/streams/step-events.ts';
import { MAX_ID_BYTES } from '../../wire/native/tasks/task-scan.ts';

const MAX_USER_BYTES = 512;

/** The error if the request is malformed. */
export function inputRefusal(request: SendInputRequest): HubError | undefined {
  if (Buffer.byteLength(request.inputId) > MAX_ID_BYTES)
    return invalid('input_id', `must have at most ${MAX_ID_BYTES} bytes`);
  return nameRefusal(request) ?? userRefusal(request);
}

function nameRefusal({ name, questionNumber }: SendInputRequest): HubError | undefined {
  if (name === '') return undefined;
  if (Buffer.byteLength(name) > MAX_NAME_BYTES)
    return invalid('name', `must have at most ${MAX_NAME_BYTES} bytes`);
  if (questionNumber !== 0) return invalid('name', 'is not possible with question_number');
  return undefined;
}

function userRefusal({ onBehalfOf }: SendInputRequest): HubError | undefined {
  if (Buffer.byteLength(onBehalfOf) > MAX_USER_BYTES || /\p{Cc}/u.test(onBehalfOf))
    return invalid('on_behalf_of', `must have at most ${MAX_USER_BYTES} bytes, and no control characters`);
  return undefined;
}
