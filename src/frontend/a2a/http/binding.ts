import type { ServerResponse } from 'node:http';
import type { A2ARequestHandler } from '@a2a-js/sdk/server';
import { HubError } from '../../../std/errors.ts';
import type { Failure } from '../binding/errors.ts';
import type { Outcome } from './invoke.ts';

/** How one request is read, and how its response is written: as JSON-RPC or as REST. */
export interface Binding {
  /** The media type of a response that is not a stream. */
  readonly mediaType: string;
  /** Reads the request and calls the agent. */
  call(agent: A2ARequestHandler, mailbox: string, readBody: () => Promise<Buffer>): Promise<Outcome>;
  /** The document for a result or an event. */
  documentOf(result: unknown): unknown;
  /** The response for a failure. */
  errorOf(failure: Failure): ErrorResponse;
}

/** The status and the body of a response that reports a failure. */
export interface ErrorResponse {
  readonly status: number;
  readonly document: object;
  /** Whether to send the document as an event, although no stream has begun. */
  readonly isEvent?: boolean;
}

/** Sets `Allow`, and returns the error for a request with another HTTP method. */
export function methodNotAllowed(response: ServerResponse, allowed: readonly string[]): HubError {
  response.setHeader('allow', allowed.join(', '));
  return new HubError('unimplemented', `use ${allowed.join(' or ')}`);
}
