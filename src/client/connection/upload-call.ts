import type { Client, ClientWritableStream, Metadata } from '@grpc/grpc-js';
import type { UploadPayloadRequest, UploadPayloadResponse } from '../../wire/gen/agenthub/v1/payload_pb.ts';
import { Payloads } from '../../wire/gen/agenthub/v1/payload_pb.ts';
import { serviceDefinition } from '../../wire/native/service.ts';
import { errorOf } from '../../wire/native/status.ts';
import type { UploadCall } from './link.ts';
import { unlessAborted } from '../../std/timeout.ts';

const { path, requestSerialize, responseDeserialize } = serviceDefinition(Payloads).uploadPayload;

/** An `UploadPayload` call over gRPC. The channel's keepalive detects a silent connection. */
export class GrpcUploadCall implements UploadCall {
  private readonly failure = new AbortController();
  readonly failed: AbortSignal = this.failure.signal;
  private readonly response = Promise.withResolvers<UploadPayloadResponse>();
  private readonly stream: ClientWritableStream<UploadPayloadRequest>;

  constructor(client: Client, metadata: Metadata, onEnd: () => void) {
    this.stream = client.makeClientStreamRequest(
      path,
      requestSerialize,
      responseDeserialize,
      metadata,
      (error, response) => {
        if (error) this.failure.abort(errorOf(error));
        else this.response.resolve(response!);
        onEnd();
      },
    );
    // The status of the call reports a failed write.
    this.stream.on('error', () => {});
  }

  write(request: UploadPayloadRequest): Promise<void> {
    const written = new Promise<void>((resolve) => void this.stream.write(request, () => resolve()));
    return unlessAborted(written, this.failed);
  }

  end(): Promise<UploadPayloadResponse> {
    this.stream.end();
    return unlessAborted(this.response.promise, this.failed);
  }

  fail(error: Error): void {
    this.failure.abort(error);
    this.stream.cancel();
  }

  cancel(): void {
    this.failure.abort();
    this.stream.cancel();
  }
}
