/** Decides what a model call adds to the task's output. */
import { TURN_ID } from '../../../core/chat-turn.ts';
import { shared } from '../../brand.ts';
import type { Chunk } from '../../chat/parts/message.ts';
import { OUTPUT_HEADER, PARTS } from '../../chat/parts/output.ts';
import type { Job } from '../../job.ts';
import { defaultsOf } from '../../steps/handler-options.ts';
import type { Scope } from '../../steps/scope.ts';
import type { Output } from '../options.ts';
import type { Agent } from '../steps.ts';
import { runningTool } from '../tool-step.ts';

/** A turn of an agent, which knows how to emit its chunks. */
export interface ChunkSource {
  /** Where the agent runs. */
  readonly scope: Scope;
  write(chunk: Chunk): Promise<unknown>;
}

/** Emits the UI message stream of a handler. */
export interface Relay {
  /** Returns an id for a model's text or reasoning that no other response has. The page gets the original id. */
  uniqueId(id: string, step: string): string;
  /** Call with a chunk of an agent before the handler's stream has it. */
  announce(chunk: Chunk, source: ChunkSource): void;
}

/** The jobs whose handlers give their own UI message stream. */
export const relays = shared('relays', () => new WeakMap<Job, Relay>());

/** The output of a model call that the caller makes. */
export function outputOf({ job, options: { output } }: Agent): Output {
  if (relays.has(job)) return 'none';
  if (output !== undefined) return output;
  if (runningTool.getStore()?.context === job) return 'none';
  return job.task!.headers[OUTPUT_HEADER] === PARTS ? 'parts' : 'text';
}

/** Whether a call of `generateText` requests a stream, so that readers get its text as it arrives. */
export function forcesStream(agent: Agent): boolean {
  const { job, options } = agent;
  const { stream = defaultsOf(job.currentRun.deps, job.isOrdered).stream } = options;
  const output = outputOf(agent);
  if (output === 'none') return false;
  return (
    stream === 'always' || options.output !== undefined || output === 'parts' || TURN_ID.test(job.task!.id)
  );
}
