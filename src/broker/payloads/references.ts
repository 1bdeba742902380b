import { z } from 'zod';
import type { SealedPart } from '../../core/shard/sealed-parts.ts';
import { blobsOf } from '../../core/shard/sealed-parts.ts';
import { Kind } from '../../core/shard/task-table.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import type { Sliced } from '../../std/slices.ts';
import { runSliced } from '../../std/slices.ts';
import type { PayloadRef } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { payloadRefIn } from '../../wire/native/tasks/payload-ref.ts';
import { readTaskRecord } from '../../wire/native/streams/task-record.ts';
import { entryBody, entryBodyStart, entryKind, entryLength } from '../../wire/records/entry.ts';
import { readMoved } from '../../wire/records/moved-entry.ts';
import { sealedIn } from '../../wire/records/task-snapshot.ts';
import { readTreeMessage } from '../../wire/records/tree-message.ts';
import { waitForAllEnds } from '../owner/log/read-barrier.ts';
import type { OwnerView } from '../owner/view.ts';
import { scanTasks } from '../scans/scan.ts';
import { json, nothing } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { ShardRpc } from '../rpc/shard-rpc.ts';

/** Responses have only the random end of each id. A collision merely delays a deletion. */
const SUFFIX_LENGTH = 12;

const FIND_REFERENCES = {
  name: 'FindPayloadRefs',
  request: nothing,
  response: json('references', z.array(z.string())),
};

/** Finds the uploads and the sealed events to which the shards of all brokers refer. */
export class PayloadReferences {
  readonly #rpc: ShardRpc<undefined, string[]>;

  constructor(router: Router, clock: Clock) {
    this.#rpc = router.defineShardRpc(FIND_REFERENCES, true, (_request, owners, done) => {
      waitForAllEnds(owners, (error) => {
        if (error) done(error, undefined);
        else runSliced(clock, scan(owners), done);
      });
    });
  }

  /**
   * Scans all shards, and fails unless all respond. This is no snapshot: a scan can miss a reference that an outbox
   * forwards meanwhile.
   */
  find(done: Done<(id: string) => boolean>): void {
    this.#rpc.callAll(undefined, (error, responses) => {
      if (error) return done(error, undefined);
      const suffixes = new Set(responses.flat());
      done(undefined, (id) => suffixes.has(id.slice(-SUFFIX_LENGTH)));
    });
  }
}

function* scan(owners: readonly OwnerView[]): Sliced<string[]> {
  const suffixes = new Set<string>();
  const add = (blob: { readonly id: string } | undefined): void => {
    if (blob) suffixes.add(blob.id.slice(-SUFFIX_LENGTH));
  };
  const addSealed = (parts: readonly SealedPart[] | undefined): void => parts && blobsOf(parts).forEach(add);
  for (const owner of owners) {
    const { tasks, batches, streams, outbox, records } = owner.state;
    // In the order in which references move: from the sealer to a task, and from there to the outbox or a record.
    owner.offload.sealer.pendingBlobs.forEach(add);
    yield* scanTasks([owner], (_owner, slot) => {
      add(refOfEntry(batches.bytes(tasks.batch[slot]!), tasks.offset[slot]!));
      addSealed(streams.get(slot)?.sealed);
    });
    yield;
    for (let shard = 0; shard < outbox.shards; shard++) {
      for (const { entry } of outbox.pending(shard)) {
        add(refOfEntry(entry, 0));
        if (entryKind(entry, 0) === Kind.moved) addSealed(sealedIn(readMoved(entry, 0).task.extensions));
      }
    }
    for (const { bytes } of records.values()) {
      const { result, sealed } = readTaskRecord(bytes);
      add(payloadRefIn(result));
      addSealed(sealed);
    }
  }
  return [...suffixes];
}

function refOfEntry(record: Uint8Array, offset: number): PayloadRef | undefined {
  const kind = entryKind(record, offset);
  if (kind === Kind.ids) return undefined;
  if (kind === Kind.moved) return refOfEntry(record, readMoved(record, offset).start);
  if (kind === Kind.treeMessage) return payloadRefIn(readTreeMessage(entryBody(record, offset)).result);
  return payloadRefIn(record, entryBodyStart(record, offset), offset + entryLength(record, offset));
}
