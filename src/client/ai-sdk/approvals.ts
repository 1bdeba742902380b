/** Turns the AI SDK's requests for approval into questions of the task. */
import type * as ai from 'ai';
import type { ToolApprovalStatus, ToolSet } from 'ai';
import type { Job } from '../job.ts';
import { decide } from './decisions.ts';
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
    return isQuestion ? await ask(run.agent.job, { ...call, toolCallId }) : status;
  } catch (error) {
    run.noteFailure(error);
    throw error;
  }
}

async function ask(job: Job, { toolName: tool, toolCallId, input }: ToolCall): Promise<ToolApprovalStatus> {
  if (job.scope.depth > 0 && !job.isOrdered)
    refuse(job, `the tool ${JSON.stringify(tool)} needs approval inside a step; run its agent as a sub-task`);
  const question = { type: 'tool-approval', tool, toolCallId, arguments: input };
  const answer: unknown = await job.ask(question, { answer: ANSWER_SCHEMA });
  const { approved, reason } = isObject(answer) ? answer : { approved: answer, reason: '' };
  return {
    type: approved === true ? 'approved' : 'denied',
    ...(typeof reason === 'string' && reason !== '' && { reason }),
  };
}
