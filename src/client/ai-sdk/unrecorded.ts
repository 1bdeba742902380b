/** Warns about the parts of a program that the adapter can't record. */
import { channel } from 'node:diagnostics_channel';
import type { ToolSet } from 'ai';
import { AI_SDK_TELEMETRY_TRACING_CHANNEL } from 'ai';
import { shared } from '../brand.ts';
import type { Job } from '../job.ts';
import { isOwnJob } from '../job.ts';
import { variablesAround } from './closure-variables.ts';
import { changedVariable } from './closures.ts';
import type { AgentRun } from './runs.ts';
import { declaredNames } from './state.ts';
import { warn } from './steps.ts';
import { runningTool } from './tool-step.ts';

/** The `execute` functions that run as steps. */
export const recordedTools = shared('recordedTools', () => new WeakSet<object>());

/** The options of the run for which each tool was last checked, because a run may call a tool many times. */
const lastChecks = new WeakMap<object, object>();

const starts = channel(`tracing:${AI_SDK_TELEMETRY_TRACING_CHANNEL}:start`);
let watchers = 0;

/** Call with the tools of a run. */
export function checkTools(job: Job, tools: ToolSet = {}): void {
  const [name] =
    Object.entries(tools).find(([, { execute }]) => execute && !recordedTools.has(execute)) ?? [];
  if (name !== undefined)
    warn(
      job,
      `the tool ${JSON.stringify(name)} is no step, so it may run again, and can't ask for an approval; pass all settings of its agent through durable()`,
    );
}

/** Call when a run skips a finished tool. */
export function checkClosure(
  { agent, contexts }: AgentRun,
  step: string,
  execute: (...args: never[]) => unknown,
): void {
  if (agent.options.state === false || lastChecks.get(execute) === agent.options) return;
  lastChecks.set(execute, agent.options);
  const variables = variablesAround(execute);
  const name = changedVariable(execute, declaredNames(agent, contexts, variables), variables);
  if (name !== undefined)
    warn(
      agent.job,
      `${step} changes the variable ${name}, but this run skips that step; keep the value in an object, and pass that as the option state of durable(), or pass state: false if the task does not need the value`,
    );
}

/** Runs the body of a tool, and checks the tools of the agents that it starts. */
export async function watchingAgents<T>(body: () => Promise<T>): Promise<T> {
  if (watchers++ === 0) starts.subscribe(onStart);
  try {
    return await body();
  } finally {
    if (--watchers === 0) starts.unsubscribe(onStart);
  }
}

function onStart(message: unknown): void {
  const { type, event } = message as { type: string; event: { tools?: ToolSet } };
  const step = runningTool.getStore();
  if (step && isOwnJob(step.context) && (type === 'generateText' || type === 'streamText'))
    checkTools(step.context, event.tools);
}
