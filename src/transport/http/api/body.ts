import type { IncomingMessage } from 'node:http';
import { HubError, invalid, limitReached } from '../../../std/errors.ts';
import type { Reservation } from './buffer-budget.ts';

/**
 * Reads the body of a request, and charges it to the request's buffer.
 *
 * @throws HubError `exhausted` as soon as the body is known to exceed `limits.taskBytes` or the buffer budget.
 */
export async function readBody({ request, buffer, taskBytes }: BodySource): Promise<Buffer> {
  const { 'content-encoding': encoding = 'identity', 'content-length': length = 0 } = request.headers;
  if (encoding !== 'identity') throw invalid('content-encoding', 'is not supported; send the body as it is');
  const checkSize = (bytes: number): void => {
    if (bytes > taskBytes)
      throw limitReached('limits.taskBytes', `the body has more than ${taskBytes} bytes`);
  };
  checkSize(Number(length));
  const chunks: Buffer[] = [];
  let size = 0;
  try {
    // A destroyed request could not get the refusal as its response.
    for await (const chunk of request.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
      size += chunk.length;
      checkSize(size);
      buffer.resize(size);
      chunks.push(chunk);
    }
  } catch (error) {
    throw error instanceof HubError
      ? error
      : new HubError('cancelled', 'the client disconnected', { cause: error });
  }
  return Buffer.concat(chunks, size);
}

/** A request, and the limits of its body. */
export interface BodySource {
  readonly request: IncomingMessage;
  readonly buffer: Reservation;
  /** The largest body. */
  readonly taskBytes: number;
}
