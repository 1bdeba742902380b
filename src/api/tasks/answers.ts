import { create } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import type { Sender, Standing } from '../../core/answerers.ts';
import { checkAnswerers, mayAnswer, standingRefusal } from '../../core/answerers.ts';
import { bareName } from '../../core/namespace.ts';
import { promised } from '../../std/done.ts';
import { toHubError } from '../../std/errors.ts';
import type {
  GetTaskResponse,
  SendInputRequest,
  SendInputResponse,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { InputSender } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { InputSenderSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';

/** The caller as the sender of an input. */
export function senderOf(
  { principal: { name, groups, unknownGroups } }: Caller,
  standing: Standing,
): InputSender {
  return create(InputSenderSchema, {
    ...standing,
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
  standing: Standing,
): Promise<SendInputResponse> {
  const sender = senderOf(caller, standing);
  const response = await promised<SendInputResponse>((done) =>
    inputs.send({ ...request, sender }, done),
  ).catch((thrown: unknown) => {
    const error = toHubError(thrown);
    if (error.code === 'permission') caller.refuse(error, auditedTask(request));
    throw error;
  });
  return caller.audited('sendInput', auditTarget(request, response), () => Promise.resolve(response));
}

/** Sets `is_answerer` and `answer_refusal`. @throws HubError `invalid` if a pattern is malformed. */
export function markAnswerer(response: GetTaskResponse, answerers: readonly string[], sender: Sender): void {
  checkAnswerers(answerers);
  const why = standingRefusal(answerers, sender);
  response.isAnswerer = mayAnswer(answerers, sender);
  response.answerRefusal = why ? `${sender.name} may not answer this question; ${why}` : '';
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
