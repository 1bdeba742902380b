import type { Claimant } from '../../../core/cost/claimant.ts';
import { Rank } from '../../../core/cost/claimant.ts';
import { parsePartition } from '../../../core/placement/rules.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { Outcome } from '../../../core/shard/state.ts';
import { Flag, KEY_FLAGS, Kind, MAX_DELIVERIES, State } from '../../../core/shard/task-table.ts';
import type { TaskFields } from '../../../wire/native/tasks/task-scan.ts';
import { readTaskFields } from '../../../wire/native/tasks/task-scan.ts';
import { asReplayed, hasOwnNoReplay } from '../../../wire/native/tasks/replayed-task.ts';
import type { TaskKeys } from '../../../wire/native/tasks/task-keys.ts';
import { NO_KEYS, readTaskKeys } from '../../../wire/native/tasks/task-keys.ts';
import { entryBody, entryBodyStart, entryOrigin } from '../../../wire/records/entry.ts';
import { INDEXED_PAYLOAD_BYTES } from '../../../history/history.ts';
import { ByteWriter } from '../../../wire/codec/bytes.ts';
import { NO_BYTES } from '../../../wire/native/frames/delivery.ts';
import {
  resultPayloadBytes,
  taskPayloadBytes,
  writeTaskRecord,
} from '../../../wire/native/streams/task-record.ts';
import type { ParentFields } from '../../../wire/native/tasks/task-parent.ts';
import { readTaskParent } from '../../../wire/native/tasks/task-parent.ts';
import type { ResultOutcome } from '../../../wire/native/tasks/result.ts';
import { readFailure } from '../../../wire/records/failure-text.ts';
import type { RecordSource } from '../../../wire/native/streams/task-record.ts';
import { joinRecord, removedPayloadBytes } from '../../../wire/records/offloaded.ts';
import type { CopiedTask } from '../../../wire/records/owner-record.ts';
import { snapshotOf } from '../../../wire/records/task-snapshot.ts';
import { encodeLedger } from '../../../wire/records/tree-ledger.ts';
import { sourceMailbox } from '../../../core/mailbox-name.ts';
import type { StateView } from '../../../core/shard/state-view.ts';

/**
 * The largest size of a task or a result together with the task's events, in bytes. Copy-forward and migration write
 * them into one record, and logs accept 8 MiB.
 */
export const MAX_TASK_WITH_EVENTS_BYTES = 7 * 1024 * 1024;

/** The serialized task, result or tree message in this slot. An offloaded one lacks its payload. */
export function bodyOf({ tasks, batches }: StateView, slot: number): Buffer {
  return entryBody(batches.bytes(tasks.batch[slot]!), tasks.offset[slot]!);
}

/** Like {@link bodyOf}, as workers and readers get the task: with what replays have changed. */
export function currentBodyOf(state: StateView, slot: number): Uint8Array {
  return asReplayed(bodyOf(state, slot), state.streams.get(slot)?.ledger);
}

/** Decodes the fields of the task in this slot, as in {@link currentBodyOf}. */
export function fieldsOf(state: StateView, slot: number): TaskFields {
  const fields = readTaskFields(bodyOf(state, slot));
  const ledger = fields.budget > 0 || fields.noReplay ? state.streams.get(slot)?.ledger : undefined;
  if (!ledger) return fields;
  return {
    ...fields,
    budget: ledger.budget ?? fields.budget,
    noReplay: fields.noReplay && !ledger.formerRoots,
  };
}

/** Whether the dead letter in this slot can never be replayed. */
export function isFinalDeadLetter(state: StateView, slot: number): boolean {
  const { kind, deliveries } = state.tasks;
  if (kind[slot] === Kind.result) return false;
  if (deliveries[slot]! >= MAX_DELIVERIES) return true;
  return parentOf(state, slot)?.detached === false
    ? hasOwnNoReplay(bodyOf(state, slot))
    : fieldsOf(state, slot).noReplay;
}

/** Decodes the keys of the task in this slot. A kept result has the key by which its task was partitioned. */
export function keysOf(state: StateView, slot: number): TaskKeys {
  const { tasks, batches } = state;
  if ((tasks.flags[slot]! & KEY_FLAGS) === 0 && !state.isKept(slot)) return NO_KEYS;
  const bytes = batches.bytes(tasks.batch[slot]!);
  const offset = tasks.offset[slot]!;
  return readTaskKeys(bytes, entryBodyStart(bytes, offset), offset + tasks.length[slot]!);
}

/** Decodes the parent of the task in this slot, if it is a sub-task, as in {@link currentBodyOf}. */
export function parentOf(state: StateView, slot: number): ParentFields | undefined {
  if ((state.tasks.flags[slot]! & Flag.child) === 0) return undefined;
  const task = bodyOf(state, slot);
  const parent = readTaskParent(task, 0, task.length);
  return parent && state.streams.get(slot)?.ledger?.formerRoots ? { ...parent, detached: true } : parent;
}

/** Whether the task in this slot was requested by a handler, and a replay has detached it after the end of that handler. */
export function hasLostRequester(state: StateView, slot: number): boolean {
  const isChild = (state.tasks.flags[slot]! & Flag.child) !== 0;
  return (
    isChild && state.streams.get(slot)?.ledger?.formerRoots !== undefined && parentOf(state, slot)!.privateId
  );
}

/** Whether an earlier delivery of the task may have created sub-tasks. Only the root's ledger lists those of a sub-task. */
export function mayHaveChildren({ tasks, streams }: StateView, slot: number): boolean {
  const stream = streams.get(slot);
  if (stream?.ledger?.nodes.length) return true;
  return (
    (tasks.flags[slot]! & Flag.child) !== 0 && (tasks.deliveries[slot]! > 0 || stream?.writer !== undefined)
  );
}

/** Like {@link parentOf}. For the kept result of a sub-task, only the root and the placement are set. */
export function treeOf(state: StateView, slot: number): ParentFields | undefined {
  if ((state.tasks.flags[slot]! & Flag.child) === 0 && !state.isKept(slot)) return undefined;
  const body = bodyOf(state, slot);
  return readTaskParent(body, 0, body.length);
}

/** `TaskParent.placement` of the sub-task in this slot, or of the sub-task whose result the slot keeps; otherwise 0. */
export function placementOf(state: StateView, slot: number): number {
  return treeOf(state, slot)?.placement ?? 0;
}

/** The task in this slot, as it competes for a limit on cost before its delivery. */
export function claimantOf({ tasks }: StateView, slot: number): Claimant {
  return { rank: tasks.flags[slot]! & Flag.child ? Rank.child : Rank.root, priority: tasks.priority[slot]! };
}

/** How the task in this slot has ended, if it is a dead letter. */
export function deadLetterOutcome(state: StateView, slot: number): ResultOutcome | undefined {
  const deadLetter = state.deadLetters.get(slot);
  if (deadLetter === undefined) return undefined;
  const { error, publicError = '', executor } = readFailure(deadLetter.error);
  const isExpired = deadLetter.reason === 'deadline' || deadLetter.reason === 'retention';
  return {
    to: addresseeOf(state, slot),
    outcome: state.isCutOff(slot) ? Outcome.cancelled : isExpired ? Outcome.expired : Outcome.failed,
    error,
    publicError,
    executor,
    attempts: state.tasks.attempts[slot]!,
    finishedAtMs: deadLetter.at,
  };
}

/** The mailbox that the publisher addressed. For a split capability, the task is in one of its partitions. */
export function addresseeOf(state: StateView, slot: number): string {
  const { tasks, mailboxes } = state;
  const held = mailboxes.name(tasks.mailbox[slot]!);
  const name = tasks.state[slot] === State.dead ? sourceMailbox(held) : held;
  // Other brokers may learn of the split before this one.
  const part = name.includes('~') ? parsePartition(name) : undefined;
  return part && fieldsOf(state, slot).to === part.base ? part.base : name;
}

/** Id of the session that published the task, or ''. */
export function originOf({ tasks, batches }: StateView, slot: number): string {
  return entryOrigin(batches.bytes(tasks.batch[slot]!), tasks.offset[slot]!);
}

/** The recipient of the result: `agent#session`, or `agent` if any session of the agent may receive it. */
export function recipientOf(
  state: StateView,
  slot: number,
  { requester }: TaskFields = fieldsOf(state, slot),
): string {
  const origin = state.tasks.flags[slot]! & Flag.shared ? '' : originOf(state, slot);
  return origin === '' ? requester : `${requester}#${origin}`;
}

/** The entry of the task in this slot. An offloaded entry lacks its payload. */
export function entryOf({ tasks, batches }: StateView, slot: number): Uint8Array {
  const offset = tasks.offset[slot]!;
  return batches.bytes(tasks.batch[slot]!).subarray(offset, offset + tasks.length[slot]!);
}

/** The size of the payload that the entry in this slot lacks; 0 if the entry is not offloaded. */
export function offloadedPayloadBytes(state: StateView, slot: number): number {
  return removedPayloadBytes(state.entryBytes(slot) - state.tasks.length[slot]!);
}

/** The current state of the task or result in this slot, for a `copy` operation. */
export function copiedTask(state: ShardState, slot: number): CopiedTask {
  const { tasks, mailboxes, types, sessions } = state;
  return {
    order: tasks.order[slot]!,
    tag: tasks.tag[slot]!,
    slot,
    mailbox: mailboxes.name(tasks.mailbox[slot]!),
    type: types.text(tasks.type[slot]!),
    session: tasks.state[slot] === State.leased ? sessions.text(tasks.session[slot]!) : '',
    ...snapshotOf(state, slot),
  };
}

/** The pending record of the task in this slot, which ends with this serialized result. */
export function buildRecord(state: ShardState, slot: number, result: Uint8Array, startedAt: number): Buffer {
  const task = currentBodyOf(state, slot);
  const stream = state.streams.get(slot);
  const record = encodeRecord({
    events: stream?.slice() ?? NO_BYTES,
    // Only deliveries need the copies of the inputs.
    sealed: stream?.sealed.map((part) => ({ ...part, inputs: undefined })),
    eventCount: stream?.count ?? 0,
    task,
    result,
    acceptedAt: state.tasks.accepted[slot]!,
    startedAt,
    payloadBytes: offloadedPayloadBytes(state, slot) || taskPayloadBytes(task),
    resultBytes: resultPayloadBytes(result),
    ledger: stream?.ledger && encodeLedger(stream.ledger),
    failures: state.failures.get(slot),
    warnings: stream?.journal.warnings,
  });
  const offloaded = state.offloadedOf(slot);
  return offloaded ? joinRecord({ ...offloaded, state: undefined }, record) : record;
}

/**
 * Serializes an `agenthub.v1.TaskRecord`. The task's payload is truncated if the record would otherwise be too large to
 * copy forward.
 */
export function encodeRecord(source: RecordSource): Buffer {
  const { events, task, result, ledger, failures } = source;
  const bytes = events.length + task.length + result.length + (ledger?.length ?? 0);
  const writer = new ByteWriter(bytes + (failures?.length ?? 0) + 128);
  writeTaskRecord(
    writer,
    source,
    bytes <= MAX_TASK_WITH_EVENTS_BYTES ? Infinity : INDEXED_PAYLOAD_BYTES,
    Infinity,
  );
  return writer.written();
}
