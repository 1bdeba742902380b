import { namespaceOf, WEBHOOKS_NAMESPACE } from '../../core/namespace.ts';
import type { HubError } from '../../std/errors.ts';
import type { Screen } from '../../std/terminal.ts';
import type { BackupItem, PayloadPart, RestoreBackupResponse } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { payloadRefIn } from '../../wire/native/tasks/payload-ref.ts';
import { isSchedule } from '../../wire/native/tasks/schedule.ts';
import type { Caller } from '../caller.ts';
import { warn } from '../output/output.ts';
import type { Frame } from './format.ts';
import { itemIn } from './format.ts';
import type { PartBuffer } from './part-buffer.ts';
import { importParts, isLastPart } from './payloads.ts';
import type { Retries } from './retries.ts';
import type { Tally } from './tally.ts';

/** The limits of one call, unless a single item is larger. */
const BATCH_ITEMS = 1000;
const BATCH_BYTES = 1024 * 1024;

/** Sends the items of a backup to a cluster. Items of one kind are durable before the next kind is sent. */
export class Restore {
  /** The number of items that the cluster has refused permanently, and the first error. */
  refused: { count: number; readonly first: HubError } | undefined;
  /** What the user must know about erasures and revoked tokens. Each is printed at once, because the restore may fail later. */
  readonly warnings = new Set<string>();
  /** Whether an erasure has started during the restore, and so may have missed some items. */
  overlapsErasure = false;
  readonly #options: RestoreOptions;
  #withErasedData: boolean;
  readonly #batch: BackupItem[] = [];
  readonly #known = new WeakSet<BackupItem>();
  #batchBytes = 0;

  constructor(options: RestoreOptions) {
    this.#options = options;
    this.#withErasedData = options.withErasedData;
  }

  /** Restores the items. If `frames` throws, the items before that point have been restored. */
  async run(frames: AsyncIterable<Frame>): Promise<void> {
    // Brokers start on a webhook at once, and give it up if its task is missing.
    const webhooks: Uint8Array[] = [];
    // A schedule that is due starts a run at once, unless its previous run has been restored.
    const schedules: Uint8Array[] = [];
    let start: BackupItem | undefined;
    try {
      for await (const frame of frames) {
        const decoded = itemIn(frame.body);
        const { item } = decoded;
        if (item.case === 'startedAtMs') start = decoded;
        if (item.case === 'damage') warn(this.#options.screen, `the backup lacks data: ${item.value}`);
        if (item.case === 'payload') await this.#addPart(decoded, item.value, frame);
        else if (isWebhook(decoded)) webhooks.push(new Uint8Array(frame.body));
        else if (isDeferredSchedule(decoded)) schedules.push(new Uint8Array(frame.body));
        else await this.#add(decoded, frame.body.length);
      }
      for (const body of webhooks) await this.#add(itemIn(body), body.length);
    } finally {
      await this.#flush();
      for (const body of schedules) await this.#add(itemIn(body), body.length);
      await this.#flush();
    }
    if (!start) return;
    // The broker must record such an erasure instead of refusing, because the items have been restored.
    this.#withErasedData = true;
    const warned = this.warnings.size;
    await this.#add(start, 0);
    await this.#flush();
    this.overlapsErasure = this.warnings.size > warned;
  }

  async #add(item: BackupItem, bytes: number): Promise<void> {
    const isFull = this.#batch.length === BATCH_ITEMS || this.#batchBytes + bytes > BATCH_BYTES;
    const last = this.#batch.at(-1);
    if (isFull || (last && kindOf(last) !== kindOf(item))) await this.#flush();
    this.#batch.push(item);
    this.#batchBytes += bytes;
  }

  /** A payload that was damaged in its cluster has no last part, and is not sent. */
  async #addPart(item: BackupItem, part: PayloadPart, frame: Frame): Promise<void> {
    const { buffer, target, retries, tally } = this.#options;
    if (part.offset === 0n) {
      await this.#flush();
      await buffer.clear();
    }
    await buffer.add(frame);
    if (!isLastPart(part)) return;
    await retries.call(() => importParts(target, buffer.parts()));
    tally.add(item);
  }

  async #flush(): Promise<void> {
    const { retries, tally } = this.#options;
    const batch = this.#batch.splice(0);
    this.#batchBytes = 0;
    const refused = await retries.send(batch, (items) => this.#send(items));
    for (const [index, item] of batch.entries()) {
      const error = refused.get(index);
      if (this.#known.has(item)) tally.known++;
      else if (!error) tally.add(item);
      // The tasks of paused mailboxes would run.
      else if (item.item.case === 'controls') throw error;
      else (this.refused ??= { count: 0, first: error }).count++;
    }
  }

  async #send(items: BackupItem[]): Promise<RestoreBackupResponse> {
    const { target, screen } = this.#options;
    const response = await target.call(Admin.method.restoreBackup, {
      items,
      withErasedData: this.#withErasedData,
    });
    for (const index of response.known) this.#known.add(items[index]!);
    for (const warning of response.warnings) {
      if (!this.warnings.has(warning)) warn(screen, warning);
      this.warnings.add(warning);
    }
    return response;
  }
}

/** The dependencies of a {@link Restore}. */
export interface RestoreOptions {
  readonly target: Caller;
  readonly retries: Retries;
  readonly buffer: PartBuffer;
  readonly tally: Tally;
  /** See `RestoreBackupRequest.with_erased_data`. */
  readonly withErasedData: boolean;
  /** For warnings. */
  readonly screen: Screen;
}

/** All keys are of one kind, because a cluster recognizes an old backup of its own by the webhook key. */
function kindOf(item: BackupItem): string | undefined {
  if (item.item.case === 'taskTokenKeys' || item.item.case === 'webhookKeys') return 'keys';
  return isWebhook(item) ? 'webhook' : item.item.case;
}

function isWebhook({ item }: BackupItem): boolean {
  return item.case === 'task' && namespaceOf(item.value.mailbox) === WEBHOOKS_NAMESPACE;
}

/** A schedule with a large payload can't wait, because the target deletes a payload that nothing refers to. */
function isDeferredSchedule({ item }: BackupItem): boolean {
  const content = item.case === 'task' ? item.value.content : undefined;
  return content?.case === 'task' && isSchedule(content.value) && !payloadRefIn(content.value);
}
