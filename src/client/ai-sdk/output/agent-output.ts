/** Connects the settings of an agent with the task's output. */
import type { StepResult, StreamTextOnChunkCallback, StreamTextTransform, ToolSet } from 'ai';
import { piecesOf } from '../../chat/parts/output.ts';
import type { Turn } from '../model-step.ts';
import type { ModelResponse } from '../response.ts';
import { textOf } from '../response.ts';
import type { Agent } from '../steps.ts';
import { warn } from '../steps.ts';
import { remainingChunksOf } from './chunks.ts';
import { outputOf, relays } from './mode.ts';
import { newTap } from './tapped-turn.ts';

/** For one call of `durable`. A stream that may have transforms gets a tap at its end; other responses come from their steps. */
export class AgentOutput {
  /** Whether a stream has used {@link transform}. The program may have replaced that setting. */
  hasTransform = false;
  latestTurn: Turn | undefined;
  private readonly agent: Agent;
  /** The responses that their steps have emitted: their texts, and their turns by the id of the response. */
  private readonly texts = new Set<string>();
  private readonly turns = new Map<
    unknown,
    { readonly hasParts: boolean; readonly tools: ToolSet | undefined }
  >();

  constructor(agent: Agent) {
    this.agent = agent;
  }

  /** Whether the output needs more of a stream than the model's text. */
  get needsTap(): boolean {
    return outputOf(this.agent) === 'parts' || relays.has(this.agent.job);
  }

  /** The last transform of `streamText`. */
  readonly transform: StreamTextTransform<ToolSet> = ({ tools }) => {
    this.hasTransform = true;
    const tap = newTap(tools, this.latestTurn?.tapped);
    return new TransformStream({
      async transform(part, controller) {
        await tap(part);
        controller.enqueue(part);
      },
    });
  };

  /** The setting `onChunk` for one call of a `ToolLoopAgent`. */
  tapBefore(call: {
    readonly tools?: ToolSet;
    readonly onChunk?: StreamTextOnChunkCallback<ToolSet>;
  }): StreamTextOnChunkCallback<ToolSet> {
    const tap = newTap(call.tools);
    return async (event) => {
      await tap(event.chunk);
      await call.onChunk?.(event);
    };
  }

  /** Call with a response that its step has emitted. */
  emitted(response: ModelResponse, hasParts: boolean, tools: ToolSet | undefined): void {
    this.texts.add(textOf(response));
    this.turns.set(response.response?.id, { hasParts, tools });
  }

  /** Call when the tools of a turn have ended. */
  turnEnded(step: StepResult<ToolSet>): void {
    const { job } = this.agent;
    const turn = this.turns.get(step.response.id);
    if (turn === undefined || step.finishReason === 'error') return;
    if (!this.texts.has(step.content.map((part) => (part.type === 'text' ? part.text : '')).join('')))
      warn(
        job,
        "experimental_transform has changed the text, but not the task's output; pass that setting through durable()",
      );
    if (turn.hasParts)
      for (const value of remainingChunksOf(step, turn.tools).flatMap(piecesOf))
        void job.relay(job.scope, value);
  }
}
