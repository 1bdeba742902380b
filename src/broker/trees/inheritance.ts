import type { Lineage } from '../../core/erasure/lineage.ts';
import { lineageBelow } from '../../core/erasure/lineage.ts';
import { bareName } from '../../core/namespace.ts';
import { Flag } from '../../core/shard/task-table.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import { writeNumberField, writeTextField } from '../../wire/codec/fields.ts';
import { Scanner } from '../../wire/codec/scanner.ts';
import { Priority } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { LINEAGE_FIELD, readLineage, writeLineage } from '../../wire/native/tasks/task-lineage.ts';
import type { ParentFields } from '../../wire/native/tasks/task-parent.ts';
import { EMPTY_PARENT, readTaskParent, writeParent } from '../../wire/native/tasks/task-parent.ts';
import { levelOf, priorityOf, rehashed, TaskField } from '../../wire/native/tasks/task-scan.ts';
import type { ReadTaskFields } from '../../wire/native/tasks/task.ts';
import { TaskReader, writeHeaders } from '../../wire/native/tasks/task.ts';
import { TRACEPARENT, TRACESTATE } from '../../wire/native/tasks/trace-context.ts';
import { beginEntry, endEntry, entryBody, readEntryHead } from '../../wire/records/entry.ts';
import type { PublishedChild } from '../ingress/published-child.ts';
import { addresseeOf, bodyOf, parentOf } from '../owner/base/task-fields.ts';
import type { OwnerView } from '../owner/view.ts';
import type { Codec } from '../rpc/method.ts';

/** W3C Trace Context requires passing on headers of this many characters. */
const MAX_TRACE_HEADER = 512;
/** See `agenthub.v1.TaskParent.key`. */
const MAX_KEY_BYTES = 256;

/** The fields that a task passes on to its children. */
export interface Inherited extends Pick<ReadTaskFields, 'contextId' | 'headers' | 'priority' | 'deadlineMs'> {
  readonly parent: ParentFields;
  readonly lineage: Lineage | undefined;
}

const reader = new TaskReader();
const writer = new ByteWriter();

/** An `agenthub.v1.Task` with only these fields. */
export const inheritedCodec: Codec<Inherited> = {
  write(inherited) {
    writer.clear();
    if (inherited.lineage) writeLineage(writer, inherited.lineage);
    writeInherited(inherited);
    return writer.take();
  },
  read(bytes) {
    const { contextId, headers, priority, deadlineMs, parent = EMPTY_PARENT } = readTask(bytes);
    return { contextId, headers, priority, deadlineMs, parent, lineage: readLineage(bytes, false) };
  },
};

/** What the children of the task in this slot inherit. */
export function inheritedFrom({ state, queues }: OwnerView, slot: number): Inherited {
  const { tasks } = state;
  const body = bodyOf(state, slot);
  const { id, contextId, headers, budget = 0 } = readTask(body);
  const mailbox = bareName(addresseeOf(state, slot));
  const above = parentOf(state, slot);
  const ledger = state.streams.get(slot)?.ledger;
  const { rootMailbox, rootId, replays, noBudget } =
    above && !above.detached
      ? above
      : {
          rootMailbox: mailbox,
          rootId: id,
          replays: ledger?.replays ?? 0,
          noBudget: (ledger?.budget ?? budget) === 0,
        };
  const trace = Object.entries(headers).filter(
    ([name, value]) => (name === TRACEPARENT || name === TRACESTATE) && value.length <= MAX_TRACE_HEADER,
  );
  // An SDK without steps can't say that it answers the child itself, and its callers expect no question then.
  const holder = queues.leaseTable.consumer(slot);
  const answersQuestions = holder !== undefined && !holder.sink.replayVersion;
  const depth = (above?.depth ?? 0) + 1;
  return {
    contextId,
    headers: Object.fromEntries(trace),
    priority: priorityOf(tasks.priority[slot]!),
    deadlineMs: tasks.flags[slot]! & Flag.deadline ? Math.floor(tasks.deadline[slot]!) : 0,
    parent: { ...EMPTY_PARENT, mailbox, id, rootMailbox, rootId, depth, answersQuestions, replays, noBudget },
    lineage: lineageBelow({ mailbox, id, contextId, headers }, readLineage(body, above !== undefined)),
  };
}

/** The entry of a published sub-task with what it inherits. The bytes of its other fields are copied. */
export function childEntry({ task, fields: own, head }: PublishedChild, inherited: Inherited): Buffer {
  const parent = own.parent!;
  const { detached, privateId, hasKey = false } = parent;
  const inheritsPriority = own.priority === Number(Priority.UNSPECIFIED);
  const parentDeadline = detached ? 0 : inherited.deadlineMs;
  const inheritsDeadline = parentDeadline > 0 && (head.deadline === 0 || parentDeadline < head.deadline);
  writer.clear();
  const at = beginEntry(writer, 0, 0, {
    ...head,
    priority: inheritsPriority ? levelOf(inherited.priority) : head.priority,
    deadline: inheritsDeadline ? parentDeadline : head.deadline,
  });
  if (inherited.lineage) writeLineage(writer, inherited.lineage);
  copyExcept(task, [
    TaskField.parent,
    LINEAGE_FIELD,
    ...(inheritsDeadline ? [TaskField.deadline, TaskField.ttl] : []),
  ]);
  const answersQuestions = parent.answersQuestions || inherited.parent.answersQuestions;
  writeInherited({
    contextId: own.contextId === '' ? inherited.contextId : '',
    headers: TRACEPARENT in own.headers ? {} : inherited.headers,
    priority: inheritsPriority ? inherited.priority : 0,
    deadlineMs: inheritsDeadline ? parentDeadline : 0,
    parent: { ...inherited.parent, detached, answersQuestions, privateId, hasKey, key: shownKey(parent) },
  });
  // Its parent has got its failure, and its tree does not expect a second end.
  writeNumberField(writer, TaskField.noReplay, !detached);
  endEntry(writer, at);
  return writer.take();
}

/** The entry of a sub-task for the partition `from`, readdressed to the partition `to`, which has that number. */
export function placedEntry(entry: Uint8Array, from: string, to: string, number: number): Buffer {
  const head = readEntryHead(entry);
  const task = entryBody(entry, 0);
  head.hash[0] = rehashed(head.hash[0]!, from, to);
  writer.clear();
  const at = beginEntry(writer, 0, 0, head);
  copyExcept(task, [TaskField.parent]);
  writeParent(writer, { ...readTaskParent(task, 0, task.length)!, placement: number + 1 });
  endEntry(writer, at);
  return writer.take();
}

/** A cleanup is in no tree, and its size is limited. */
function shownKey({ key = '', cleanupOn }: ParentFields): string {
  if (key === '' || cleanupOn) return '';
  return key.slice(0, new TextEncoder().encodeInto(key, new Uint8Array(MAX_KEY_BYTES)).read);
}

function readTask(bytes: Uint8Array): ReadTaskFields {
  return reader.read(bytes, 0, bytes.length);
}

/** In protobuf, the last value of a field wins, so these replace the task's own. */
function writeInherited({
  contextId,
  headers,
  priority,
  deadlineMs,
  parent,
}: Omit<Inherited, 'lineage'>): void {
  writeNumberField(writer, TaskField.priority, priority);
  writeNumberField(writer, TaskField.deadline, deadlineMs);
  writeHeaders(writer, (TaskField.headers << 3) | 2, headers);
  writeTextField(writer, TaskField.context, contextId);
  writeParent(writer, parent);
}

function copyExcept(task: Uint8Array, fields: readonly number[]): void {
  const scanner = new Scanner();
  scanner.open(task, 0, task.length);
  for (let from = 0; scanner.next(); from = scanner.at)
    if (!fields.includes(scanner.field)) writer.bytes(task, from, scanner.at);
}
