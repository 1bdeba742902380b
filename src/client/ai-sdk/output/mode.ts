/** Decides what a model call adds to the task's output. */
import { TURN_ID } from '../../../core/chat-turn.ts';
import { shared } from '../../base/brand.ts';
import type { Chunk } from '../../chat/parts/message.ts';
import type { Job } from '../../job/job.ts';
import type { Scope } from '../../steps/scope.ts';
import type { Output } from '../options.ts';
import type { Agent } from '../steps.ts';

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
  /** Call with a chunk of an agent before the handler's stream has it. `error` is that of a failed tool call. */
  announce(chunk: Chunk, source: ChunkSource, error: unknown): void;
}

/** The jobs whose handlers give their own UI message stream. */
export const relays = shared('relays', () => new WeakMap<Job, Relay>());

/** What the agent itself emits. */
export function outputOf({ job, options: { output = 'none' } }: Agent): Output {
  return relays.has(job) ? 'none' : output;
}

/** Whether a call of `generateText` requests a stream, so that readers get its text as it arrives. */
export function forcesStream(agent: Agent): boolean {
  const { job, options } = agent;
  return outputOf(agent) !== 'none' && (options.stream !== 'auto' || TURN_ID.test(job.task!.id));
}
