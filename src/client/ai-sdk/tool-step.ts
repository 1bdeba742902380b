import { AsyncLocalStorage } from 'node:async_hooks';
import { HubError } from '../../std/errors.ts';
import { shared } from '../base/brand.ts';
import type { TaskContext } from '../job/task-context.ts';
import type { RunningStep } from '../steps/context.ts';

/** What a tool knows about its step. */
export interface ToolStep extends RunningStep {
  /** The context of the handler, for waits, sub-tasks and inner steps. */
  readonly context: TaskContext;
}

/** The tool that is running. The handlers of other tasks may inherit it, so compare its context. */
export const runningTool = shared('runningTool', () => new AsyncLocalStorage<ToolStep>());

/** The step of the calling tool. @throws HubError `precondition` outside a tool of a durable agent. */
export function toolStep(): ToolStep {
  const step = runningTool.getStore();
  if (step !== undefined) return step;
  throw new HubError('precondition', 'toolStep() works only in a tool whose settings have passed durable()');
}

/** Runs a function of the program in its step. An agent inside that function emits no text. */
export function runAsTool<T>(context: TaskContext, step: RunningStep, body: () => T): T {
  const tool: ToolStep = {
    context,
    idempotencyKey: step.idempotencyKey,
    signal: step.signal,
    // The step notices whether these are read.
    get attempt() {
      return step.attempt;
    },
    get isLastAttempt() {
      return step.isLastAttempt;
    },
  };
  return runningTool.run(tool, body);
}
