import { Kind } from '../../core/shard/task-table.ts';
import type { Metrics } from '../../obs/metrics.ts';
import type { Done } from '../../std/done.ts';
import type { HubError } from '../../std/errors.ts';
import { TextCache } from '../../wire/codec/text-cache.ts';
import { Entry } from '../../wire/records/entry.ts';
import { readTasks } from '../../wire/records/tasks-record.ts';
import type { BatchAck, BatchItem, DuplicateReports } from './batch-ack.ts';
import type { IdChecks, NamedId } from './id-checks.ts';
import { idRefusal } from './id-checks.ts';

/** A task of a batch, with its id if its publisher has chosen that. */
export interface PublishedItem extends BatchItem {
  readonly chosen?: NamedId | undefined;
}

/**
 * Asks the owner of a shard whether it knows these ids. Each hash has four words. `done` is called once, with an error
 * if the owner is unreachable.
 */
export type KnownIdsQuery = (shard: number, hashes: Uint32Array, done: Done<readonly boolean[]>) => void;

/**
 * Refuses tasks, and counts the refusals. A task that was accepted before is never refused for lack of room: its
 * publisher is only retrying because the acknowledgement was lost.
 */
export class Refusals {
  private readonly metrics: Metrics;
  private readonly queryKnown: KnownIdsQuery;
  private readonly idChecks: () => IdChecks;

  constructor(metrics: Metrics, queryKnown: KnownIdsQuery, idChecks: () => IdChecks) {
    this.idChecks = idChecks;
    this.metrics = metrics;
    this.queryKnown = queryKnown;
  }

  /** Refuses one task of a batch unconditionally. */
  refuse(ack: BatchAck, index: number, error: HubError): void {
    const { metrics } = this;
    metrics.refused.of(error.code).add();
    if (error.limit !== undefined) metrics.limits.of(error.limit).add();
    ack.refuse(index, error);
  }

  /** Refuses the tasks whose ids the shard does not know, and acknowledges the repeats among the others. */
  refuseUnknown(
    shard: number,
    hashes: Uint32Array,
    items: readonly PublishedItem[],
    error: HubError,
    duplicates?: DuplicateReports,
  ): void {
    if (items.length === 0) return;
    this.queryKnown(shard, hashes, (queryError, known) => {
      // An owner can't answer without its log, whose error names the cause.
      const refusal = error.code === 'unavailable' ? error : (queryError ?? error);
      for (const [at, item] of items.entries()) {
        if (known?.[at] === true) this.acknowledgeRepeat(shard, item, duplicates);
        else this.refuse(item.ack, item.index, refusal);
      }
    });
  }

  /** Acknowledges a task whose id the shard knows, unless that id is another task's. */
  private acknowledgeRepeat(
    shard: number,
    { ack, index, chosen }: PublishedItem,
    duplicates?: DuplicateReports,
  ): void {
    const settle = (refusal: HubError | undefined): void => {
      if (refusal) return this.refuse(ack, index, refusal);
      duplicates?.report(index, true);
      ack.done(1);
    };
    if (!chosen) return settle(undefined);
    this.idChecks().check(shard, 0, [chosen], (error, verdicts) =>
      settle(idRefusal(chosen, verdicts?.[0], error)),
    );
  }

  /** Like {@link refuseUnknown}, for a record that the log did not store. `items` are its tasks, in order. */
  refuseRecord(shard: number, record: Buffer, items: readonly PublishedItem[], error: HubError): void {
    const words: number[] = [];
    readTasks(record, new Entry(), new TextCache(2), {
      begin() {},
      entry({ a, b, c, d, kind }, _index, source) {
        // Forwarded entries belong to no batch.
        if (source >= 0) return;
        // A republished schedule may have changed, so query a hash that is never known.
        if (kind === Kind.schedule) words.push(0, 0, 0, 0);
        else words.push(a, b, c, d);
      },
    });
    this.refuseUnknown(shard, Uint32Array.from(words), items, error);
  }

  /** Like {@link refuseUnknown}, for one shard of a broadcast. The item's `ack` has one item for each of its shards. */
  refuseUnknownBroadcast(shard: number, hash: Uint32Array, item: PublishedItem, error: HubError): void {
    const { ack } = item;
    this.queryKnown(shard, hash, (queryError, known) => {
      if (known?.[0] === true) this.acknowledgeRepeat(shard, item);
      // Count the broadcast once, however many shards refuse it.
      else if (ack.refused.length > 0) ack.refuse(0, error);
      else this.refuse(ack, 0, queryError ?? error);
    });
  }
}
