/** Turns the AI SDK's requests for approval into questions of the task. */
import type * as ai from 'ai';
import type { ToolApprovalStatus, ToolSet } from 'ai';
import type { Agent } from './agent.ts';
import { refusal } from './agent.ts';

type Context = Record<string, unknown>;
type ToolCall = Pick<ai.ToolCallPart, 'toolName' | 'toolCallId' | 'input'>;
type ToolPolicy = ai.SingleToolApprovalFunction<unknown, Context, Context>;
type Decision = () => ToolApprovalStatus | PromiseLike<ToolApprovalStatus>;

/** The setting `toolApproval`. */
export type ToolApproval =
  | ai.GenericToolApprovalFunction<ToolSet, never, Context>
  | Readonly<Record<string, ToolApprovalStatus | ToolPolicy>>;

/** Decides like `given` and the tools' `needsApproval`, but asks the user where they would end the agent's loop. */
export function askingApproval(agent: Agent, tools: ToolSet, given: ToolApproval = {}): ToolApproval {
  const executed = new Map(Object.entries(tools).filter(([, tool]) => tool.execute !== undefined));
  if (typeof given === 'function') {
    return (options) =>
      executed.has(options.toolCall.toolName)
        ? decide(agent, options.toolCall, () => given(options))
        : given(options);
  }
  const policies = new Map(Object.entries(given));
  for (const [toolName, tool] of executed) {
    const policy = policies.get(toolName) ?? policyOf(tool);
    policies.set(toolName, (input, options) => {
      const call = { toolName, toolCallId: options.toolCallId, input };
      return decide(agent, call, typeof policy === 'function' ? () => policy(input, options) : policy);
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
async function decide(
  agent: Agent,
  call: ToolCall,
  policy: ToolApprovalStatus | Decision,
): Promise<ToolApprovalStatus> {
  const { toolName: tool, input } = call;
  const toolCallId = agent.reserveKey(call.toolCallId, input);
  // If a function decided differently in a later run, a refused call would be executed.
  const status =
    typeof policy === 'function'
      ? await agent.job.step(`needs-approval:${tool}`, async () => (await policy()) ?? 'not-applicable', {
          key: toolCallId,
        })
      : policy;
  if ((typeof status === 'object' ? status?.type : status) !== 'user-approval') return status;
  if (agent.job.scope.depth > 0 && !agent.job.isOrdered)
    throw refusal(
      `the tool ${JSON.stringify(tool)} needs approval inside a step; run its agent as a sub-task`,
    );
  const question = { type: 'tool-approval', tool, toolCallId, arguments: input };
  return (await agent.job.ask(question, { answer: { type: 'boolean' } })) === true ? 'approved' : 'denied';
}
