/** Connects a provider's wait tool, which lets the AI SDK run other tools in the background, with the runs of an agent. */
import type { Tool } from 'ai';
import type { BackgroundCalls } from './background-calls.ts';
import type { Turns } from './turns.ts';

/** Experimental in the AI SDK. If it changes, `BackgroundCalls` finds a call that outlives its turn, and fails the task. */
const PROTOCOL = Symbol.for('vercel.ai.tool.asyncToolExecution');

interface Protocol {
  /** The AI SDK runs a call in the background if this gives a result. */
  readonly getRunningResult: (call: { readonly toolCallId: string }) => object | undefined;
  readonly getWaitTimeoutMs: (input: object) => number | undefined;
}

export function isWaitTool(tool: object): boolean {
  return PROTOCOL in tool;
}

/** The tool with the decisions and the waits of earlier runs. */
export function recordingWaits(turns: Turns, tool: Tool): Tool {
  const protocol = Reflect.get(tool, PROTOCOL) as Protocol;
  const byInput = new WeakMap<object, BackgroundCalls | undefined>();
  const recording: Protocol = {
    ...protocol,
    getRunningResult(call) {
      const result = protocol.getRunningResult(call);
      const calls = turns.backgroundOf.get(call.toolCallId);
      return calls?.start(call.toolCallId, result !== undefined, turns.settings.stopWhen !== undefined)
        ? result
        : undefined;
    },
    getWaitTimeoutMs: (input) => (byInput.get(input)?.isReplaying ? 0 : protocol.getWaitTimeoutMs(input)),
  };
  const adapted: Tool = {
    ...tool,
    onInputAvailable(call) {
      const calls = turns.backgroundOf.get(call.toolCallId);
      byInput.set(call.input as object, calls);
      calls?.waited(call.toolCallId);
      return tool.onInputAvailable?.(call);
    },
    toModelOutput: (result) =>
      turns.backgroundOf.get(result.toolCallId)?.outputOfWait(result.toolCallId) ??
      tool.toModelOutput?.(result) ?? { type: 'text', value: String(result.output) },
  };
  return Object.assign(adapted, { [PROTOCOL]: recording });
}
