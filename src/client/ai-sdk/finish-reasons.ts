/** The finish reasons with which providers report a failure. A token limit or a content filter is no failure. Pure. */
import { InvalidResponseDataError } from 'ai';
import type { ModelResponse } from './response.ts';
import { isObject } from './stored-values.ts';

/** test/conformance/sdk/finish-reasons.json names the providers. */
const OUTAGE_REASONS = new Set([
  'abort',
  'aborted',
  'error',
  'insufficient_system_resource',
  'network_error',
  'timeout',
]);
/** The request may be the cause of these, so each repetition uses an attempt. */
const INVALID_REASONS = new Set([
  'cancelled',
  'error_limit',
  'failed',
  'malformed_function_call',
  'malformed_model_output',
  'malformed_response',
  'malformed_tool_use',
  'missing_thought_signature',
  'no_image',
  'pup_limited_disabled',
  'schema_enforcement_failed',
  'too_many_tool_calls',
  'unexpected_tool_call',
  'user_cancel',
]);

/** The error for a response that reports a failure. */
export function reportedError({ finishReason, response }: ModelResponse): Error | undefined {
  // The package for OpenAI's Responses API ignores the status of a plain response.
  const status = isObject(response?.body) ? response.body['status'] : undefined;
  const reason = finishReason.raw ?? (typeof status === 'string' ? status : '');
  const isOutage = OUTAGE_REASONS.has(reason.toLowerCase());
  if (!isOutage && !INVALID_REASONS.has(reason.toLowerCase()) && finishReason.unified !== 'error')
    return undefined;
  const message = `the provider has reported a failure with the finish reason "${reason || 'error'}"`;
  const error = new InvalidResponseDataError({ data: finishReason, message });
  return isOutage ? Object.assign(error, { code: 'server_error' }) : error;
}
