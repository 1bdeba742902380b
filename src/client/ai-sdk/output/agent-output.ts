/** Connects the settings of an agent with the task's output. */
import type { StepResult, StreamTextOnChunkCallback, StreamTextTransform, ToolSet } from 'ai';
import { TURN_ID } from '../../../core/chat-turn.ts';
import { HubError } from '../../../std/errors.ts';
import { piecesOf } from '../../chat/parts/output.ts';
import type { ModelResponse } from '../response.ts';
import type { Agent } from '../steps.ts';
import type { AgentPart } from './chunks.ts';
import { isForBrowser, remainingChunksOf } from './chunks.ts';
import { outputOf, relays } from './mode.ts';
import type { TappedTurn } from './tapped-turn.ts';

/** The AI SDK copies the fields of a model's `request` to the part `start-step`. */
const TURN_FIELD = 'agenthubTurn';

/** For one call of `durable`. A stream that may have transforms gets a tap at its end; other responses come from their steps. */
export class AgentOutput {
  /** Those of the latest run. */
  tools: ToolSet = {};
  private readonly agent: Agent;
  /** The taps of `streamText` that no run has claimed. The program may have replaced the setting of some streams. */
  private unclaimedTaps = 0;
  /** The turn whose error the AI SDK is deciding about. After a retry, new transforms continue that turn. */
  private failedTurn: TappedTurn | undefined;
  /** By the token in `start-step`. */
  private readonly turns = new Map<string, TappedTurn>();
  /** The ids of the responses whose parts their steps have emitted. */
  private readonly withParts = new Set<unknown>();

  constructor(agent: Agent) {
    this.agent = agent;
  }

  /** Whether the output needs more of a stream than the model's text. */
  get needsTap(): boolean {
    return outputOf(this.agent) === 'parts' || relays.has(this.agent.job);
  }

  /** The last transform of `streamText`. */
  readonly transform: StreamTextTransform<ToolSet> = ({ tools }) => {
    const { failedTurn } = this;
    this.failedTurn = undefined;
    this.unclaimedTaps++;
    const tap = this.newTap(tools, failedTurn);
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
    const tap = this.newTap(call.tools);
    return async (event) => {
      await tap(event.chunk);
      await call.onChunk?.(event);
    };
  }

  /** Call when a run of `streamText` starts. Returns whether its stream has a tap. */
  claimTap(): boolean {
    return this.unclaimedTaps > 0 && this.unclaimedTaps-- > 0;
  }

  /** Returns the fields for the `request` of a model's stream, from which the tap learns its turn. */
  linkTo(turn: TappedTurn): object {
    const token = String(this.turns.size);
    this.turns.set(token, turn);
    return { [TURN_FIELD]: token };
  }

  /** Call before the AI SDK gets the error of a model's stream. */
  failed(turn: TappedTurn | undefined): void {
    this.failedTurn = turn;
  }

  /** Call with a response whose parts its step has emitted. */
  emitted(response: ModelResponse): void {
    this.withParts.add(response.response?.id);
  }

  /** Call when the tools of a turn have ended. */
  turnEnded(step: StepResult<ToolSet>): void {
    const { job } = this.agent;
    this.checkBrowserCalls(step);
    if (this.withParts.has(step.response.id) && step.finishReason !== 'error')
      for (const value of remainingChunksOf(step, this.tools).flatMap(piecesOf))
        void job.relay(job.scope, value);
  }

  /** Returns a function for the parts at the end of one stream. */
  private newTap(tools: ToolSet | undefined, continued?: TappedTurn): (part: AgentPart) => Promise<void> {
    let turn = continued;
    let isFirst = true;
    return async (part) => {
      // The transforms after a retry belong to a run that has its tap.
      if (isFirst && part.type !== 'start' && continued) this.claimTap();
      isFirst = false;
      if (part.type === 'start-step') {
        const { request = {} }: { request?: object } = part;
        // A transform may have replaced the request.
        turn = this.turns.get(String(Reflect.get(request, TURN_FIELD) ?? this.turns.size - 1));
        Reflect.deleteProperty(request, TURN_FIELD);
      }
      if (part.type !== 'start') await turn?.add(part, tools);
    };
  }

  /** A page that gets no parts would show an empty answer, unless the handler gives another one. */
  private checkBrowserCalls({ toolCalls }: StepResult<ToolSet>): void {
    const { job } = this.agent;
    const { root, journal } = job.currentRun;
    if (root.chunkCount + journal.eventCount > 0) return;
    const call = toolCalls.find((one) => isForBrowser(one, this.tools));
    if (call === undefined || !TURN_ID.test(job.task!.id) || this.needsTap) return;
    const error = new HubError(
      'invalid',
      `the tool ${JSON.stringify(call.toolName)} has no execute; to run it in the browser, give the agent output: 'parts', and the chat route the option parts`,
    );
    job.scope.streamFailure ??= { error, overridesResult: false };
  }
}
