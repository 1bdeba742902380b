import { createReadStream, openAsBlob } from 'node:fs';
import { stat } from 'node:fs/promises';
import type { Hub, TaskInput, Upload } from '../../client/index.ts';
import { upload } from '../../client/values/upload.ts';
import { HubError } from '../../std/errors.ts';
import type { Terminal } from '../terminal.ts';
import { checkedJson, checkJson } from './json-payload.ts';
import { isText, textChunks, textPayload } from './text-payload.ts';

/** The largest `limits.taskBytes` that a broker can have. */
const MAX_INLINE_BYTES = 6 * 1024 * 1024;

/**
 * Reads a payload from a file, or else from standard input. One that is too large for any task is not read to its end,
 * and becomes an upload.
 *
 * @throws HubError `invalid` if it can't be read, or not be decoded as its content type requires.
 */
export async function readPayload(
  { stdin }: Pick<Terminal, 'stdin'>,
  file: string | undefined,
  contentType: string | undefined,
): Promise<Uint8Array | Upload> {
  const source = file ?? 'standard input';
  const rest = chunksOf(file === undefined ? stdin : createReadStream(file), file);
  const start = await readStart(rest);
  if (start.length <= MAX_INLINE_BYTES) {
    if (!isText(contentType)) return start;
    const payload = textPayload(start, source);
    checkJson(payload.toString(), contentType, source);
    return payload;
  }
  if (isText(contentType))
    return upload(checkedJson(textChunks(joined(start, rest), source), contentType, source));
  // Pipes and devices have the size 0, and can't be read again.
  if (file === undefined || (await stat(file)).size < start.length) return upload(joined(start, rest));
  await rest.return(undefined);
  return upload(await openAsBlob(file));
}

/** Sends a task. If it is too large, sends it with its bytes as an upload; its headers count, so only a try can tell. */
export async function sendOrUpload<T>(
  hub: Pick<Hub, 'limits'>,
  task: TaskInput,
  send: (task: TaskInput) => Promise<T>,
): Promise<T> {
  try {
    return await send(task);
  } catch (error) {
    const { payload } = task;
    if (!(error instanceof HubError && error.limit === 'limits.taskBytes')) throw error;
    if (hub.limits.payloadBytes === 0) {
      const message = `the task is larger than the ${hub.limits.taskBytes} bytes that the broker accepts, and the broker takes no uploads`;
      throw new HubError('invalid', message, error);
    }
    if (typeof payload === 'string')
      return send({ ...task, payload: upload(Buffer.from(payload), { contentType: 'text/plain' }) });
    if (!ArrayBuffer.isView(payload)) throw error;
    return send({ ...task, payload: upload(payload) });
  }
}

async function* chunksOf(
  stream: AsyncIterable<Buffer>,
  file: string | undefined,
): AsyncGenerator<Buffer, undefined> {
  try {
    yield* stream;
  } catch (cause) {
    const message = `the payload in ${file ?? 'standard input'} can't be read: ${String(cause)}`;
    throw new HubError('invalid', message, { field: file === undefined ? 'payload' : '--file', cause });
  }
}

async function readStart(stream: AsyncIterator<Buffer, undefined>): Promise<Buffer> {
  const chunks: Buffer[] = [];
  for (let size = 0; size <= MAX_INLINE_BYTES;) {
    const { done, value } = await stream.next();
    if (done) break;
    chunks.push(value);
    size += value.length;
  }
  return Buffer.concat(chunks);
}

async function* joined(start: Buffer, rest: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  yield start;
  yield* rest;
}
