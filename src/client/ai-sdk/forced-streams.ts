/** Makes a stream that the adapter requests for `generateText` behave like the program's own request. Pure. */
import { APICallError, UnsupportedFunctionalityError, wrapLanguageModel } from 'ai';
import { isError } from '../../std/errors.ts';
import type { ModelCall, ModelResponse } from './response.ts';
import { isObject } from './stored-values.ts';

type Model = ModelCall['model'];

/** The argument of `wrapStream`. Another copy of `ai` may be minified differently, but a minifier keeps property names. */
const CALLS_MIDDLEWARE = /\{\s*doGenerate\b[^]*\bdoStream\b[^]*\bparams\s*:/;
const GEMINI_PROVIDERS = ['google.generative-ai', 'google.vertex.chat'];

/** A stream would bypass a middleware's `wrapGenerate`, such as a guardrail. */
export function streamsAlike(model: Model): boolean {
  return typeof model.doStream === 'function' && !hasMiddleware(model);
}

/** Whether the model comes from `wrapLanguageModel`. All such models have the same methods. */
export function hasMiddleware(model: Model): boolean {
  if (typeof model.doStream !== 'function') return false;
  const source = model.doStream.toString();
  return (
    source === wrapLanguageModel({ model, middleware: {} }).doStream.toString() ||
    CALLS_MIDDLEWARE.test(source)
  );
}

/** `@ai-sdk/openai-compatible` asks for the usage of a stream only with `includeUsage`, which its private `config` holds. */
export function askingForUsage(model: Model): Model {
  const config: unknown = Reflect.get(model, 'config');
  if (!isObject(config) || !('includeUsage' in config) || config['includeUsage'] !== undefined) return model;
  // A copy would lack the private fields of a subclass.
  const isSubclass = 'prototype' in Reflect.getPrototypeOf(model.constructor)!;
  if (isSubclass) return model;
  return Object.create(model, { config: { value: { ...config, includeUsage: true } } }) as Model;
}

/** Whether a plain request may still succeed. Example: OpenAI refuses the streams of an unverified organization. */
export function isStreamRefused(error: unknown): boolean {
  if (APICallError.isInstance(error))
    return !error.isRetryable && /stream|include_usage/i.test(error.responseBody ?? '');
  // The message is that of the AI SDK's mock models.
  return (
    UnsupportedFunctionalityError.isInstance(error) || (isError(error) && error.message === 'Not implemented')
  );
}

/** The response that a plain request would have got in place of this complete stream. */
export function asPlainResponse({ provider }: Model, response: ModelResponse): ModelResponse {
  const { unified, raw } = response.finishReason;
  if (unified === 'interrupted') return { ...response, finishReason: { unified: 'other', raw } };
  // Gemini streams an answer until it blocks that answer.
  return unified === 'content-filter' && GEMINI_PROVIDERS.includes(provider)
    ? { ...response, content: [] }
    : response;
}
