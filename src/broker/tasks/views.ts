import type { MessageInitShape } from '@bufbuild/protobuf';
import { create, fromBinary } from '@bufbuild/protobuf';
import type { Repeat } from '../../core/cron.ts';
import { capabilityMailbox, routingKey, sourceMailbox } from '../../core/mailbox-name.ts';
import { checkQualified, isIn } from '../../core/namespace.ts';
import { PARTITION_SUFFIXES, withoutPartition } from '../../core/placement/rules.ts';
import type { StateView } from '../../core/shard/state-view.ts';
import type { DeadLetterInfo } from '../../core/shard/state.ts';
import { Outcome } from '../../core/shard/state.ts';
import { Flag, Kind, NONE, State } from '../../core/shard/task-table.ts';
import { isErasedAfterEnd } from '../../core/shard/unread-result.ts';
import type { TaskName } from '../../core/task-name.ts';
import { HubError } from '../../std/errors.ts';
import { fnv1aText } from '../../std/hash/fnv1a.ts';
import type { Sliced } from '../../std/slices.ts';
import { milliseconds } from '../../wire/codec/milliseconds.ts';
import type { TaskView as ViewMessage, TaskViewSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskState } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Result } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { ResultSchema, TaskSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { isErasedResult, readOutcome } from '../../wire/native/tasks/result.ts';
import { withoutLabels } from '../../wire/native/tasks/task-labels.ts';
import { MAX_ID_BYTES, priorityOf, taskHash } from '../../wire/native/tasks/task-scan.ts';
import { endedState } from '../../wire/native/tasks/task-state.ts';
import { entryBody, entryHash, entryMaxAttempts } from '../../wire/records/entry.ts';
import { readFailure } from '../../wire/records/failure-text.ts';
import type { Owner } from '../owner/owner.ts';
import { openQuestion, questionOfRun } from '../owner/base/open-wait.ts';
import {
  addresseeOf,
  currentBodyOf,
  deadLetterOutcome,
  fieldsOf,
  keysOf,
} from '../owner/base/task-fields.ts';
import type { OwnerView } from '../owner/view.ts';
import { scanTasks } from '../scans/scan.ts';
import type { ProgressFanout } from '../sessions/progress.ts';
import { causeOf } from './wait-reason.ts';

/** A task, as the API shows it. */
export type TaskView = MessageInitShape<typeof TaskViewSchema>;

/** The information about tasks that is kept outside their shard. */
export interface ViewContext {
  readonly progress: Pick<ProgressFanout, 'of'>;
}

const CAPABILITY = capabilityMailbox('');

/**
 * A task that was found: live or a dead letter, or ended with an outcome (0 if the outcome is no longer known). `kept`
 * is the slot of its result, if that is kept, and `ledger` the slot that has the ledger of its survivors.
 */
export type Found<O extends OwnerView = Owner> =
  | { readonly owner: O; readonly slot: number }
  | {
      readonly owner: O;
      readonly outcome: number;
      readonly kept?: number;
      readonly ledger?: number;
      readonly isErased?: boolean;
    };

/**
 * Finds a task by mailbox and id in any of these shards, wherever the mailbox lives now. Throws HubError `invalid` if
 * either is not valid.
 */
export function findTaskIn(owners: readonly Owner[], mailbox: string, id: string): Found | undefined {
  checkTaskId(id);
  checkQualified(mailbox, 'mailbox');
  // All shards of a cluster have the same key.
  return owners[0] && findHashIn(owners, taskHash(owners[0].log.idKey, sourceMailbox(mailbox), id));
}

function findHashIn(owners: readonly Owner[], hash: Uint32Array): Found | undefined {
  let ended: Found | undefined;
  for (const owner of owners) {
    const entry = owner.state.dedup.findHash(hash);
    if (entry < 0) continue;
    const slot = owner.state.dedup.slot(entry);
    if (slot !== NONE && owner.state.isKept(slot)) return foundKept(owner, slot);
    if (slot !== NONE) return { owner, slot };
    const outcome = owner.state.dedup.outcome(entry);
    if (outcome !== Outcome.moved && outcome !== Outcome.rejected)
      ended = { owner, outcome, isErased: owner.state.dedup.isErased(entry) };
  }
  return ended;
}

function foundKept(owner: Owner, slot: number): Found {
  const { state } = owner;
  return {
    owner,
    outcome: readOutcome(keptBytes(state, slot)),
    ...(!state.isOnlyLedger(slot) && { kept: slot }),
    ...(state.streams.get(slot)?.ledger && { ledger: slot }),
  };
}

/** The slot that has the ledger of a root, if it has one: that of the task, or of its kept result. */
export function ledgerSlotOf(found: Found): number | undefined {
  return 'slot' in found ? found.slot : found.ledger;
}

/**
 * Like {@link findTaskIn}, in all possible partitions of a capability: a serial key chooses the partition instead of the
 * id, and a task that is leased when the placement rules change stays in its former partition.
 */
export function findInPartitions(owners: readonly Owner[], mailbox: string, id: string): Found | undefined {
  let ended = findTaskIn(owners, mailbox, id);
  if (!owners[0] || (ended && 'slot' in ended)) return ended;
  const base = baseOf(mailbox);
  if (!base.startsWith(CAPABILITY)) return ended;
  const hash = taskHash(owners[0].log.idKey, base, id);
  const baseHash = fnv1aText(base);
  const idWord = hash[0]! ^ baseHash;
  for (const suffix of PARTITION_SUFFIXES) {
    hash[0] = idWord ^ fnv1aText(suffix, 0, suffix.length, baseHash);
    const found = findHashIn(owners, hash);
    if (!found || !('slot' in found)) ended ??= found;
    // A publisher may have addressed the name of a partition directly.
    else if (fieldsOf(found.owner.state, found.slot).to === base) return found;
  }
  return ended;
}

/**
 * Whether one of these owners has sent the task to another shard, which may not have it yet. If the mailbox is '', the
 * task may be in any mailbox of the namespace.
 */
export function isInOutbox(
  owners: readonly Owner[],
  { mailbox, id, namespace }: TaskName & { readonly namespace: string },
): boolean {
  const base = baseOf(mailbox);
  const hash = new Uint32Array(4);
  return owners.some(({ state, log }) =>
    state.outbox.has((message) => {
      if (mailbox === '' ? !isIn(namespace, message.mailbox) : baseOf(message.mailbox) !== base) return false;
      taskHash(log.idKey, routingKey(message.mailbox), id, hash);
      return entryHash(message.entry, 0).every((word, index) => word === hash[index]);
    }),
  );
}

/** The routing key of the mailbox, without a partition suffix. */
export function baseOf(mailbox: string): string {
  return withoutPartition(routingKey(mailbox));
}

/** What to search for. */
export interface TaskSearch {
  readonly id: string;
  /** Whether the task may be in this mailbox. */
  readonly matches: (mailbox: string) => boolean;
  /** The maximum number of results. */
  readonly limit: number;
}

/** Finds live tasks by id, with a scan of all tasks. */
export function* searchTasks(owners: readonly Owner[], { id, matches, limit }: TaskSearch): Sliced<Found[]> {
  checkTaskId(id);
  const results: { owner: Owner; slot: number; order: number; tag: number }[] = [];
  const visit = (owner: Owner, slot: number): void => {
    const { tasks, mailboxes } = owner.state;
    if (tasks.kind[slot] !== Kind.task && tasks.kind[slot] !== Kind.schedule) return;
    if (fieldsOf(owner.state, slot).id === id && matches(mailboxes.name(tasks.mailbox[slot]!)))
      results.push({ owner, slot, order: tasks.order[slot]!, tag: tasks.tag[slot]! });
  };
  yield* scanTasks(owners, visit, () => results.length >= limit);
  // Some tasks may have ended since, and their slots may have been reused.
  return results.filter(({ owner, slot, order, tag }) => owner.state.find(order, tag) === slot);
}

/** The API's view of a task that was found, including the task itself if `withContent`. */
export function viewTask(
  broker: ViewContext,
  found: Found,
  id: string,
  mailbox: string,
  now: number,
  withContent: boolean,
): TaskView {
  const { owner } = found;
  if ('slot' in found) return viewSlot(broker, owner, found.slot, now, withContent);
  if (found.kept !== undefined) return viewSlot(broker, owner, found.kept, now, withContent);
  return {
    id,
    mailbox,
    state: endedState(found.outcome),
    shard: owner.shard,
    erased: found.isErased ?? false,
  };
}

/** The failure of a dead letter, or the kept result of a task without an offloaded payload, see `loadResult`. */
export function resultOf(found: Found): Result | undefined {
  const { state } = found.owner;
  if (!('slot' in found))
    return found.kept === undefined ? undefined : fromBinary(ResultSchema, keptBytes(state, found.kept));
  const failure = deadLetterOutcome(state, found.slot);
  if (failure === undefined) return undefined;
  const { id, type, requester, contextId } = fieldsOf(state, found.slot);
  return create(ResultSchema, {
    ...failure,
    publicError: failure.publicError ?? '',
    taskId: id,
    type,
    requester,
    contextId,
    outcome: failure.outcome as Result['outcome'],
    finishedAtMs: milliseconds(failure.finishedAtMs),
  });
}

/** The serialized result that is kept in the slot. */
function keptBytes({ tasks, batches }: StateView, slot: number): Uint8Array {
  return withoutLabels(entryBody(batches.bytes(tasks.batch[slot]!), tasks.offset[slot]!));
}

/** The API's view of a live task, a dead letter or a kept result. `withContent` adds the task, see `completeView`. */
export function viewSlot(
  broker: ViewContext,
  owner: OwnerView,
  slot: number,
  now: number,
  withContent: boolean,
): TaskView {
  const { state } = owner;
  const { tasks } = state;
  const bytes = state.batches.bytes(tasks.batch[slot]!);
  const body = entryBody(bytes, tasks.offset[slot]!);
  const fields = fieldsOf(owner.state, slot);
  const name = state.mailboxes.name(tasks.mailbox[slot]!);
  const isKept = state.isKept(slot) || state.isCutOff(slot);
  const deadLetter = isKept ? undefined : state.deadLetters.get(slot);
  const holder = owner.queues.leaseTable.holderOf(slot);
  const progress = broker.progress.of(addresseeOf(owner.state, slot), fields.id, { owner, slot });
  const taskState = stateOf(owner, slot, now);
  const waits = taskState === TaskState.QUEUED || taskState === TaskState.DELAYED;
  const open = openQuestion(state, slot) ?? questionOfRun(state, slot, now);
  const { serialKey, fairnessKey } = keysOf(state, slot);
  const { warnings = [], hold, rerunId = '' } = state.streams.get(slot)?.journal ?? {};
  return {
    id: fields.id,
    mailbox: isKept ? sourceMailbox(name) : name,
    state: taskState,
    ...(waits || taskState === TaskState.SUSPENDED ? { waitsFor: causeOf(owner, slot, now) } : {}),
    ...(open ? { question: open.question, questionNumber: open.number } : {}),
    hasSteps: state.hasSteps(slot),
    erased: state.isKept(slot) && isErasedResult(body),
    replayWarnings: [...warnings],
    ...(hold && { hold: { reason: hold.reason, sinceMs: milliseconds(hold.sinceMs) } }),
    hasSubtaskQuestions:
      tasks.state[slot] !== State.dead && (state.streams.get(slot)?.ledger?.asking().length ?? 0) > 0,
    ...(isKept ? {} : { serialKey, fairnessKey }),
    type: fields.type,
    requester: fields.requester,
    priority: priorityOf(tasks.priority[slot]!),
    attempts: owner.queues.leaseTable.attempts(slot),
    maxAttempts: entryMaxAttempts(bytes, tasks.offset[slot]!) || owner.tasks.attempts.defaultMaxAttempts,
    acceptedAtMs: milliseconds(tasks.accepted[slot]!),
    notBeforeMs: tasks.state[slot] === State.queued ? milliseconds(tasks.notBefore[slot]!) : 0n,
    deadlineMs: tasks.flags[slot]! & Flag.deadline ? milliseconds(tasks.deadline[slot]!) : 0n,
    sessionId: holder,
    executor: owner.queues.leaseTable.executor(slot),
    heldSinceMs: milliseconds(owner.queues.leaseTable.since(slot)),
    payloadBytes: body.length + state.entryBytes(slot) - tasks.length[slot]!,
    shard: owner.shard,
    ...(deadLetter ? { ...viewDeadLetter(deadLetter), rerunId } : {}),
    ...(progress ? { progress } : {}),
    ...(tasks.kind[slot] === Kind.schedule ? viewSchedule(owner, slot) : {}),
    ...(withContent && tasks.kind[slot] !== Kind.result
      ? { task: fromBinary(TaskSchema, currentBodyOf(state, slot)) }
      : {}),
  };
}

function viewSchedule(
  { state, tasks }: OwnerView,
  slot: number,
): { repeat: Repeat; unfinishedRun?: string; skippedSinceMs: bigint } {
  const repeat = fieldsOf(state, slot).repeat!;
  const unfinishedRun = tasks.schedules.unfinishedRun(slot);
  const skippedSinceMs = milliseconds(tasks.schedules.skippedSince(slot));
  return { repeat, skippedSinceMs, ...(unfinishedRun !== undefined && { unfinishedRun }) };
}

function viewDeadLetter({
  reason,
  error: text,
  at,
}: DeadLetterInfo): Pick<
  ViewMessage,
  'deadReason' | 'deadError' | 'deadPublicError' | 'deadStack' | 'executor' | 'deadAtMs'
> {
  const {
    error: deadError,
    publicError: deadPublicError = '',
    stack: deadStack,
    executor,
  } = readFailure(text);
  return { deadReason: reason, deadError, deadPublicError, deadStack, executor, deadAtMs: milliseconds(at) };
}

/** The state of a task in a slot. */
export function stateOf(owner: OwnerView, slot: number, now: number): TaskState {
  const { tasks } = owner.state;
  switch (tasks.state[slot] as (typeof State)[keyof typeof State]) {
    case State.dead:
      if (owner.state.isCutOff(slot)) return TaskState.CANCELLED;
      if (isErasedAfterEnd(owner.state, slot)) return TaskState.FINISHED;
      return owner.state.isKept(slot)
        ? endedState(readOutcome(keptBytes(owner.state, slot)))
        : TaskState.DEAD;
    case State.leased:
      return TaskState.RUNNING;
    case State.suspended:
      return TaskState.SUSPENDED;
    case State.queued:
      // The lease of a short task is never written. Like any other task, it runs until its end is committed.
      if (owner.log.uncommitted.deliveredAt[slot]! > 0) return TaskState.RUNNING;
      return tasks.notBefore[slot]! > now && !owner.queues.ready.has(slot)
        ? TaskState.DELAYED
        : TaskState.QUEUED;
    case State.free:
      return TaskState.FINISHED;
  }
}

/** Throws HubError `invalid` if this can't be the id of a task. */
export function checkTaskId(id: string): void {
  if (id === '') throw new HubError('invalid', 'task_id must not be empty', { field: 'task_id' });
  if (Buffer.byteLength(id) > MAX_ID_BYTES) {
    throw new HubError('invalid', `task_id must have at most ${MAX_ID_BYTES} bytes`, { field: 'task_id' });
  }
}

/** The error for a task that is in transit between two shards for too long. */
export function stillMoving(): HubError {
  return new HubError('unavailable', 'the task is being moved to another shard; try again', {
    retryAfterMs: 1000,
  });
}

/** The error for a task that is not known, or that the caller may not see. */
export function taskNotFound({ taskId, mailbox }: { taskId: string; mailbox: string }): HubError {
  const task =
    mailbox === ''
      ? `unfinished task ${taskId}; if it has ended, name its mailbox`
      : `task ${taskId} in ${mailbox}`;
  return new HubError('not_found', `there is no ${task}`);
}
