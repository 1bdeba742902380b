/** Warns about the parts of a program that the adapter can't record. */
import { channel } from 'node:diagnostics_channel';
import type { ToolSet } from 'ai';
import * as ai from 'ai';
import { shared } from '../base/brand.ts';
import type { Job } from '../job/job.ts';
import { isOwnJob } from '../job/job.ts';
import { warn } from './steps.ts';
import { runningTool } from './tool-step.ts';

/** The `execute` functions that run as steps. */
export const recordedTools = shared('recordedTools', () => new WeakSet<object>());

const starts = channel(`tracing:${ai.AI_SDK_TELEMETRY_TRACING_CHANNEL}:start`);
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
