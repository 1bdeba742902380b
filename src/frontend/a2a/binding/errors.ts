import { A2AError, RequestMalformedError } from '@a2a-js/sdk/errors';
import type { HubError } from '../../../std/errors.ts';
import { toHubError } from '../../../std/errors.ts';

/** Classifies what a call has thrown: an error that A2A defines, or one that only the broker has. */
export function failureOf(thrown: unknown): Failure {
  if (thrown instanceof A2AError) return thrown;
  const error = toHubError(thrown);
  if (error.code !== 'invalid') return error;
  return new RequestMalformedError({ message: error.message, metadata: metadataOf(error) });
}

/** Why a call has failed. */
export type Failure = A2AError | HubError;

/** The `google.rpc.ErrorInfo` for an error that A2A does not define. */
export function errorInfoOf(error: HubError): ErrorInfo {
  return { reason: error.code.toUpperCase(), domain: 'agenthub', metadata: metadataOf(error) };
}

/** The fields of a `google.rpc.ErrorInfo`. */
export interface ErrorInfo {
  readonly reason: string;
  readonly domain: string;
  readonly metadata: Record<string, string>;
}

function metadataOf({ field, limit }: HubError): Record<string, string> {
  return { ...(field !== undefined && { field }), ...(limit !== undefined && { limit }) };
}
