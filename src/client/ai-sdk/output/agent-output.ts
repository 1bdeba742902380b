/** Connects the settings of an agent with the task's output. */
import type { StepResult, StreamTextOnChunkCallback, StreamTextTransform, ToolSet } from 'ai';
import { TURN_ID } from '../../../core/chat-turn.ts';
import { piecesOf } from '../../chat/parts/output.ts';
import { PermanentError } from '../../failures.ts';
import type { Turn } from '../model-step.ts';
import type { ModelResponse } from '../response.ts';
import { textOf } from '../response.ts';
import type { Agent } from '../steps.ts';
import { warn } from '../steps.ts';
import { isForBrowser, remainingChunksOf } from './chunks.ts';
import { outputOf, relays } from './mode.ts';
import { newTap } from './tapped-turn.ts';

/** For one call of `durable`. A stream that may have transforms gets a tap at its end; other responses come from their steps. */
export class AgentOutput {
  /** Whether a stream has used {@link transform}. The program may have replaced that setting. */
  hasTransform = false;
  latestTurn: Turn | undefined;
  /** Those of the latest run. */
  tools: ToolSet = {};
  private readonly agent: Agent;
  private hasText = false;
  /** The responses that their steps have emitted: their texts, and by their ids whether they have all parts. */
  private readonly texts = new Set<string>();
  private readonly hasParts = new Map<unknown, boolean>();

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
  emitted(response: ModelResponse, hasParts: boolean): void {
    this.texts.add(textOf(response));
    this.hasParts.set(response.response?.id, hasParts);
  }

  /** Call when the tools of a turn have ended. */
  turnEnded(step: StepResult<ToolSet>): void {
    const { job } = this.agent;
    this.checkBrowserCalls(step);
    const hasParts = this.hasParts.get(step.response.id);
    if (hasParts === undefined || step.finishReason === 'error') return;
    if (!this.texts.has(step.content.map((part) => (part.type === 'text' ? part.text : '')).join('')))
      warn(
        job,
        "experimental_transform has changed the text, but not the task's output; pass that setting through durable()",
      );
    if (hasParts)
      for (const value of remainingChunksOf(step, this.tools).flatMap(piecesOf))
        void job.relay(job.scope, value);
  }

  /** A page that gets only text would show an empty answer, unless the handler gives another one. */
  private checkBrowserCalls({ toolCalls, text }: StepResult<ToolSet>): void {
    const { job } = this.agent;
    this.hasText ||= text !== '';
    const call = toolCalls.find((one) => isForBrowser(one, this.tools));
    if (call === undefined || this.hasText || !TURN_ID.test(job.task!.id) || outputOf(this.agent) !== 'text')
      return;
    const error = new PermanentError(
      `the tool ${JSON.stringify(call.toolName)} has no execute; to run it in the browser, give the chat route the option parts`,
    );
    job.scope.streamFailure ??= { error, overridesResult: false };
  }
}
