import { create } from '@bufbuild/protobuf';
import { z } from 'zod';
import { firstPage, itemOf, PAGE_BYTES } from '../../broker/queries/backup/page.ts';
import { ShardExports } from '../../broker/queries/backup/shard-exports.ts';
import { json } from '../../broker/rpc/method.ts';
import { HubError, invalid } from '../../std/errors.ts';
import { writeCard } from '../../wire/documents/card-document.ts';
import { writeControls } from '../../wire/documents/controls-document.ts';
import { FINGERPRINT_LEVEL } from '../../wire/feature-level.ts';
import type { BackupItem, ExportBackupResponse } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { BackupItemSchema, ExportBackupResponseSchema } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { lossField } from '../../wire/native/store-loss.ts';
import { clusterIdOf } from './cluster-id.ts';
import type { Cursor } from './cursor.ts';
import { CURSOR } from './cursor.ts';
import type { BackupSources } from './sources.ts';

/**
 * One more than the number of times that a task can become a new entry under the same placement rules: it migrates, its
 * end goes to the root of its tree, it becomes a direct result, and that result goes to the requester's shard.
 */
const PASSES = 5;
/** How long a call skips empty pages, in milliseconds. */
const SKIP_MS = 500;

const TOKEN = json('page token', z.object({ generation: z.string(), cursor: CURSOR }));

interface Page {
  readonly items: BackupItem[];
  readonly next: Cursor | undefined;
  readonly totalTasks?: bigint;
}

type Stage<Name> = Extract<Cursor, { stage: Name }>;

/**
 * Serves the pages of backups, without stopping anything.
 *
 * A pass scans each shard in log order, and then waits until the shard's outbox has been forwarded. So whatever has
 * left a shard before the scan reached it is in another shard's log, where the next pass finds it: each pass continues
 * where the last one ended. Records move only from shards to the history, and are read in that order.
 */
export class Exporter {
  readonly #sources: BackupSources;
  readonly #shards: ShardExports;

  constructor(sources: BackupSources) {
    this.#sources = sources;
    this.#shards = new ShardExports(sources.broker, sources.clock);
  }

  /** See `ExportBackup`. */
  async page(token: string): Promise<ExportBackupResponse> {
    const { clock, broker, status } = this.#sources;
    const deadline = clock.elapsed() + SKIP_MS;
    let page = await (token === '' ? this.#begin() : this.#at(this.#cursorIn(token)));
    while (page.items.length === 0 && page.next && clock.elapsed() < deadline)
      page = await this.#at(page.next);
    const { items, next: cursor, totalTasks = 0n } = page;
    const nextPageToken = cursor ? JSON.stringify({ generation: broker.log.generation, cursor }) : '';
    const clusterId = clusterIdOf(broker.log);
    return create(ExportBackupResponseSchema, {
      items,
      nextPageToken,
      totalTasks,
      clusterId,
      ...(broker.log.durability !== 'memory' && lossField(status.loss)),
    });
  }

  /** Whether the cluster has any task, result, dead letter or task record. */
  async hasTasks(): Promise<boolean> {
    if ((await this.#shards.countTasks()) > 0) return true;
    let page: Page = { items: [], next: { stage: 'pending', shard: 0 } };
    while (page.items.length === 0 && page.next) page = await this.#at(page.next);
    return page.items.length > 0;
  }

  #cursorIn(token: string): Cursor {
    const { log } = this.#sources.broker;
    const { generation, cursor } = TOKEN.read(Buffer.from(token));
    if (generation !== log.generation)
      throw new HubError(
        'precondition',
        'the backup began on another cluster, or its log was lost; begin again',
      );
    if ('shard' in cursor && cursor.shard > log.shards) throw invalid('page_token', 'names an unknown shard');
    return cursor;
  }

  async #begin(): Promise<Page> {
    const { broker, clock, controls, erasures } = this.#sources;
    const clusterId = clusterIdOf(broker.log);
    const items = [
      create(BackupItemSchema, {
        item: { case: 'startedAtMs', value: BigInt(Math.floor(clock.now())) },
        unfinishedErasures: erasures.unfinished().map(({ id, namespace }) => ({ id, namespace })),
      }),
    ];
    for (const keys of ['taskTokenKeys', 'webhookKeys'] as const) {
      const value = await this.#sources[keys].export();
      if (value !== undefined) items.push({ ...itemOf({ case: keys, value }), clusterId });
    }
    items.push(itemOf({ case: 'controls', value: writeControls(await controls.all()) }));
    const totalTasks = BigInt(await this.#shards.countTasks());
    return { items, totalTasks, next: { stage: 'cards', after: '' } };
  }

  #at(cursor: Cursor): Promise<Page> {
    switch (cursor.stage) {
      case 'cards':
        return this.#cards(cursor);
      case 'tasks':
        return this.#tasks(cursor);
      case 'ids':
        return this.#ids(cursor);
      case 'pending':
        return this.#pending(cursor);
      case 'history':
        return this.#history(cursor);
    }
  }

  async #cards({ after }: Stage<'cards'>): Promise<Page> {
    const { cards, broker } = this.#sources;
    const rest = (await cards.all())
      .filter(({ mailbox }) => mailbox > after)
      .sort((a, b) => (a.mailbox < b.mailbox ? -1 : 1));
    const page = firstPage(rest, ({ bytes }) => bytes);
    const items = page.map((card) => itemOf({ case: 'card', value: writeCard(card) }));
    if (page.length < rest.length) return { items, next: { stage: 'cards', after: page.at(-1)!.mailbox } };
    const rulesVersion = broker.shardMap.layout.rules.version;
    return { items, next: { stage: 'tasks', passesLeft: PASSES, rulesVersion, scanned: [], shard: 0 } };
  }

  async #tasks(cursor: Stage<'tasks'>): Promise<Page> {
    const { shard, passesLeft } = cursor;
    const { log, shardMap, cluster } = this.#sources.broker;
    const rulesVersion = shardMap.layout.rules.version;
    // New rules may move any task once more, so as many whole passes must follow this one.
    if (rulesVersion > cursor.rulesVersion)
      return { items: [], next: { ...cursor, rulesVersion, passesLeft: PASSES + 1 } };
    if (passesLeft === 0)
      return { items: [], next: { stage: cluster.level < FINGERPRINT_LEVEL ? 'pending' : 'ids', shard: 0 } };
    if (shard === log.shards) return { items: [], next: { ...cursor, shard: 0, passesLeft: passesLeft - 1 } };
    // A root in the last pass is newer than the backup. It would wait forever for sub-tasks that no pass has seen.
    const start = { step: 'tasks', after: cursor.scanned[shard] ?? 0, omitsRoots: passesLeft === 1 } as const;
    const { items, next } = await this.#shards.page(shard, cursor.position ?? start);
    if (next.step !== 'scanned') return { items, next: { ...cursor, position: next } };
    const scanned = cursor.scanned.toSpliced(shard, 1, next.until);
    return { items, next: { ...cursor, scanned, shard: shard + 1, position: undefined } };
  }

  /** The ids follow the tasks, so that they include those of the tasks that have ended before a pass could read them. */
  async #ids({ stage, shard, position }: Stage<'ids'>): Promise<Page> {
    if (shard === this.#sources.broker.log.shards) return { items: [], next: { stage: 'pending', shard: 0 } };
    const { items, next } = await this.#shards.page(shard, position ?? { step: 'ids', part: 0 });
    return {
      items,
      next: next.step === 'scanned' ? { stage, shard: shard + 1 } : { stage, shard, position: next },
    };
  }

  async #pending({ stage, shard, position }: Stage<'pending'>): Promise<Page> {
    const { log, history } = this.#sources.broker;
    if (shard === log.shards || !history.records) return { items: [], next: { stage: 'history' } };
    const { items, next } = await this.#shards.page(shard, position ?? { step: 'records', after: '' });
    return {
      items,
      next: next.step === 'scanned' ? { stage, shard: shard + 1 } : { stage, shard, position: next },
    };
  }

  async #history({ stage, range }: Stage<'history'>): Promise<Page> {
    const { records = [], rest } =
      (await this.#sources.broker.history.records?.scan(range, PAGE_BYTES)) ?? {};
    const items = records.map((value) => itemOf({ case: 'record', value }));
    return { items, next: rest && { stage, range: rest } };
  }
}
