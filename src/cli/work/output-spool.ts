import type { FileHandle } from 'node:fs/promises';
import { PermanentError } from '../../client/tasks/failures.ts';
import type { Hub } from '../../client/index.ts';
import { Upload } from '../../client/values/upload.ts';
import { messageOf } from '../../std/errors.ts';
import { openUnnamedFile } from '../unnamed-file.ts';

const READ_BYTES = 256 * 1024;

/**
 * Collects the output of a command: in memory while it fits into a result, and in a temporary file beyond that. It is
 * not uploaded as it comes, because the command may still fail, or pause for longer than an upload may.
 */
export class OutputSpool implements AsyncDisposable {
  private readonly limits: Hub['limits'];
  private readonly chunks: Buffer[] = [];
  private file: FileHandle | undefined;
  private size = 0;

  constructor(limits: Hub['limits']) {
    this.limits = limits;
  }

  /** @throws PermanentError if the output is too large for the broker; Error if the file can't be written. */
  async write(chunk: Buffer): Promise<void> {
    const { taskBytes, payloadBytes } = this.limits;
    this.chunks.push(chunk);
    this.size += chunk.length;
    if (this.size <= taskBytes) return;
    if (this.size > payloadBytes) {
      const limit = payloadBytes > taskBytes ? 'payloadBytes' : 'taskBytes';
      throw new PermanentError(
        `the command has printed more than the ${this.limits[limit]} bytes that the broker accepts (limits.${limit})`,
      );
    }
    try {
      this.file ??= await openUnnamedFile();
      await this.file.appendFile(Buffer.concat(this.chunks.splice(0)));
    } catch (cause) {
      const advice = 'set TMPDIR (on Windows: TEMP) to a writable folder with enough space';
      throw new Error(`large output can't be buffered (${messageOf(cause)}); ${advice}`, { cause });
    }
  }

  /** The output as a handler's result. An upload takes over the file, and closes it. */
  take(): Buffer | Upload {
    const { file, size } = this;
    if (file === undefined) return Buffer.concat(this.chunks);
    this.file = undefined;
    const close = (): void => void file.close().catch(() => {});
    return new Upload({ size, canRestart: true, read: () => chunksOf(file), close }, '');
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.file?.close();
  }
}

async function* chunksOf(file: FileHandle): AsyncGenerator<Buffer> {
  for (let position = 0; ;) {
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(READ_BYTES), { position });
    if (bytesRead === 0) return;
    position += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}
