/** Fails a task whose agent has a tool that is no step. */
import type { StepResult, ToolSet } from 'ai';
import { shared } from '../base/brand.ts';
import type { Job } from '../job/job.ts';
import { refuse } from './steps.ts';

/** The `execute` functions that run as steps. */
export const recordedTools = shared('recordedTools', () => new WeakSet<object>());

const callsByJob = shared('recordedToolCalls', () => new WeakMap<Job, Set<string>>());

/** Call when a tool call becomes a step. */
export function noteToolCall(job: Job, toolCallId: string): void {
  callsByJob.set(job, (callsByJob.get(job) ?? new Set<string>()).add(toolCallId));
}

/** Call when a turn has ended. Only a call shows whether another `execute` wraps a recorded one, as a tracer does. */
export function checkTools(job: Job, tools: ToolSet, { toolResults }: StepResult<ToolSet>): void {
  for (const { toolName, toolCallId, providerExecuted } of toolResults) {
    const execute = providerExecuted ? undefined : tools[toolName]?.execute;
    if (execute && !recordedTools.has(execute) && !callsByJob.get(job)?.has(toolCallId))
      refuse(
        job,
        `the tool ${JSON.stringify(toolName)} is no step, so each later run would repeat it; pass all settings of its agent through durable()`,
      );
  }
}
