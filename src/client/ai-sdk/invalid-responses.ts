/** Finds the response for which the AI SDK has failed a run, so that the next attempt requests it again. Pure. */
import * as ai from 'ai';
import type { ModelCall, ModelResponse } from './response.ts';
import { textOf } from './response.ts';

/** The AI SDK's error, if the response ignores the setting `toolChoice`. */
export function violationOf(
  { content, finishReason: { unified } }: ModelResponse,
  { model, params: { toolChoice } }: ModelCall,
): Error | undefined {
  if (toolChoice === undefined || toolChoice.type === 'auto' || unified === 'interrupted') return undefined;
  const hasCall = content.some(
    (part) =>
      part.type === 'tool-call' && (toolChoice.type !== 'tool' || part.toolName === toolChoice.toolName),
  );
  if (hasCall !== (toolChoice.type === 'none')) return undefined;
  const { provider, modelId } = model;
  return new ai.ToolChoiceViolationError({ toolChoice, finishReason: unified, provider, modelId, content });
}

/** Recognizes the errors that this response causes. A response whose tools have run must stay, or they would run again. */
export function rejectionOf(
  { response, content, finishReason, structuredOutputText }: ModelResponse,
  { responseFormat }: ModelCall['params'],
  isViolation: boolean,
): (error: unknown) => boolean {
  const isOutput = !content.some(({ type }) => type === 'tool-call') && responseFormat?.type === 'json';
  const text = isOutput ? textOf({ content }) : undefined;
  return (error) => {
    if (ai.NoObjectGeneratedError.isInstance(error))
      return (
        isOutput &&
        error.response?.id === response?.id &&
        [text, structuredOutputText].includes(error.text ?? '')
      );
    if (ai.NoOutputGeneratedError.isInstance(error)) return text === '' && finishReason.unified !== 'stop';
    return isViolation && ai.ToolChoiceViolationError.isInstance(error);
  };
}
