import { createHash } from 'node:crypto';
import { Readable } from 'node:stream';
import { create, toBinary } from '@bufbuild/protobuf';
import { HubError, toHubError } from '../../std/errors.ts';
import { asBuffer } from '../../wire/codec/bytes.ts';
import { decode } from '../../wire/codec/decode.ts';
import {
  DownloadPayloadRequestSchema,
  DownloadPayloadResponseSchema,
} from '../../wire/gen/agenthub/v1/payload_pb.ts';
import type { PayloadRef } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { EventCall } from '../connection/link.ts';
import { nextResponse } from '../connection/link.ts';
import type { TransferDependencies } from './transfer-retries.ts';
import { TransferRetries } from './transfer-retries.ts';

/** After this time without the next chunk, the connection counts as lost. */
const SILENCE_MS = 30_000;

/**
 * Reads an uploaded payload, and resumes at its offset after a transient error. The last chunk is withheld unless the
 * checksum is right, so a reader never gets a damaged payload in full.
 */
export class Download extends Readable {
  private readonly ref: PayloadRef;
  private readonly deps: TransferDependencies;
  private readonly destruction = new AbortController();
  private readonly retries: TransferRetries;
  private readonly hash = createHash('sha256');
  private offset = 0;
  private call: EventCall | undefined;

  /** @param signal ends the retries */
  constructor(ref: PayloadRef, deps: TransferDependencies, signal: AbortSignal) {
    super();
    this.ref = ref;
    this.deps = deps;
    this.retries = new TransferRetries(deps, AbortSignal.any([signal, this.destruction.signal]));
  }

  override _read(): void {
    this.pushNext().catch((error: Error) => this.destroy(error));
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.destruction.abort();
    this.call?.cancel();
    done(error);
  }

  private async pushNext(): Promise<void> {
    const size = Number(this.ref.size);
    const chunk = size === 0 ? new Uint8Array(0) : await this.nextChunk();
    if (chunk === undefined) throw damaged(`it ends after ${this.offset} of ${size} bytes`);
    this.hash.update(chunk);
    this.offset += chunk.length;
    if (this.offset < size) return void this.push(chunk);
    if (!this.hash.digest().equals(this.ref.sha256)) throw damaged('its SHA-256 checksum does not match');
    this.call?.finish();
    this.call = undefined;
    this.push(chunk);
    this.push(null);
  }

  private async nextChunk(): Promise<Uint8Array | undefined> {
    for (;;) {
      try {
        const response = await nextResponse(this.call ?? (await this.start()), this.deps.clock, SILENCE_MS);
        this.retries.progressed();
        return response && decode(DownloadPayloadResponseSchema, response).chunk;
      } catch (error) {
        this.call = undefined;
        await this.retries.recover(toHubError(error));
      }
    }
  }

  private async start(): Promise<EventCall> {
    const calls = await this.retries.connect();
    this.destruction.signal.throwIfAborted();
    const request = create(DownloadPayloadRequestSchema, { ref: this.ref, offset: BigInt(this.offset) });
    return (this.call = calls.download(asBuffer(toBinary(DownloadPayloadRequestSchema, request))));
  }
}

function damaged(why: string): HubError {
  return new HubError('corrupt', `the uploaded payload is damaged: ${why}`);
}
