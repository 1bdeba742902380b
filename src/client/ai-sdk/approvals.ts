/** Turns the AI SDK's requests for approval into questions of the task. */
import type * as ai from 'ai';
import type { ToolApprovalStatus, ToolSet } from 'ai';
import { messageOf } from '../../std/errors.ts';
import { piecesOf, QUESTION_LINK } from '../chat/parts/output.ts';
import { senderOf } from '../steps/senders.ts';
import { checkedAnswerers } from '../steps/waits/answerers.ts';
import type { ApprovalRequest } from './approvers.ts';
import { answerersOf, noteDecision } from './approvers.ts';
import { decide } from './hook-steps.ts';
import { outputOf, relays } from './output/mode.ts';
import type { RecordedQuestion } from './recorded-questions.ts';
import { decisionOf, isRefusal, questionOf, recordedQuestion } from './recorded-questions.ts';
import type { AgentRun } from './runs.ts';
import { recordOf, refuse } from './steps.ts';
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

async function approve(
  run: AgentRun,
  call: ToolCall,
  policy: ToolApprovalStatus | Decision,
): Promise<ToolApprovalStatus> {
  const status = await decideCall(run, call, policy);
  if (run.background.hasOpenCalls) await run.background.decided();
  return status;
}

/** Every call passes here in the order of the response, so its key is the same in every run. */
async function decideCall(
  run: AgentRun,
  call: ToolCall,
  policy: ToolApprovalStatus | Decision,
): Promise<ToolApprovalStatus> {
  const { toolName: tool, input } = call;
  const toolCallId = run.reserveKey(call.toolCallId, input);
  try {
    const status = await statusFor(run, `needs-approval:${tool}`, toolCallId, policy);
    if (typeOf(status) === 'denied') return status;
    const request = { tool, toolCallId, arguments: input };
    const isNeeded = typeOf(status) === 'user-approval';
    // Example: a clerk refuses a refund, for which the new code no longer asks.
    const recorded = recordedQuestion(run.agent.job, request);
    if (!isNeeded && !recorded) return status;
    await showQuestion(run, call, toolCallId, typeof status === 'object' ? status?.reason : undefined);
    // Unlike a refusal, an approval does not apply to other arguments or answerers, unless the tool has finished.
    const stands = isRefusal(recorded) || !isNeeded || recordOf(run.agent.job, `tool:${tool}`, toolCallId);
    const decision = await ask(run, request, stands ? recorded : undefined);
    if (typeOf(decision) === 'denied') run.refusals.set(input, recorded?.number ?? Infinity);
    return decision;
  } catch (error) {
    run.noteFailure(error);
    throw error;
  }
}

/** A function's decision is recorded, so that no later run executes a refused call, even if that function is gone. */
async function statusFor(
  run: AgentRun,
  name: string,
  key: string,
  policy: ToolApprovalStatus | Decision,
): Promise<ToolApprovalStatus> {
  if (typeof policy === 'function')
    return decide(run, name, key, async () => (await policy()) ?? 'not-applicable');
  if (!recordOf(run.agent.job, name, key)) return policy;
  const recorded = await decide(run, name, key, () => policy);
  return typeOf(recorded) === 'denied' ? recorded : policy;
}

function typeOf(status: ToolApprovalStatus): Extract<ToolApprovalStatus, string | undefined> {
  return typeof status === 'object' ? status?.type : status;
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
  call: ApprovalRequest,
  recorded: RecordedQuestion | undefined,
): Promise<ToolApprovalStatus> {
  const { job } = run.agent;
  const { question, answerers } = recorded ?? {
    question: questionOf(call),
    answerers: answerersFor(run, call),
  };
  const asked = job.ask(question, {
    answer: ANSWER_SCHEMA,
    answerers: answerers?.length ? answerers : undefined,
  });
  const { approved, reason } = decisionOf(await asked);
  noteDecision(job, { ...call, ...senderOf(asked), approved, reason });
  return { type: approved ? 'approved' : 'denied', ...(reason !== '' && { reason }) };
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
