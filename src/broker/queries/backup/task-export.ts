import { create } from '@bufbuild/protobuf';
import { sourceMailbox } from '../../../core/mailbox-name.ts';
import { bareName, DEFAULT_NAMESPACE, namespaceOf } from '../../../core/namespace.ts';
import type { StateView } from '../../../core/shard/state-view.ts';
import { Flag, Kind } from '../../../core/shard/task-table.ts';
import type { Done } from '../../../std/done.ts';
import { HubError } from '../../../std/errors.ts';
import { milliseconds } from '../../../wire/codec/milliseconds.ts';
import type { ImportedTask } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { ImportedTaskSchema } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { payloadRefIn } from '../../../wire/native/tasks/payload-ref.ts';
import { entryBody, entryFingerprint, entryHash } from '../../../wire/records/entry.ts';
import { readFailure } from '../../../wire/records/failure-text.ts';
import { snapshotOf } from '../../../wire/records/task-snapshot.ts';
import { fieldsOf, originOf } from '../../owner/base/task-fields.ts';
import type { OwnerView } from '../../owner/view.ts';

/** Where and when a task is exported. */
export interface ExportSource {
  /** The generation of the task's log. */
  readonly generation: string;
  readonly now: number;
}

/**
 * Exports the task, dead letter or result in this slot for another cluster, as it is now. `done` may be called
 * synchronously. The error is `corrupt`, with the name of the task, if it is damaged.
 */
export function exportTask(
  owner: OwnerView,
  slot: number,
  source: ExportSource,
  done: Done<ImportedTask>,
): void {
  const { state } = owner;
  const { contents } = owner.offload;
  const task = exportFields(owner, slot, source);
  const kind = state.tasks.kind[slot] === Kind.result ? 'result' : 'task';
  const { id } = fieldsOf(state, slot);
  contents.load(slot, (error, whole) => {
    if (error)
      return done(error.code === 'corrupt' ? damaged(kind, id, task.mailbox, error) : error, undefined);
    task.content = { case: kind, value: entryBody(whole.entry, 0) };
    if (whole.extensions) task.extensions = whole.extensions;
    done(undefined, task);
  });
}

/**
 * The approximate size of a task with its events, its saved state and its errors. Its blobs count too, so that a
 * batch is copied before the blobs of tasks that end meanwhile are deleted.
 */
export function exportedBytes(state: StateView, slot: number): number {
  const { tasks, batches, deadLetters } = state;
  const body = entryBody(batches.bytes(tasks.batch[slot]!), tasks.offset[slot]!);
  const ref = tasks.kind[slot] === Kind.treeMessage ? undefined : payloadRefIn(body);
  const sealedBytes = state.streams.get(slot)?.sealedTotals.bytes ?? 0;
  return (
    state.wholeBytesOf(slot) +
    sealedBytes +
    Buffer.byteLength(deadLetters.get(slot)?.error ?? '') +
    Number(ref?.size ?? 0)
  );
}

/** The error for a task, a result or a record that can't be exported. */
export function damaged(what: string, id: string, mailbox: string, cause: HubError): HubError {
  const namespace = namespaceOf(mailbox);
  const where = bareName(mailbox) + (namespace === DEFAULT_NAMESPACE ? '' : ` of the namespace ${namespace}`);
  return new HubError('corrupt', `the ${what} ${id} in ${where} is damaged: ${cause.message}`, { cause });
}

/** The fields that are always in memory. */
function exportFields(
  { state, queues }: OwnerView,
  slot: number,
  { generation, now }: ExportSource,
): ImportedTask {
  const { tasks, batches, mailboxes } = state;
  const record = batches.bytes(tasks.batch[slot]!);
  const offset = tasks.offset[slot]!;
  const isResult = tasks.kind[slot] === Kind.result;
  const { flags, attempts, accepted, notBefore, deadline, deadLetter } = snapshotOf(state, slot);
  // The export requeues a running task, so its retention time starts again. A lost task may lack that time.
  const isRequeued = queues.leaseTable.isLeased(slot) || (flags & Flag.lost && notBefore === 0);
  const name = mailboxes.name(tasks.mailbox[slot]!);
  const failure = readFailure(deadLetter?.error ?? '');
  return create(ImportedTaskSchema, {
    mailbox: sourceMailbox(name),
    resultId: isResult ? `${generation}/${entryHash(record, offset).join('-')}` : '',
    sessionId: flags & Flag.shared ? '' : originOf(state, slot),
    attempts,
    started: queues.leaseTable.delivery(slot) > 0,
    acceptedAtMs: milliseconds(accepted),
    notBeforeMs: milliseconds(isRequeued ? now : notBefore),
    deadlineMs: flags & Flag.deadline ? milliseconds(deadline) : 0n,
    deadReason: deadLetter?.reason ?? '',
    deadError: failure.error,
    deadExecutor: failure.executor,
    deadStack: failure.stack,
    deadPublicError: failure.publicError ?? '',
    fingerprint: BigInt(entryFingerprint(record, offset)),
    deadAtMs: milliseconds(deadLetter?.at ?? 0),
  });
}
