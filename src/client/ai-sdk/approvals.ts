/** Turns the AI SDK's requests for approval into questions of the task. */
import type * as ai from 'ai';
import type { ToolApprovalStatus, ToolSet } from 'ai';
import { messageOf } from '../../std/errors.ts';
import { piecesOf, QUESTION_LINK } from '../chat/parts/output.ts';
import { senderOf } from '../steps/senders.ts';
import { checkedAnswerers } from '../steps/waits/answerers.ts';
import type { ApprovalRequest } from './approvers.ts';
import { answerersOf, noteDecision } from './approvers.ts';
import { decide } from './decisions.ts';
import { outputOf, relays } from './output/mode.ts';
import type { AgentRun } from './runs.ts';
import { refuse } from './steps.ts';
import { isObject } from './stored-values.ts';
import type { Turns } from './turns.ts';

type Context = Record<string, unknown>;
type ToolCall = Pick<ai.ToolCallPart, 'toolName' | 'toolCallId' | 'input'>;
type ToolPolicy = ai.SingleToolApprovalFunction<unknown, Context, Context>;
type Decision = () => ToolApprovalStatus | PromiseLike<ToolApprovalStatus>;

/** The setting `toolApproval`. */
export type ToolApproval =
  | ai.GenericToolApprovalFunction<ToolSet, never, Context>
  | Readonly<Record<string, ToolApprovalStatus | ToolPolicy>>;

/** A question waits for the transforms of the response, unless they are silent for this long. */
const TAP_SILENCE_MS = 2_000;

const ANSWER_SCHEMA = {
  type: ['boolean', 'object'],
  properties: { approved: { type: 'boolean' }, reason: { type: 'string' } },
  required: ['approved'],
  additionalProperties: false,
};

/** Decides like `given` and the tools' `needsApproval`, but asks the user where they would end the agent's loop. */
export function askingApproval(turns: Turns, tools: ToolSet, given: ToolApproval = {}): ToolApproval {
  const executed = new Map(Object.entries(tools).filter(([, tool]) => tool.execute !== undefined));
  if (typeof given === 'function') {
    return (options) =>
      executed.has(options.toolCall.toolName)
        ? approve(turns.runWithMessages(options.messages), options.toolCall, () => given(options))
        : given(options);
  }
  const policies = new Map(Object.entries(given));
  for (const [toolName, tool] of executed) {
    const policy = policies.get(toolName) ?? policyOf(tool);
    policies.set(toolName, (input, options) => {
      const call = { toolName, toolCallId: options.toolCallId, input };
      return approve(
        turns.runWithMessages(options.messages),
        call,
        typeof policy === 'function' ? () => policy(input, options) : policy,
      );
    });
  }
  return Object.fromEntries(policies);
}

function policyOf({ needsApproval }: ToolSet[string]): ToolApprovalStatus | ToolPolicy {
  const statusOf = (isNeeded = false): ToolApprovalStatus => (isNeeded ? 'user-approval' : 'not-applicable');
  if (typeof needsApproval !== 'function') return statusOf(needsApproval);
  return async (input, { toolCallId, messages, toolContext: context }) =>
    statusOf(await needsApproval(input, { toolCallId, messages, context }));
}

/** Every call passes here in the order of the response, so its key is the same in every run. */
async function approve(
  run: AgentRun,
  call: ToolCall,
  policy: ToolApprovalStatus | Decision,
): Promise<ToolApprovalStatus> {
  const { toolName: tool, input } = call;
  const toolCallId = run.reserveKey(call.toolCallId, input);
  try {
    // If a function decided differently in a later run, a refused call would be executed.
    const status =
      typeof policy === 'function'
        ? await decide(
            run,
            `needs-approval:${tool}`,
            toolCallId,
            async () => (await policy()) ?? 'not-applicable',
          )
        : policy;
    const isQuestion = (typeof status === 'object' ? status?.type : status) === 'user-approval';
    if (!isQuestion) return status;
    await showQuestion(run, call, toolCallId, typeof status === 'object' ? status?.reason : undefined);
    return await ask(run, { ...call, toolCallId });
  } catch (error) {
    run.noteFailure(error);
    throw error;
  }
}

/** Readers get the model's response before the question, and a page learns which of its calls the question is about. */
async function showQuestion(
  run: AgentRun,
  call: ToolCall,
  key: string,
  reason: string | undefined,
): Promise<void> {
  const { agent, tapped } = run;
  const { toolCallId, toolName, input } = call;
  if (tapped) await tapped.whenShown(toolCallId, TAP_SILENCE_MS);
  if (outputOf(agent) !== 'parts' && !(tapped && relays.has(agent.job))) return;
  const chunks = [
    ...(tapped ? [] : [{ type: 'tool-input-available', toolCallId, toolName, input }]),
    { type: QUESTION_LINK, toolCallId, key, reason },
  ];
  for (const value of chunks.flatMap(piecesOf)) void agent.job.relay(agent.job.scope, value);
}

async function ask(
  run: AgentRun,
  { toolName: tool, toolCallId, input }: ToolCall,
): Promise<ToolApprovalStatus> {
  const { job } = run.agent;
  if (job.scope.depth > 0 && !job.isOrdered)
    refuse(job, `the tool ${JSON.stringify(tool)} needs approval inside a step; run its agent as a sub-task`);
  const call = { tool, toolCallId, arguments: input };
  const asked = job.ask(
    { type: 'tool-approval', ...call },
    { answer: ANSWER_SCHEMA, answerers: answerersFor(run, call) },
  );
  const answer = await asked;
  const { approved, reason } = isObject(answer) ? answer : { approved: answer, reason: '' };
  noteDecision(job, {
    ...call,
    ...senderOf(asked),
    approved: approved === true,
    reason: typeof reason === 'string' ? reason : '',
  });
  return {
    type: approved === true ? 'approved' : 'denied',
    ...(typeof reason === 'string' && reason !== '' && { reason }),
  };
}

/** A function that returns nothing must not open the approval to everyone. */
function answerersFor({ agent }: AgentRun, call: ApprovalRequest): readonly string[] | undefined {
  const answerers = answerersOf(agent);
  try {
    return typeof answerers === 'function' ? checkedAnswerers(answerers(call)) : answerers;
  } catch (error) {
    return refuse(
      agent.job,
      `the function answerers has failed for the tool ${JSON.stringify(call.tool)}: ${messageOf(error)}`,
    );
  }
}
