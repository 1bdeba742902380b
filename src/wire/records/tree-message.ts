import type { TaskName } from '../../core/task-name.ts';
import type { ByteWriter } from '../codec/bytes.ts';
import { ByteReader } from '../codec/bytes.ts';
import { tooNew } from './entry.ts';

/** The tree that a message is about. */
export interface TreeName {
  /** With its namespace, unlike the other tasks in a message. */
  readonly root: TaskName;
  /** See `TreeLedger.replays`. It tells a sub-task from the one with the same id after a replay. Absent if it is 0. */
  readonly replays?: number;
}

/** Tells the root of a tree that a descendant has ended. */
export interface TaskEnded extends TreeName {
  readonly kind: 'ended';
  readonly task: TaskName;
  /** An `agenthub.v1.Outcome`. */
  readonly outcome: number;
  readonly cost: number;
  readonly costReported: boolean;
  /** Unix milliseconds, or 0. */
  readonly startedAt: number;
  readonly finishedAt: number;
  /** `agent#session` or `agent`, to whom the result that follows the message is passed on; '' if there is none. */
  readonly recipient: string;
  /** Absent if the task has succeeded without steps. A stored message may lack it in any case. */
  readonly run?: EndedRun;
}

/** What a replay of the root needs to know of a descendant. See `agenthub.v1.TreeNode` and `agenthub.v1.TaskParent`. */
export interface EndedRun {
  readonly hasSteps: boolean;
  readonly privateId: boolean;
  readonly firstAcceptedAt: number;
  readonly isErased?: boolean;
}

/** Tells the root of a tree which children an idle task awaits. */
export interface AwaitTasks extends TreeName {
  readonly kind: 'await';
  /** With its namespace. It may be the root. */
  readonly parent: TaskName;
  readonly ids: readonly string[];
}

/** Continues the task in `root` if it is idle. That task may be at any depth of its tree. */
export interface WakeTask extends TreeName {
  readonly kind: 'wake';
}

/** The reason of a {@link CancelTasks} that also deletes the cleanups of its tasks. */
export const ANCESTOR_ERASED = 'an ancestor of it was erased';

/** Cancels descendants of a root. */
export interface CancelTasks extends TreeName {
  readonly kind: 'cancel';
  readonly tasks: readonly TaskName[];
  readonly reason: string;
}

/** Tells the root of a tree that a descendant has asked a question, or that the question is closed. */
export interface QuestionReport extends TreeName {
  readonly kind: 'question';
  readonly task: TaskName;
  /** The event number of the question in the descendant. */
  readonly number: number;
  /** A serialized `agenthub.v1.Question`; empty if the question is closed. */
  readonly question: Uint8Array;
}

/**
 * The body of an entry of the kind `treeMessage`: `u8 code | root`, then the other fields in the order above. If `replays`
 * is not 0, the code has the bit {@link HAS_REPLAYS} and `u32 replays` follows the root.
 */
export type TreeMessage = TaskEnded | CancelTasks | QuestionReport | AwaitTasks | WakeTask;

const Code = { ended: 1, cancel: 2, question: 3, await: 4, wake: 5, endedWithRun: 6 } as const;
const HAS_REPLAYS = 0x80;
const RunFlag = { hasSteps: 1, isErased: 2 } as const;

/** Writes a message. The caller appends the serialized result, if the message has a recipient. */
export function writeTreeMessage(writer: ByteWriter, message: TreeMessage): void {
  const { replays = 0 } = message;
  const code = message.kind === 'ended' && message.run ? Code.endedWithRun : Code[message.kind];
  writer.u8(code | (replays > 0 ? HAS_REPLAYS : 0));
  writeTaskName(writer, message.root);
  if (replays > 0) writer.u32(replays);
  if (message.kind === 'wake') return;
  if (message.kind === 'await') {
    writeTaskName(writer, message.parent);
    writer.u32(message.ids.length);
    for (const id of message.ids) writer.text(id);
    return;
  }
  if (message.kind === 'cancel') {
    writer.u32(message.tasks.length);
    for (const task of message.tasks) writeTaskName(writer, task);
    writer.text(message.reason);
    return;
  }
  writeTaskName(writer, message.task);
  if (message.kind === 'question') {
    writer.u32(message.number);
    writer.u32(message.question.length);
    writer.bytes(message.question);
    return;
  }
  writer.u8(message.outcome);
  writer.f64(message.cost);
  writer.u8(message.costReported ? 1 : 0);
  writer.f64(message.startedAt);
  writer.f64(message.finishedAt);
  writer.text(message.recipient);
  if (!message.run) return;
  writer.u8((message.run.hasSteps ? RunFlag.hasSteps : 0) | (message.run.isErased ? RunFlag.isErased : 0));
  writer.u8(message.run.privateId ? 1 : 0);
  writer.f64(message.run.firstAcceptedAt);
}

/** Reads a message, and the serialized result that follows it. */
export function readTreeMessage(bytes: Uint8Array): { message: TreeMessage; result: Uint8Array } {
  const reader = new ByteReader(bytes);
  const message = readFields(reader);
  return { message, result: bytes.subarray(reader.at) };
}

function readFields(reader: ByteReader): TreeMessage {
  const first = reader.u8();
  const code = first & ~HAS_REPLAYS;
  const root = readTaskName(reader);
  const tree = first & HAS_REPLAYS ? { root, replays: reader.u32() } : { root };
  if (code === Code.cancel) {
    const tasks = Array.from({ length: reader.u32() }, () => readTaskName(reader));
    return { kind: 'cancel', ...tree, tasks, reason: reader.text() };
  }
  if (code === Code.question) {
    const [task, number] = [readTaskName(reader), reader.u32()];
    return { kind: 'question', ...tree, task, number, question: reader.take(reader.u32()) };
  }
  if (code === Code.wake) return { kind: 'wake', ...tree };
  if (code === Code.await) {
    const parent = readTaskName(reader);
    return { kind: 'await', ...tree, parent, ids: Array.from({ length: reader.u32() }, () => reader.text()) };
  }
  if (code !== Code.ended && code !== Code.endedWithRun) throw tooNew();
  return {
    kind: 'ended',
    ...tree,
    task: readTaskName(reader),
    outcome: reader.u8(),
    cost: reader.f64(),
    costReported: reader.u8() === 1,
    startedAt: reader.f64(),
    finishedAt: reader.f64(),
    recipient: reader.text(),
    ...(code === Code.endedWithRun && { run: readRun(reader) }),
  };
}

function readRun(reader: ByteReader): EndedRun {
  const flags = reader.u8();
  return {
    hasSteps: (flags & RunFlag.hasSteps) !== 0,
    privateId: reader.u8() === 1,
    firstAcceptedAt: reader.f64(),
    ...((flags & RunFlag.isErased) !== 0 && { isErased: true }),
  };
}

/** Writes the mailbox and the id, each as a text. */
export function writeTaskName(writer: ByteWriter, { mailbox, id }: TaskName): void {
  writer.text(mailbox);
  writer.text(id);
}

/** The inverse of {@link writeTaskName}. */
export function readTaskName(reader: ByteReader): TaskName {
  return { mailbox: reader.text(), id: reader.text() };
}
