import type { MessageInitShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import { Metadata } from '@grpc/grpc-js';
import type { BlobInfo } from '../../../src/log/blob-store.ts';
import { promised } from '../../../src/std/done.ts';
import type { DownloadPayloadRequestSchema } from '../../../src/wire/gen/agenthub/v1/payload_pb.ts';
import { Payloads, UploadPayloadRequestSchema } from '../../../src/wire/gen/agenthub/v1/payload_pb.ts';
import type { PayloadRef } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { serviceDefinition } from '../../../src/wire/native/service.ts';
import type { TestBroker } from '../brokers/broker.ts';

/** Not a divisor of the size of a stored block. */
const CHUNK_BYTES = 200_000;

type Headers = Readonly<Record<string, string>>;

/** Sends the bytes of an upload, and leaves it to the test to end or cancel the call. */
export function beginUpload(
  hub: TestBroker,
  first: MessageInitShape<typeof UploadPayloadRequestSchema>,
  bytes: Buffer,
  headers: Headers = {},
) {
  const { path, requestSerialize, responseDeserialize } = serviceDefinition(Payloads).uploadPayload;
  const { promise: ref, resolve, reject } = Promise.withResolvers<PayloadRef>();
  const call = hub.client.makeClientStreamRequest(
    path,
    requestSerialize,
    responseDeserialize,
    Metadata.fromHttp2Headers(headers),
    (error, response) => (error ? reject(error) : resolve(response!.ref!)),
  );
  call.write(create(UploadPayloadRequestSchema, first));
  for (let at = 0; at < bytes.length; at += CHUNK_BYTES)
    call.write(create(UploadPayloadRequestSchema, { chunk: bytes.subarray(at, at + CHUNK_BYTES) }));
  return { call, ref };
}

/** Uploads a payload; rejects with the `ServiceError`. */
export function upload(...args: Parameters<typeof beginUpload>): Promise<PayloadRef> {
  const { call, ref } = beginUpload(...args);
  call.end();
  return ref;
}

/** Downloads a payload; rejects with the `ServiceError`. */
export function download(
  hub: TestBroker,
  request: MessageInitShape<typeof DownloadPayloadRequestSchema>,
  metadata: Headers = {},
): Promise<Buffer> {
  const { call } = hub.subscribe(Payloads.method.downloadPayload, request, { metadata });
  const chunks: Uint8Array[] = [];
  return new Promise((resolve, reject) => {
    call.on('data', ({ chunk }) => chunks.push(chunk));
    call.on('error', reject).on('end', () => resolve(Buffer.concat(chunks)));
  });
}

/** The names of all stored uploads and markers, complete or not. */
export async function storedUploads({ broker }: TestBroker): Promise<string[]> {
  const blobs = await promised<readonly BlobInfo[]>((done) => broker.log.blobs!.list('uploads', done));
  return blobs.map(({ name }) => name);
}
