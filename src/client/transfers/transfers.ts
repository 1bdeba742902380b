import type { Readable } from 'node:stream';
import { HubError } from '../../std/errors.ts';
import type { Welcome } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { PayloadRef } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { Download } from './download.ts';
import type { Downloader } from '../tasks/messages.ts';
import type { TransferDependencies } from './transfer-retries.ts';
import type { Upload } from '../values/upload.ts';
import type { UploadTarget } from './uploader.ts';
import { Uploader } from './uploader.ts';

/** The uploads and downloads of a session. */
export class Transfers implements Downloader {
  /** The largest upload, in bytes; 0 if the broker accepts none. */
  payloadBytes = 0;
  private readonly deps: TransferDependencies;
  private readonly sessionEnd = new AbortController();

  constructor(deps: TransferDependencies) {
    this.deps = deps;
  }

  onConnected({ limits }: Welcome): void {
    this.payloadBytes = Number(limits?.payloadBytes ?? 0);
  }

  /** Called when the session has ended: transfers fail with `error`. */
  onSessionEnd(error: HubError): void {
    this.sessionEnd.abort(error);
  }

  /** Stores a payload, and closes its source. Rejects with HubError, the error of the source, or the signal's reason. */
  async upload({ source }: Upload, target: UploadTarget, signal?: AbortSignal): Promise<PayloadRef> {
    source.claim?.();
    try {
      if (this.payloadBytes === 0) {
        const message = 'this broker accepts no large payloads; set limits.payloadBytes';
        throw new HubError('precondition', message, { limit: 'limits.payloadBytes' });
      }
      const stop = AbortSignal.any([this.sessionEnd.signal, ...(signal ? [signal] : [])]);
      return await new Uploader(source, target, this.payloadBytes).run(this.deps, stop);
    } finally {
      source.close?.();
    }
  }

  download(ref: PayloadRef): Readable {
    return new Download(ref, this.deps, this.sessionEnd.signal);
  }
}
