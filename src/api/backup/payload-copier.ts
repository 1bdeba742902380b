import { createHash } from 'node:crypto';
import { create } from '@bufbuild/protobuf';
import { parseSealedName, parseUploadId } from '../../broker/payloads/upload-format.ts';
import { UploadStore } from '../../broker/payloads/upload-store.ts';
import { checkQualified } from '../../core/namespace.ts';
import { HubError, invalid, toHubError } from '../../std/errors.ts';
import type * as pb from '../../wire/gen/agenthub/v1/admin_pb.ts';
import {
  ExportPayloadResponseSchema,
  ImportPayloadResponseSchema,
} from '../../wire/gen/agenthub/v1/admin_pb.ts';
import type { PayloadRef } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { received } from '../../wire/native/service.ts';
import type { BackupSources } from './sources.ts';

const PART_BYTES = 1024 * 1024;
/** Long, because each attempt sends the whole payload again. */
const FULL_RETRY_MS = 5000;

type Requests = AsyncIterator<pb.ImportPayloadRequest, void>;

/** Copies large payloads and sealed events out of and into this cluster, with their ids, so that references to them stay valid. */
export class PayloadCopier {
  readonly #store: UploadStore;
  readonly #payloads: BackupSources['payloads'];
  /** The ids that are being imported. A retry may arrive before the broken call has ended. */
  readonly #importing = new Set<string>();

  constructor({ broker, payloads }: BackupSources) {
    this.#payloads = payloads;
    this.#store = new UploadStore(broker.log);
  }

  /** See `ExportPayload`. */
  async export(request: pb.ExportPayloadRequest): Promise<pb.ExportPayloadResponse> {
    checkRef(request.ref);
    this.#payloads.touch(request.ref.id);
    return exportPayload(this.#store, request);
  }

  /** See `ImportPayload`. */
  async import(requests: Requests): Promise<pb.ImportPayloadResponse> {
    const first = await nextPart(requests);
    if (!first) throw invalid('part', 'must be set');
    const { ref, mailbox } = first;
    checkRef(ref);
    checkQualified(mailbox, 'mailbox');
    using held = new DisposableStack();
    held.use(await this.#payloads.hold(ref.id));
    if (this.#importing.has(ref.id))
      throw new HubError('unavailable', 'another call is importing this payload', { retryAfterMs: 500 });
    this.#importing.add(ref.id);
    try {
      if (!(await this.#exists(ref))) {
        // An interrupted import may have left a part.
        await this.#store.delete(ref.id);
        await this.#store.write(ref.id, mailbox, verifiedChunks(ref, first, requests));
      }
    } catch (cause) {
      const { code, message } = toHubError(cause);
      throw code === 'exhausted'
        ? new HubError(code, message, { retryAfterMs: FULL_RETRY_MS, cause })
        : cause;
    } finally {
      this.#importing.delete(ref.id);
    }
    return create(ImportPayloadResponseSchema);
  }

  async #exists(ref: PayloadRef): Promise<boolean> {
    try {
      await this.#store.describe(ref);
      return true;
    } catch (error) {
      const { code } = toHubError(error);
      if (code === 'not_found' || code === 'corrupt') return false;
      throw error;
    }
  }
}

/** Reads and verifies one part of a payload. */
export async function exportPayload(
  store: UploadStore,
  { ref, offset }: Pick<pb.ExportPayloadRequest, 'ref' | 'offset'>,
): Promise<pb.ExportPayloadResponse> {
  checkRef(ref);
  if (offset > ref.size) throw invalid('offset', 'must not exceed the size');
  const { size, mailbox } = await store.describe(ref);
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of store.read(ref.id, size, Number(offset))) {
    chunks.push(chunk);
    bytes += chunk.length;
    if (bytes >= PART_BYTES) break;
  }
  return create(ExportPayloadResponseSchema, { part: { ref, mailbox, offset, data: Buffer.concat(chunks) } });
}

function checkRef(ref: PayloadRef | undefined): asserts ref is PayloadRef {
  if (!ref || !(parseUploadId(ref.id) ?? parseSealedName(ref.id)))
    throw invalid('ref', 'must have the id of a payload');
}

async function nextPart(requests: Requests): Promise<pb.PayloadPart | undefined> {
  const next = await requests.next();
  return next.done ? undefined : received(next.value).part;
}

/** Throws after the last chunk, and so before the commit, unless the chunks match the reference. */
async function* verifiedChunks(
  ref: PayloadRef,
  first: pb.PayloadPart,
  rest: Requests,
): AsyncGenerator<Uint8Array> {
  const hash = createHash('sha256');
  let size = 0n;
  for (let part: pb.PayloadPart | undefined = first; part && size <= ref.size; part = await nextPart(rest)) {
    hash.update(part.data);
    size += BigInt(part.data.length);
    yield part.data;
  }
  if (size !== ref.size || !hash.digest().equals(ref.sha256))
    throw invalid('part', 'the parts do not have the size and the SHA-256 of their reference');
}
