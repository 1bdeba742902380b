/** Who may decide on a tool call, and who has decided. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { shared } from '../base/brand.ts';
import type { Job } from '../job/job.ts';
import type { TaskContext } from '../job/task-context.ts';
import { checkContext } from '../job/job.ts';
import type { Scope } from '../steps/scope.ts';
import type { Sender } from '../steps/senders.ts';

/** A tool call that needs an approval. */
export interface ApprovalRequest {
  readonly tool: string;
  readonly toolCallId: string;
  readonly arguments: unknown;
}

/** The decision on a tool call. */
export interface ToolDecision extends ApprovalRequest, Sender {
  readonly approved: boolean;
  /** Empty if the answer has none. */
  readonly reason: string;
}

/** The `answerers` of `ask`, or a function that returns them for a tool call. `['*']` is anyone. */
export type Answerers = readonly string[] | ((call: ApprovalRequest) => readonly string[]);

interface Asker {
  readonly job: Job;
  readonly options: { readonly answerers?: Answerers | undefined };
}

const outerAgent = shared('outerAgent', () => new AsyncLocalStorage<Asker>());
const decisions = shared('toolDecisions', () => new WeakMap<Scope, ToolDecision[]>());

/** The agent's own answerers, or else those of the agent in whose tool it runs. */
export function answerersOf({ job, options }: Asker): Answerers | undefined {
  const outer = outerAgent.getStore();
  return options.answerers ?? (outer?.job === job ? outer.options.answerers : undefined);
}

/** Runs a tool of the agent. */
export function passingOnAnswerers<T>(agent: Asker, body: () => T): T {
  const answerers = answerersOf(agent);
  return answerers === undefined ? body() : outerAgent.run({ job: agent.job, options: { answerers } }, body);
}

/** Keeps a decision for {@link approvals}. */
export function noteDecision({ scope }: Job, decision: ToolDecision): void {
  decisions.set(scope, [...(decisions.get(scope) ?? []), decision]);
}

/**
 * The decisions on tool calls so far, with who has answered and when. In a tool, pass `toolStep().context`. Decisions
 * inside a step are listed only inside that step, because later runs skip its body.
 */
export function approvals(context: TaskContext): ToolDecision[] {
  checkContext(context);
  const visibleIn = (scope: Scope | undefined): ToolDecision[] =>
    scope ? [...visibleIn(scope.outer), ...(decisions.get(scope) ?? [])] : [];
  return visibleIn(context.scope);
}
