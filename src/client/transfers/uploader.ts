import { createHash } from 'node:crypto';
import { create } from '@bufbuild/protobuf';
import { HubError, toHubError } from '../../std/errors.ts';
import { UploadPayloadRequestSchema } from '../../wire/gen/agenthub/v1/payload_pb.ts';
import type { PayloadRef } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { isTransient, RetryLater } from '../tasks/failures.ts';
import type { UploadCall } from '../connection/link.ts';
import { unlessAborted } from '../../std/timeout.ts';
import type { TransferDependencies } from './transfer-retries.ts';
import { TransferRetries } from './transfer-retries.ts';
import type { ChunkSource } from '../values/upload-source.ts';

/** The largest chunk that the protocol allows. */
const CHUNK_BYTES = 256 * 1024;
/** The least delay before a handler runs again because the broker had no room for its upload. */
const MIN_REQUEUE_MS = 5_000;

/** What an upload is for. */
export interface UploadTarget {
  /** The mailbox of the task. */
  readonly mailbox: string;
  readonly isResult: boolean;
  /** For the payload of a sub-task: the mailbox of its parent. Otherwise empty. */
  readonly parentMailbox: string;
}

/** Uploads one payload with backpressure, and verifies what the broker has stored. */
export class Uploader {
  private readonly source: ChunkSource;
  private readonly target: UploadTarget;
  private readonly maxBytes: number;

  constructor(source: ChunkSource, target: UploadTarget, maxBytes: number) {
    this.source = source;
    this.target = target;
    this.maxBytes = maxBytes;
  }

  /** Rejects with HubError, with the error of the source, or with the reason of the signal. */
  async run(deps: TransferDependencies, signal: AbortSignal): Promise<PayloadRef> {
    this.checkSize(this.source.size ?? 0);
    const retries = new TransferRetries(deps, signal);
    for (;;) {
      const calls = await retries.connect();
      let call: UploadCall | undefined;
      try {
        call = calls.upload();
        return await unlessAborted(this.send(call), AbortSignal.any([signal, call.failed]));
      } catch (thrown) {
        // Only errors of the call are retried, not those of the source.
        if (call !== undefined && thrown !== call.failed.reason) throw thrown;
        const error = toHubError(thrown);
        // An accepted task can't end without its result and its sub-tasks, so a lack of room must not use its attempts.
        const waitsForRoom =
          isLackOfRoom(error) && (this.target.isResult || Boolean(this.target.parentMailbox));
        if (!this.source.canRestart) throw isTransient(error) ? interrupted(error, waitsForRoom) : error;
        await retries.recover(error, waitsForRoom);
      } finally {
        call?.cancel();
      }
    }
  }

  private async send(call: UploadCall): Promise<PayloadRef> {
    const { source, target } = this;
    const header = source.size === undefined ? target : { ...target, size: BigInt(source.size) };
    await call.write(create(UploadPayloadRequestSchema, header));
    const hash = createHash('sha256');
    let size = 0;
    for await (const bytes of source.read()) {
      call.failed.throwIfAborted();
      size += bytes.length;
      this.checkSize(size);
      for (let start = 0; start < bytes.length; start += CHUNK_BYTES) {
        const chunk = bytes.subarray(start, start + CHUNK_BYTES);
        hash.update(chunk);
        await call.write(create(UploadPayloadRequestSchema, { chunk }));
      }
    }
    const { ref } = await call.end();
    if (ref !== undefined && Number(ref.size) === size && hash.digest().equals(ref.sha256)) return ref;
    const message = `the upload of ${size} bytes was damaged in transit: the broker reports another size or SHA-256; send it again`;
    throw new HubError('aborted', message);
  }

  private checkSize(size: number): void {
    if (size <= this.maxBytes) return;
    throw new HubError(
      'invalid',
      `the upload is larger than the ${this.maxBytes} bytes that the broker accepts (limits.payloadBytes)`,
      { field: this.target.isResult ? 'result' : 'task.payload', limit: 'limits.payloadBytes' },
    );
  }
}

function isLackOfRoom({ code, retryAfterMs }: HubError): boolean {
  return code === 'exhausted' && retryAfterMs !== undefined;
}

/** With `requeues`, a handler that does not catch the error gives its task back, as with {@link RetryLater}. */
function interrupted(error: HubError, requeues: boolean): HubError {
  const message = `the upload was interrupted, and its stream can't be read twice; send it again: ${error.message}`;
  const { code, limit, retryAfterMs } = error;
  const cause = requeues
    ? new RetryLater(Math.max(retryAfterMs ?? 0, MIN_REQUEUE_MS), { cause: error })
    : error;
  return new HubError(code === 'exhausted' ? code : 'unavailable', message, { cause, limit, retryAfterMs });
}
