import { isUtf8 } from 'node:buffer';
import { INVALID_REQUEST, PARSE_ERROR, ProtocolError } from '@modelcontextprotocol/server';
import { messageOf } from '../../../std/errors.ts';

/** Maximum nesting of a request. Validators and serializers recurse. */
const MAX_DEPTH = 128;

/** Parses the body of a request. The MCP SDK checks the rest. @throws ProtocolError */
export function parseMessage(body: Buffer): unknown {
  if (!isUtf8(body)) throw new ProtocolError(PARSE_ERROR, 'the body is not UTF-8');
  let message: unknown;
  try {
    message = JSON.parse(body.toString());
  } catch (error) {
    throw new ProtocolError(PARSE_ERROR, `the body is not JSON: ${messageOf(error)}`);
  }
  // A batch would multiply the work and the memory that the limits allow to one request.
  if (Array.isArray(message))
    throw new ProtocolError(INVALID_REQUEST, 'batches are not supported; send one message per request');
  if (isDeeperThan(MAX_DEPTH, message))
    throw new ProtocolError(INVALID_REQUEST, `the body is nested more than ${MAX_DEPTH} levels deep`);
  return message;
}

function isDeeperThan(levels: number, value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  return levels === 0 || Object.values(value).some((child) => isDeeperThan(levels - 1, child));
}
