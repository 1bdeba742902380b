import { create } from '@bufbuild/protobuf';
import { checkSealed } from '../../broker/ingress/extension-check.ts';
import { bareName } from '../../core/namespace.ts';
import { taskKey } from '../../core/task-name.ts';
import type { RecordStore } from '../../history/history.ts';
import { refusalOf } from '../../obs/internal-errors.ts';
import { promised, succeeded } from '../../std/done.ts';
import { HubError, invalid, toHubError } from '../../std/errors.ts';
import { decode } from '../../wire/codec/decode.ts';
import { readCard } from '../../wire/documents/card-document.ts';
import { readControls } from '../../wire/documents/controls-document.ts';
import type { BackupItem, RestoreBackupResponse } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { RestoreBackupResponseSchema } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Refusal } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { TaskRecordSchema } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { readTaskRecord } from '../../wire/native/streams/task-record.ts';
import { storableRecord } from '../../wire/native/streams/storable-record.ts';
import { checkCard, checkCardMailbox } from '../registry/card-checks.ts';
import { clusterIdOf } from './cluster-id.ts';
import { referencesIn } from './references.ts';
import {
  erasedDataRefusal,
  erasureWarnings,
  KEYS_LEFT_OUT,
  KEYS_RESTORED,
  startOf,
} from './restore-warnings.ts';
import type { BackupSources } from './sources.ts';

/** What the items of one call share. */
interface Batch {
  readonly items: readonly BackupItem[];
  readonly writes: Map<string, Promise<boolean>>;
  /** The items that were ignored. */
  readonly known: Set<BackupItem>;
  readonly warnings: Set<string>;
}

/** Adds the items of a backup to this cluster. Restoring an item again changes nothing. */
export class Restorer {
  readonly #sources: BackupSources;

  constructor(sources: BackupSources) {
    this.#sources = sources;
  }

  /** See `RestoreBackup`. Tasks keep their order, and are restored after the other items. */
  async restore(items: readonly BackupItem[], withErasedData = false): Promise<RestoreBackupResponse> {
    const first = withErasedData ? undefined : items.find(({ item }) => item.case === 'startedAtMs');
    const undone = first ? this.#sources.erasures.undoneBy(startOf(first).getTime()) : [];
    if (undone.length > 0) throw erasedDataRefusal(undone);
    const refused: Refusal[] = [];
    const batch: Batch = { items, writes: new Map(), known: new Set(), warnings: new Set() };
    await Promise.all(
      items.map((item, index) =>
        this.#restore(item, batch).catch((error: unknown) =>
          refused.push(refusalOf(index, toHubError(error))),
        ),
      ),
    );
    const failed = new Set(refused.map(({ index }) => index));
    const tasks = items.flatMap(({ item }, index) =>
      item.case === 'task' && !failed.has(index) ? [{ index, task: item.value }] : [],
    );
    const imported = await this.#sources.bulk.import(
      { tasks: tasks.map(({ task }) => task) },
      {
        isChecked: () => true,
        report: (at, isDuplicate) => void (isDuplicate && batch.known.add(items[tasks[at]!.index]!)),
      },
    );
    for (const refusal of imported.refused) refused.push({ ...refusal, index: tasks[refusal.index]!.index });
    return create(RestoreBackupResponseSchema, {
      refused: refused.sort((a, b) => a.index - b.index),
      warnings: [...batch.warnings],
      known: items.flatMap((item, index) => (batch.known.has(item) ? index : [])),
    });
  }

  async #restore(whole: BackupItem, batch: Batch): Promise<void> {
    const { item } = whole;
    // Restarts the grace time of its blobs, also each time that a task is retried while the cluster is full.
    for (const { ref } of referencesIn(item)) (await this.#sources.payloads.hold(ref.id))[Symbol.dispose]();
    switch (item.case) {
      case 'startedAtMs':
        return await this.#warnOfErasures(whole, batch);
      case 'taskTokenKeys':
        return await this.#taskTokenKeys(item.value, whole.clusterId, batch);
      case 'webhookKeys':
        return await this.#sources.webhookKeys.restore(item.value);
      case 'controls':
        return await this.#controls(item.value);
      case 'card':
        if (!(await this.#card(item.value))) batch.known.add(whole);
        return;
      case 'record':
        if (!(await this.#record(item.value, batch.writes))) batch.known.add(whole);
        return;
      case 'endedIds':
        return await this.#sources.bulk.importIds(item.value);
      case 'task':
      case 'damage':
        return;
      case 'payload':
        throw invalid('payload', 'must be sent with ImportPayload');
      case undefined:
        throw invalid('item', 'is unknown to this version of AgentHub');
    }
  }

  async #warnOfErasures(first: BackupItem, { warnings }: Batch): Promise<void> {
    const undone = await this.#sources.erasures.markRestored(startOf(first).getTime());
    for (const warning of erasureWarnings(first, undone)) warnings.add(warning);
  }

  /** If a cluster lacks a key of its own backup, the key was deleted, which is how task tokens are revoked. */
  async #taskTokenKeys(exported: string, clusterId: string, { items, warnings }: Batch): Promise<void> {
    const { taskTokenKeys } = this.#sources;
    if (await this.#isOwnBackup(clusterId, items)) {
      const stored = await taskTokenKeys.stored();
      if (exported.split(' ').some((key) => !stored.includes(key))) warnings.add(KEYS_LEFT_OUT);
      return;
    }
    await taskTokenKeys.restore(exported);
    warnings.add(KEYS_RESTORED);
  }

  /** The first webhook key of a backup without a cluster id is that of its cluster. */
  async #isOwnBackup(clusterId: string, items: readonly BackupItem[]): Promise<boolean> {
    const { broker, webhookKeys } = this.#sources;
    if (clusterId !== '') return clusterId === clusterIdOf(broker.log);
    const [own] = await webhookKeys.stored();
    return items.some(({ item }) => item.case === 'webhookKeys' && item.value.split(' ')[0] === own);
  }

  #controls(document: string): Promise<void> {
    const controls = readControls(document);
    if (!controls) throw invalid('controls', 'is not a document of pauses and throttles');
    return this.#sources.controls.restore(controls);
  }

  /** A card that the cluster has is newer than the backup. Resolves with whether the card was added. */
  async #card(document: string): Promise<boolean> {
    const { cards } = this.#sources;
    const stored = readCard(document);
    if (!stored) throw invalid('card', 'is not the document of a card');
    checkCardMailbox(bareName(stored.mailbox));
    checkCard(stored.card);
    if (await cards.get(stored.mailbox)) return false;
    await cards.put(stored.mailbox, stored.card);
    return true;
  }

  /** @param writes the last write of this call for each task, which the next one must follow */
  #record(record: Uint8Array, writes: Map<string, Promise<boolean>>): Promise<boolean> {
    const { history } = this.#sources.broker;
    const store = history.records;
    if (!store) throw new HubError('precondition', 'task records need history.enabled');
    const { result } = decode(TaskRecordSchema, record);
    const { to = '', taskId = '' } = result ?? {};
    if (to === '' || taskId === '') throw invalid('record', 'must have a result with a mailbox and an id');
    checkSealed(readTaskRecord(record).sealed ?? [], to, 'record');
    const key = taskKey({ mailbox: to, id: taskId });
    const put = (): Promise<boolean> => putIfNewer(store, to, taskId, storableRecord(history, to, record));
    const write = writes.get(key)?.then(put) ?? put();
    writes.set(key, write);
    return write;
  }
}

async function putIfNewer(
  store: RecordStore,
  mailbox: string,
  id: string,
  record: Uint8Array,
): Promise<boolean> {
  const stored = await promised<Uint8Array | undefined>((done) => store.get(mailbox, id, done));
  if (stored && readTaskRecord(stored).finishedAt >= readTaskRecord(record).finishedAt) return false;
  await succeeded((done) => store.put(mailbox, id, record, done));
  return true;
}
