import type { IncomingMessage } from 'node:http';
import { pipeline } from 'node:stream';
import { createGunzip } from 'node:zlib';
import { HubError, invalid, limitReached, messageOf } from '../../../std/errors.ts';
import type { Reservation } from './buffer-budget.ts';

/**
 * Reads the body of a request, and charges it to the request's buffer. The limits apply to the decompressed body.
 *
 * @throws HubError `exhausted` as soon as the body is known to exceed its limit, by default `limits.taskBytes`, or the buffer budget.
 */
export async function readBody(
  { request, buffer, taskBytes }: BodySource,
  limit = { name: 'limits.taskBytes', bytes: taskBytes },
): Promise<Buffer> {
  const checkSize = (bytes: number): void => {
    if (bytes > limit.bytes) throw limitReached(limit.name, `the body has more than ${limit.bytes} bytes`);
  };
  checkSize(Number(request.headers['content-length'] ?? 0));
  const chunks: Buffer[] = [];
  let size = 0;
  for await (const chunk of bodyChunks(request)) {
    size += chunk.length;
    checkSize(size);
    buffer.resize(size);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks, size);
}

/**
 * The body of a request as a stream. A gzip body is decompressed only as fast as the stream is read.
 *
 * @throws HubError `invalid` for another encoding or corrupt gzip, and `cancelled` if the client disconnects early.
 */
export function bodyChunks(request: IncomingMessage): AsyncGenerator<Buffer, void> {
  return isGzip(request) ? gunzipped(receivedChunks(request)) : receivedChunks(request);
}

/** The size that {@link bodyChunks} will have, if the headers tell it. */
export function bodySize(request: IncomingMessage): number | undefined {
  const length = request.headers['content-length'];
  return length === undefined || isGzip(request) ? undefined : Number(length);
}

/** A request, and the limits of its body. */
export interface BodySource {
  readonly request: IncomingMessage;
  readonly buffer: Reservation;
  /** The largest body. */
  readonly taskBytes: number;
}

function isGzip({ headers }: IncomingMessage): boolean {
  const encoding = headers['content-encoding']?.toLowerCase() ?? 'identity';
  if (encoding === 'identity') return false;
  if (encoding === 'gzip' || encoding === 'x-gzip') return true;
  throw invalid('content-encoding', 'is not supported; use gzip, or send the body as it is');
}

async function* receivedChunks(request: IncomingMessage): AsyncGenerator<Buffer, void> {
  try {
    // A destroyed request could not get the refusal as its response.
    yield* request.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>;
  } catch (error) {
    throw new HubError('cancelled', 'the client disconnected', { cause: error });
  }
}

async function* gunzipped(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void> {
  try {
    // The iteration throws the errors that the callback would get.
    yield* pipeline(chunks, createGunzip(), () => {}) as AsyncIterable<Buffer>;
  } catch (error) {
    throw error instanceof HubError ? error : invalid('body', `is not valid gzip: ${messageOf(error)}`);
  }
}
