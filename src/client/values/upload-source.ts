import { Readable } from 'node:stream';
import { HubError, messageOf } from '../../std/errors.ts';
import { shared } from '../base/brand.ts';
import { invalidField, name } from '../base/checks.ts';
import { bytesOf } from './payload.ts';

/** Bytes, a Blob, or a stream: of Node, of the web, or any async iterable. Chunks of text are encoded as UTF-8. */
export type UploadSource = ArrayBufferView | ArrayBufferLike | Blob | AsyncIterable<Uint8Array | string>;

/** The content of an upload. */
export interface ChunkSource {
  /** In bytes, if it is known in advance. */
  readonly size?: number;
  /** Whether {@link read} may be called again, for a retry. */
  readonly canRestart: boolean;
  /** Reads the content from its start. */
  read(): AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
  /** Called before an upload begins. @throws HubError `invalid` if the source can't be used again. */
  claim?(): void;
  /** Called when the content is no longer needed. */
  close?(): void;
}

/** So much of a stream is kept for a retry, because a refusal arrives only after the first chunks have been sent. */
const RESTART_BYTES = 8 * 1024 * 1024;

/** Adapts the argument of `upload`. @throws HubError `invalid`. */
export function chunkSourceOf(source: UploadSource): ChunkSource {
  const bytes = bytesOf(source);
  if (bytes !== undefined) return { size: bytes.length, canRestart: true, read: () => [bytes] };
  if (source instanceof Blob) return { size: source.size, canRestart: true, read: () => slicesOf(source) };
  if (typeof source === 'object' && source !== null && Symbol.asyncIterator in source)
    return new StreamSource(source);
  // A string could be the content or a path.
  const examples = 'such as createReadStream(path) or Buffer.from(text)';
  throw invalidField('source', `of upload() must be a stream, a Blob or bytes, ${examples}`);
}

const SLICE_BYTES = 1024 * 1024;

/** Reads one slice at a time, so that memory does not depend on how far `Blob.stream` reads ahead. */
async function* slicesOf(blob: Blob): AsyncGenerator<Uint8Array> {
  try {
    for (let start = 0; start < blob.size; start += SLICE_BYTES)
      yield new Uint8Array(await blob.slice(start, start + SLICE_BYTES).arrayBuffer());
  } catch (cause) {
    const message = `the file of the upload has changed, or can't be read: ${messageOf(cause)}`;
    throw new HubError('precondition', message, { cause });
  }
}

/** Reading one of these again would yield nothing, without an error. */
const usedStreams = shared('usedStreams', () => new WeakSet<object>());

class StreamSource implements ChunkSource {
  private readonly stream: AsyncIterable<unknown>;
  private iterator: AsyncIterator<unknown, unknown> | undefined;
  /** The first reads. They are promises, because a retry may begin while a read is pending. */
  private replay: Promise<Uint8Array | undefined>[] = [];
  private bytesRead = 0;
  private isUsed = false;
  canRestart = true;

  constructor(stream: AsyncIterable<unknown>) {
    this.stream = stream;
    if (!(stream instanceof Readable)) return;
    // An error before the first read, such as a missing file, would end the process. That read throws it instead.
    stream.on('error', () => {});
    // Stops it from flowing before the first read, as it would with a `data` listener, or when a child process exits.
    stream.on('readable', () => {});
    this.isUsed = stream.readableEnded;
  }

  claim(): void {
    if (this.isUsed || usedStreams.has(this.stream))
      throw invalidField('source', 'of upload() has been read already; open a new stream');
    this.markUsed();
  }

  async *read(): AsyncGenerator<Uint8Array> {
    for (let index = 0; ; index++) {
      const chunk = await (this.replay[index] ?? this.readAndKeep());
      if (chunk === undefined) return;
      yield chunk;
    }
  }

  close(): void {
    this.markUsed();
    this.replay = [];
    if (this.stream instanceof Readable) this.stream.destroy();
    else this.closeIterator().catch(() => {});
  }

  private markUsed(): void {
    const { stream } = this;
    this.isUsed = true;
    // Other iterables may start again.
    if (stream instanceof Readable || stream instanceof ReadableStream || 'next' in stream)
      usedStreams.add(stream);
  }

  private async closeIterator(): Promise<void> {
    await (this.iterator ?? this.stream[Symbol.asyncIterator]()).return?.();
  }

  private readAndKeep(): Promise<Uint8Array | undefined> {
    this.canRestart = this.bytesRead <= RESTART_BYTES;
    const chunk = this.readChunk();
    if (this.canRestart) this.replay.push(chunk);
    else this.replay = [];
    return chunk;
  }

  private async readChunk(): Promise<Uint8Array | undefined> {
    this.iterator ??= this.stream[Symbol.asyncIterator]();
    const { done, value } = await this.iterator.next();
    if (done) return undefined;
    const chunk = typeof value === 'string' ? Buffer.from(name(value, 'source')) : bytesOf(value);
    if (chunk === undefined) throw invalidField('source', 'of upload() must yield bytes or text');
    this.bytesRead += chunk.length;
    // The stream may reuse its buffer.
    return this.canRestart ? Buffer.from(chunk) : chunk;
  }
}
