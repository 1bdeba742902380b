import { fromBinary } from '@bufbuild/protobuf';
import { checkStoredRepeat } from '../../core/cron.ts';
import { checkName, deadMailbox, keptMailbox, replyMailbox } from '../../core/mailbox-name.ts';
import {
  bareName,
  checkQualified,
  DEFAULT_NAMESPACE,
  isBroadcast,
  isIn,
  isNamespace,
  namespaceOf,
  WEBHOOKS_NAMESPACE,
} from '../../core/namespace.ts';
import type { ShardMap } from '../../core/placement/shard-map.ts';
import { SCHEDULE_FINGERPRINT } from '../../core/shard/chosen-ids.ts';
import { cleanupBytes, MAX_CLEANUP_BYTES } from '../../core/shard/cleanups.ts';
import type { DeadLetterInfo, DeadLetterReason } from '../../core/shard/state.ts';
import { DEAD_LETTER_REASONS } from '../../core/shard/state.ts';
import { Flag, Kind } from '../../core/shard/task-table.ts';
import { HubError, invalid } from '../../std/errors.ts';
import type { IdKey } from '../../std/hash/id-hash.ts';
import { hashId, idKey } from '../../std/hash/id-hash.ts';
import { asBuffer, textOf } from '../../wire/codec/bytes.ts';
import { TextCache } from '../../wire/codec/text-cache.ts';
import type { ImportedTask } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Result } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { ResultSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { readTaskKeys } from '../../wire/native/tasks/task-keys.ts';
import { readTaskParent } from '../../wire/native/tasks/task-parent.ts';
import { partitionOfTask } from '../../wire/native/tasks/task-partition.ts';
import {
  checkAddress,
  MAX_DATE_MS,
  readTaskFields,
  rehashed,
  taskHash,
  TaskScan,
} from '../../wire/native/tasks/task-scan.ts';
import type { EntryHead } from '../../wire/records/entry.ts';
import { encodeEntry, resultHead, sessionWords } from '../../wire/records/entry.ts';
import { writeFailure } from '../../wire/records/failure-text.ts';
import type { IdGroup } from '../../wire/records/id-group.ts';
import { decodeIdGroup } from '../../wire/records/id-group.ts';
import { movedEntry } from '../../wire/records/moved-entry.ts';
import { decodeExtensions } from '../../wire/records/task-snapshot.ts';
import { decodeOrError } from '../owner/log/record-check.ts';
import { checkExtensions, checkKeptLedger } from './extension-check.ts';

const DEAD = deadMailbox('');
const REPLY = replyMailbox('');
const SESSION = /^([0-9a-f]{16})?$/;
/** See `exportTask`. */
const RESULT_ID = /^(.*)\/(\d+(?:-\d+){3})$/;

/** The log entry for a task, dead letter or result that is imported from another cluster. */
export interface ImportedEntry {
  readonly mailbox: string;
  readonly type: string;
  readonly entry: Uint8Array;
}

/** Validates exported tasks and converts them into entries for this cluster's log. */
export class TaskImporter {
  private readonly generation: string;
  private readonly key: IdKey;
  private readonly shardMap: ShardMap;
  private readonly scan: TaskScan;

  /** @param generation that of this cluster's log */
  constructor(generation: string, shardMap: ShardMap) {
    this.generation = generation;
    this.key = idKey(generation);
    this.shardMap = shardMap;
    this.scan = new TaskScan(this.key, new TextCache(1024), true);
  }

  /** @throws HubError `invalid` for input that {@link exportTask} can't have produced. */
  convert(task: ImportedTask): ImportedEntry {
    const { content, mailbox, sessionId } = task;
    checkQualified(mailbox, 'mailbox');
    const namespace = namespaceOf(mailbox);
    if (namespace !== DEFAULT_NAMESPACE && namespace !== WEBHOOKS_NAMESPACE && !isNamespace(namespace))
      throw invalid('mailbox', 'must have a valid namespace, or none');
    checkTime(task.acceptedAtMs, 'accepted_at_ms');
    checkTime(task.notBeforeMs, 'not_before_ms');
    checkTime(task.deadlineMs, 'deadline_ms');
    checkTime(task.deadAtMs, 'dead_at_ms');
    if (!SESSION.test(sessionId)) throw invalid('session_id', 'must have 16 hexadecimal digits');
    if (task.attempts > 255) throw invalid('attempts', 'must be at most 255');
    if (content.case === 'task') return this.task(task, content.value);
    if (content.case === 'result')
      return task.deadReason === '' ? this.result(task, content.value) : this.kept(task, content.value);
    throw invalid('task', 'is required');
  }

  private task(task: ImportedTask, body: Uint8Array): ImportedEntry {
    const { scan, shardMap } = this;
    scan.read(body, 0, body.length);
    const { head, type } = scan;
    if (scan.idStart === scan.idEnd) throw invalid('task.id', 'must not be empty');
    const namespace = namespaceOf(task.mailbox);
    if (!isIn(namespace, scan.mailbox) || (scan.requester !== '' && !isIn(namespace, scan.requester)))
      throw invalid('task', 'must not name agents outside the namespace of its mailbox');
    const isCopy = isBroadcast(scan.mailbox);
    const named = isCopy ? task.mailbox : scan.mailbox;
    if (isBroadcast(named) || named.startsWith(DEAD) || named.startsWith(REPLY))
      throw invalid('mailbox', 'must be that of an agent or a capability');
    const id = textOf(asBuffer(body), scan.idStart, scan.idEnd);
    const mailbox = partitionOfTask(shardMap, this.key, {
      mailbox: named,
      id,
      keys: scan.keys,
      placement: scan.parent?.placement,
    });
    const hash = Uint32Array.from(head.hash);
    hash[0] = rehashed(hash[0]!, scan.mailbox, mailbox);
    const words = sessionWords(task.sessionId);
    head.originHigh = words.high;
    head.originLow = words.low;
    if (isCopy) head.flags |= Flag.once;
    const deadLetter = deadLetterInfoOf(task);
    if (head.kind === Kind.schedule) checkStoredRepeat(scan.repeat, Number(task.acceptedAtMs), 'task.repeat');
    const kind = head.kind === Kind.schedule ? head.kind : Kind.task;
    if (kind === Kind.task && task.extensions.length > 0) checkExtensions(task);
    const entry = entryOf(task, kind, head, hash, deadLetter, body);
    if (kind === Kind.task) this.checkCleanups(task);
    if (deadLetter?.reason !== 'cancelled')
      return { mailbox: deadLetter ? DEAD + mailbox : mailbox, type, entry };
    if (!scan.parent) throw invalid('dead_reason', 'may be "cancelled" only for a sub-task');
    return { mailbox: keptMailbox(mailbox), type, entry };
  }

  /** An owner can't refuse a cleanup when it publishes the cleanup. */
  private checkCleanups({ extensions, mailbox }: ImportedTask): void {
    const { scan } = this;
    const { cleanups } = decodeExtensions(extensions);
    if (!cleanups) return;
    if (cleanupBytes(cleanups) > MAX_CLEANUP_BYTES) throw invalid('extensions', 'have too many cleanups');
    const namespace = namespaceOf(mailbox);
    for (const { task, id, outcomes } of cleanups) {
      if (outcomes.length === 0 && task.length === 0) continue;
      scan.read(task, 0, task.length);
      const isValid =
        scan.parent?.detached === true &&
        !scan.payloadRef &&
        textOf(task, scan.idStart, scan.idEnd) === id &&
        isIn(namespace, scan.mailbox) &&
        (scan.requester === '' || isIn(namespace, scan.requester));
      if (!isValid) throw invalid('extensions', 'have a cleanup that the task could not have registered');
    }
  }

  private result(task: ImportedTask, body: Uint8Array): ImportedEntry {
    const { mailbox, resultId } = task;
    if (!mailbox.startsWith(REPLY)) throw invalid('mailbox', 'must be a reply mailbox');
    if (resultId === '') throw invalid('result_id', 'must not be empty');
    const hash = this.resultHash(resultId);
    const entry = entryOf(task, Kind.result, resultHead(hash), hash, undefined, body);
    return { mailbox, type: readResult(body).type, entry };
  }

  /** A result of this cluster keeps its hash, so that its shard recognizes it, even if it was read or erased since. */
  private resultHash(resultId: string): Uint32Array {
    const [, generation, words] = RESULT_ID.exec(resultId) ?? [];
    if (generation === this.generation) return Uint32Array.from(words!.split('-'), Number);
    const [name, hash] = [Buffer.from(resultId), new Uint32Array(4)];
    hashId(name, 0, name.length, this.key, hash);
    return hash;
  }

  /** Converts a kept result. */
  private kept(task: ImportedTask, body: Uint8Array): ImportedEntry {
    const { to, taskId, type } = readResult(body);
    checkAddress(bareName(to), 'result.to');
    if (isBroadcast(to) || !isIn(namespaceOf(task.mailbox), to))
      throw invalid('result.to', 'must be an agent or a capability in the namespace of its mailbox');
    const keys = readTaskKeys(body, 0, body.length);
    const placement = readTaskParent(body, 0, body.length)?.placement;
    const mailbox = partitionOfTask(this.shardMap, this.key, { mailbox: to, id: taskId, keys, placement });
    const hash = taskHash(this.key, mailbox, taskId);
    if (task.extensions.length > 0) checkKeptLedger(task);
    const entry = entryOf(task, Kind.result, resultHead(hash), hash, deadLetterInfoOf(task), body);
    return { mailbox: keptMailbox(mailbox), type, entry };
  }
}

/** Validates `BackupItem.ended_ids` for the log with this generation. @throws HubError `invalid` */
export function importedIds(encoded: Uint8Array, generation: string): IdGroup {
  const group = decodeOrError(() => decodeIdGroup(encoded));
  const isValid =
    !(group instanceof HubError) &&
    group.generation !== '' &&
    group.ids.every(
      ({ fingerprint }) => Number.isSafeInteger(fingerprint) && fingerprint > SCHEDULE_FINGERPRINT,
    );
  if (!isValid) throw invalid('ended_ids', 'is not a list of ids');
  checkQualified(group.to, 'ended_ids');
  checkAddress(bareName(group.to), 'ended_ids');
  return group.generation === generation ? { ...group, generation: '' } : group;
}

function entryOf(
  task: ImportedTask,
  kind: number,
  head: EntryHead,
  hash: Uint32Array,
  deadLetter: DeadLetterInfo | undefined,
  body: Uint8Array,
): Buffer {
  const deadline = Number(task.deadlineMs);
  const hasState = kind === Kind.task || (kind === Kind.result && deadLetter !== undefined);
  const extensions = hasState && task.extensions.length > 0 ? task.extensions : undefined;
  const moved = {
    kind,
    flags: head.flags | (deadline > 0 ? Flag.deadline : 0),
    priority: head.priority,
    attempts: task.attempts,
    // Leases from the other cluster are not valid here, so their numbers start again.
    deliveries: kind === Kind.task && hasStarted(task, extensions) ? 1 : 0,
    accepted: Number(task.acceptedAtMs),
    notBefore: Number(task.notBeforeMs),
    deadline,
    deadLetter,
    extensions,
  };
  return movedEntry(moved, hash, encodeEntry({ ...head, fingerprint: Number(task.fingerprint) }, body));
}

/** An export without `started` still shows a failed attempt or a worker's write. */
function hasStarted({ started, attempts }: ImportedTask, extensions: Uint8Array | undefined): boolean {
  return (
    started || attempts > 0 || (extensions !== undefined && decodeExtensions(extensions).writer !== undefined)
  );
}

function deadLetterInfoOf({
  deadReason,
  deadError,
  deadExecutor,
  deadStack,
  deadPublicError,
  deadAtMs,
}: ImportedTask): DeadLetterInfo | undefined {
  if (deadReason === '') return undefined;
  const reason = deadReason as DeadLetterReason;
  if (!DEAD_LETTER_REASONS.includes(reason))
    throw invalid('dead_reason', `must be one of ${DEAD_LETTER_REASONS.join(', ')}`);
  const error = writeFailure({
    error: deadError,
    executor: deadExecutor,
    stack: deadStack,
    publicError: deadPublicError,
  });
  return { reason, error, at: Number(deadAtMs) };
}

function readResult(body: Uint8Array): Result {
  let result: Result;
  try {
    result = fromBinary(ResultSchema, body);
    // An owner reads it with this stricter decoder.
    readTaskFields(body);
  } catch (cause) {
    throw new HubError('invalid', 'result: is not a valid agenthub.v1.Result', { field: 'result', cause });
  }
  if (result.type !== '') checkName(result.type, 'result.type');
  return result;
}

function checkTime(time: bigint, field: string): void {
  if (time < 0n || time > MAX_DATE_MS) throw invalid(field, 'must be Unix milliseconds');
}
