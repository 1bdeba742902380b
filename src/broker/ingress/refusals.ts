import { Kind } from '../../core/shard/task-table.ts';
import type { Metrics } from '../../obs/metrics.ts';
import type { Done } from '../../std/done.ts';
import type { HubError } from '../../std/errors.ts';
import { TextCache } from '../../wire/codec/text-cache.ts';
import { Entry } from '../../wire/records/entry.ts';
import { readTasks } from '../../wire/records/tasks-record.ts';
import type { BatchAck, BatchItem, DuplicateReports } from './batch-ack.ts';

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

  constructor(metrics: Metrics, queryKnown: KnownIdsQuery) {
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

  /** Refuses the tasks whose ids the shard does not know, and acknowledges the others as duplicates. */
  refuseUnknown(
    shard: number,
    hashes: Uint32Array,
    items: readonly BatchItem[],
    error: HubError,
    duplicates?: DuplicateReports,
  ): void {
    if (items.length === 0) return;
    this.queryKnown(shard, hashes, (queryError, known) => {
      // An owner can't answer without its log, whose error names the cause.
      const refusal = error.code === 'unavailable' ? error : (queryError ?? error);
      for (const [at, { ack, index }] of items.entries()) {
        if (known?.[at] === true) {
          duplicates?.report(index, true);
          ack.done(1);
        } else this.refuse(ack, index, refusal);
      }
    });
  }

  /** Like {@link refuseUnknown}, for a record that the log did not store. `items` are its tasks, in order. */
  refuseRecord(shard: number, record: Buffer, items: readonly BatchItem[], error: HubError): void {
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

  /** Like {@link refuseUnknown}, for one shard of a broadcast. `ack` has one item for each of its shards. */
  refuseUnknownBroadcast(shard: number, hash: Uint32Array, ack: BatchAck, error: HubError): void {
    this.queryKnown(shard, hash, (queryError, known) => {
      if (known?.[0] === true) ack.done(1);
      // Count the broadcast once, however many shards refuse it.
      else if (ack.refused.length > 0) ack.refuse(0, error);
      else this.refuse(ack, 0, queryError ?? error);
    });
  }
}
