import { create, toBinary } from '@bufbuild/protobuf';
import { bareName } from '../../core/namespace.ts';
import { Flag } from '../../core/shard/task-table.ts';
import { decode } from '../../wire/codec/decode.ts';
import { milliseconds } from '../../wire/codec/milliseconds.ts';
import type { Task } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { Priority, TaskParentSchema, TaskSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { levelOf, priorityOf } from '../../wire/native/tasks/task-scan.ts';
import { TRACEPARENT, TRACESTATE } from '../../wire/native/tasks/trace-context.ts';
import type { EntryHead } from '../../wire/records/entry.ts';
import { encodeEntry, entryBody } from '../../wire/records/entry.ts';
import type { OwnerView } from '../owner/view.ts';
import { addresseeOf, parentOf } from '../owner/tasks/task-fields.ts';

/** W3C Trace Context requires passing on headers of this many characters. */
const MAX_TRACE_HEADER = 512;

/** What the children of the task in this slot inherit, as a task with only these fields. */
export function inheritedFrom({ state, queues }: OwnerView, slot: number): Task {
  const { tasks, batches } = state;
  const { id, contextId, headers } = decode(
    TaskSchema,
    entryBody(batches.bytes(tasks.batch[slot]!), tasks.offset[slot]!),
  );
  const mailbox = bareName(addresseeOf(state, slot));
  const above = parentOf(state, slot);
  const { rootMailbox, rootId, replays } =
    above && !above.detached
      ? above
      : { rootMailbox: mailbox, rootId: id, replays: state.streams.get(slot)?.ledger?.replays ?? 0 };
  const trace = Object.entries(headers).filter(
    ([name, value]) => (name === TRACEPARENT || name === TRACESTATE) && value.length <= MAX_TRACE_HEADER,
  );
  // An SDK without steps can't say that it answers the child itself, and its callers expect no question then.
  const holder = queues.leaseTable.consumer(slot);
  const answersQuestions = holder !== undefined && holder.sink.readsJournals !== true;
  return create(TaskSchema, {
    contextId,
    headers: Object.fromEntries(trace),
    priority: priorityOf(tasks.priority[slot]!),
    deadlineMs: tasks.flags[slot]! & Flag.deadline ? milliseconds(tasks.deadline[slot]!) : 0n,
    parent: { mailbox, id, rootMailbox, rootId, replays, answersQuestions, depth: (above?.depth ?? 0) + 1 },
  });
}

/** The entry of a published sub-task with what it inherits. `head` is that of the task as it was published. */
export function childEntry(task: Task, head: EntryHead, inherited: Task): Buffer {
  const { detached } = task.parent!;
  const answersQuestions = task.parent!.answersQuestions || inherited.parent!.answersQuestions;
  const child = {
    ...task,
    contextId: task.contextId || inherited.contextId,
    headers: TRACEPARENT in task.headers ? task.headers : { ...task.headers, ...inherited.headers },
    priority: task.priority === Priority.UNSPECIFIED ? inherited.priority : task.priority,
    // Its parent has got its failure, and its tree does not expect a second end.
    noReplay: task.noReplay || !detached,
    parent: create(TaskParentSchema, { ...inherited.parent!, detached, answersQuestions }),
  };
  const parentDeadline = detached ? 0 : Number(inherited.deadlineMs);
  const inheritsDeadline = parentDeadline > 0 && (head.deadline === 0 || parentDeadline < head.deadline);
  return encodeEntry(
    {
      ...head,
      priority: levelOf(child.priority),
      deadline: inheritsDeadline ? parentDeadline : head.deadline,
    },
    toBinary(
      TaskSchema,
      inheritsDeadline ? { ...child, deadlineMs: inherited.deadlineMs, ttlMs: 0n } : child,
    ),
  );
}
