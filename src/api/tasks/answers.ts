import { create } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import { checkAnswerers, mayAnswer } from '../../core/answerers.ts';
import { bareName } from '../../core/namespace.ts';
import { promised } from '../../std/done.ts';
import { toHubError } from '../../std/errors.ts';
import type { SendInputRequest, SendInputResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { InputSender } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { InputSenderSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';

/** The caller as the sender of an input. */
export function senderOf({ principal: { name, groups, unknownGroups } }: Caller): InputSender {
  return create(InputSenderSchema, {
    name,
    groups: [...groups],
    hasUnknownGroups: unknownGroups !== undefined,
  });
}

/** Sends an authorized input in the caller's name. Audits the input, or its refusal by the question's answerers. */
export async function sendInputAs(
  caller: Caller,
  inputs: Broker['inputs'],
  request: SendInputRequest,
): Promise<SendInputResponse> {
  const sender = senderOf(caller);
  const response = await promised<SendInputResponse>((done) =>
    inputs.send({ ...request, sender }, done),
  ).catch((thrown: unknown) => {
    const error = toHubError(thrown);
    if (error.code === 'permission') caller.refuse(error, auditedTask(request));
    throw error;
  });
  return caller.audited('sendInput', auditTarget(request, response), () => Promise.resolve(response));
}

/** See `GetTaskResponse.is_answerer`. @throws HubError `invalid` if a pattern is malformed. */
export function isAnswerer(caller: Caller, answerers: readonly string[]): boolean {
  if (answerers.length === 0) return false;
  checkAnswerers(answerers);
  return mayAnswer(answerers, senderOf(caller));
}

/** A task as the audit log names it. The caller chooses the id, so the id is quoted. */
export function auditedTask({ mailbox, taskId }: Pick<SendInputRequest, 'mailbox' | 'taskId'>): string {
  return `task ${JSON.stringify(taskId)} in ${bareName(mailbox)}`;
}

function auditTarget(
  { mailbox, taskId, onBehalfOf }: SendInputRequest,
  { number, duplicate }: SendInputResponse,
): string {
  const event = `${duplicate ? 'duplicate of ' : ''}event ${number}`;
  const user = onBehalfOf === '' ? '' : `, on behalf of ${JSON.stringify(onBehalfOf)}`;
  return `${auditedTask({ mailbox, taskId })}, ${event}${user}`;
}
