/** Checks the request for an input. Pure. */
import type { HubError } from '../../std/errors.ts';
import { invalid } from '../../std/errors.ts';
import { JOURNAL_LEVEL, SENDER_LEVEL } from '../../wire/feature-level.ts';
import type { SendInputRequest } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { MAX_NAME_BYTES } from '../../wire/native/streams/step-events.ts';
import { MAX_ID_BYTES } from '../../wire/native/tasks/task-scan.ts';
import { featureRefusal } from '../base/feature-gate.ts';

const MAX_USER_BYTES = 512;

/** The error if the request is malformed, or needs a higher feature level. */
export function inputRefusal(request: SendInputRequest, level: number): HubError | undefined {
  if (Buffer.byteLength(request.inputId) > MAX_ID_BYTES)
    return invalid('input_id', `must have at most ${MAX_ID_BYTES} bytes`);
  return nameRefusal(request, level) ?? userRefusal(request, level) ?? requesterRefusal(request, level);
}

/** A lower level stores no answerers, so no question names the requester, and no sender, so a wait would take the input. */
function requesterRefusal({ sender }: SendInputRequest, level: number): HubError | undefined {
  return sender?.lacksManage
    ? featureRefusal(level, SENDER_LEVEL, 'an input of a caller without "manage"')
    : undefined;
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
