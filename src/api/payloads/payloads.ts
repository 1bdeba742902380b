import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import type { CollectorOptions } from '../../broker/payloads/collector.ts';
import { Collector } from '../../broker/payloads/collector.ts';
import type { UploadId } from '../../broker/payloads/upload-format.ts';
import { nameHash, parseUploadId, uploadId } from '../../broker/payloads/upload-format.ts';
import { payloadNotFound, UploadStore } from '../../broker/payloads/upload-store.ts';
import type { Random } from '../../std/clock.ts';
import { HubError, invalid, toHubError } from '../../std/errors.ts';
import type { PayloadRef } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { checkAddress } from '../../wire/native/tasks/task-scan.ts';
import { requireDownloadAccess, requireUploadAccess } from './access.ts';
import { chunksUnlessStalled, TransferSlots, unlessStalled } from './transfers.ts';
import type { UploadQuotaOptions } from './upload-quota.ts';
import { UploadQuota } from './upload-quota.ts';

/** The large payloads and results of all front ends, with the caller's permissions, namespace and quotas. */
export class Payloads {
  readonly collector: Collector;
  readonly #options: PayloadsOptions;
  readonly #store: UploadStore;
  readonly #quota: UploadQuota;
  readonly #uploads: TransferSlots;
  readonly #downloads: TransferSlots;

  constructor(options: PayloadsOptions) {
    this.#options = options;
    this.#store = new UploadStore(options.broker.log);
    this.collector = new Collector(this.#store, options);
    this.#quota = new UploadQuota(this.collector, options);
    options.broker.sealedStore.chargeTo(this.#quota);
    this.#uploads = new TransferSlots(options.limits.payloadTransfers);
    this.#downloads = new TransferSlots(options.limits.payloadTransfers);
  }

  /** See `Client.uploadPayload`. */
  async upload(
    { mailbox: name, isResult, parentMailbox = '', size, chunks, isCancelled }: Upload,
    caller: Caller,
  ): Promise<PayloadRef> {
    const { broker, clock, random } = this.#options;
    checkAddress(name, 'mailbox');
    const mailbox = caller.names.qualify(name, 'mailbox');
    requireUploadAccess(caller, mailbox, isResult);
    const hasParent = parentMailbox !== '';
    if (hasParent) {
      checkAddress(parentMailbox, 'parent_mailbox');
      caller.require(
        { verb: 'work', resource: caller.names.qualify(parentMailbox, 'parent_mailbox') },
        'parent_mailbox',
      );
    }
    const id = uploadId(mailbox, isResult, random.token(16));
    try {
      using held = new DisposableStack();
      held.use(this.#uploads.take(caller.tenant));
      held.use(this.collector.pin(id));
      const upload = { id, mailbox, isResult, hasParent, size, isShared: caller.tenant !== undefined };
      const charged = this.#quota.charge(upload, chunksUnlessStalled(chunks, clock));
      return await this.#store.write(id, mailbox, charged, isCancelled);
    } catch (error) {
      const { limit } = toHubError(error);
      if (limit !== undefined) broker.metrics.limits.of(limit).add();
      // Otherwise the quota is freed after the grace time.
      if (broker.phase !== 'stopped') this.collector.update({ op: 'abandon', id }).catch(() => {});
      throw error;
    }
  }

  /** See `Client.downloadPayload`. */
  async download({ ref, offset, end = Infinity, write }: Download, caller: Caller): Promise<void> {
    const { isResult } = idOf(ref, caller);
    using held = new DisposableStack();
    held.use(this.#downloads.take(caller.tenant));
    const { size, mailbox } = await this.#store.describe(ref);
    requireDownloadAccess(caller, mailbox, isResult);
    if (offset > size) throw invalid('offset', `is beyond the end of the payload, which has ${size} bytes`);
    held.use(this.collector.pin(ref.id));
    let left = end - offset;
    for await (const chunk of this.#store.read(ref.id, size, offset)) {
      await unlessStalled(write(chunk.subarray(0, left)), this.#options.clock);
      left -= chunk.length;
      if (left <= 0) return;
    }
  }

  /**
   * Checks a reference that is about to enter the log, and restarts the grace time of its upload. `done` is called once,
   * asynchronously.
   *
   * @param to the qualified addressee of the task, or `undefined` for a result
   */
  claim(
    ref: PayloadRef,
    to: string | undefined,
    caller: Caller,
    done: (error: HubError | undefined) => void,
  ): void {
    this.#claim(ref, to, caller).then(
      () => done(undefined),
      (thrown: unknown) => {
        const error = toHubError(thrown);
        done(
          error.code === 'unavailable'
            ? new HubError('unavailable', error.message, { retryAfterMs: RETRY_MS })
            : error,
        );
      },
    );
  }

  /** Restarts the grace time of a blob that is being backed up, in case its task ends meanwhile. */
  touch(id: string): void {
    this.collector.update({ op: 'touch', id }).catch(() => {});
  }

  /** Keeps a blob that is being restored from being deleted. Rejects with `unavailable` while an earlier copy is. */
  async hold(id: string): Promise<Disposable> {
    const { isDeleted } = await this.collector.update({ op: 'touch', id });
    if (!isDeleted) return this.collector.pin(id);
    throw new HubError('unavailable', 'an earlier copy of this payload is being deleted; try again', {
      retryAfterMs: RETRY_MS,
    });
  }

  async #claim(ref: PayloadRef, to: string | undefined, caller: Caller): Promise<void> {
    const { isResult } = idOf(ref, caller);
    if (isResult !== (to === undefined))
      throw invalid(
        'payload_ref',
        `was uploaded for a ${isResult ? 'result' : 'task'}; upload the payload again`,
      );
    const { isDeleted } = await this.collector.update({ op: 'touch', id: ref.id });
    if (isDeleted) throw payloadNotFound();
    const { mailbox } = await this.#store.describe(ref);
    if (isResult) caller.require({ verb: 'work', resource: mailbox }, 'payload_ref');
    else if (mailbox !== to)
      throw invalid('payload_ref', 'was uploaded for another mailbox; upload the payload again');
  }
}

const RETRY_MS = 500;

/** The dependencies and settings of {@link Payloads}. */
export interface PayloadsOptions extends CollectorOptions, UploadQuotaOptions {
  readonly broker: CollectorOptions['broker'] &
    UploadQuotaOptions['broker'] &
    Pick<Broker, 'metrics' | 'sealedStore'>;
  readonly limits: UploadQuotaOptions['limits'] & { readonly payloadTransfers: number };
  readonly random: Random;
}

/** A payload to store, see `UploadPayloadRequest`. */
export interface Upload {
  readonly mailbox: string;
  readonly isResult: boolean;
  readonly parentMailbox?: string | undefined;
  readonly size: number | undefined;
  /** Must throw, and not end, if the client gives up. */
  readonly chunks: AsyncIterable<Uint8Array>;
  /** Whether the client has given up after the last chunk. Node.js half-closes a call just before it cancels it. */
  readonly isCancelled?: () => boolean;
}

/** A payload to read, see `DownloadPayloadRequest`. */
export interface Download {
  readonly ref: PayloadRef;
  readonly offset: number;
  /** The position after the last byte to read. Default: the end of the payload. */
  readonly end?: number | undefined;
  /** Takes a chunk of at most 256 KiB, and resolves when it is ready for the next one. */
  readonly write: (chunk: Buffer) => Promise<void>;
}

/** Audits and throws `not_found` unless an upload of the caller's namespace can have that reference. */
function idOf(ref: PayloadRef, caller: Caller): UploadId {
  const id = parseUploadId(ref.id);
  return id?.namespaceHash === nameHash(caller.names.namespace) ? id : caller.refuse(payloadNotFound());
}
