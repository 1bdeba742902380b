import type { TaskName } from '../../core/task-name.ts';
import type { ByteWriter } from '../codec/bytes.ts';
import { ByteReader } from '../codec/bytes.ts';
import { tooNew } from './entry.ts';

/** Tells the root of a tree that a descendant has ended. */
export interface TaskEnded {
  readonly kind: 'ended';
  /** With its namespace, unlike the other tasks in a message. */
  readonly root: TaskName;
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
}

/** Cancels descendants of a root. */
export interface CancelTasks {
  readonly kind: 'cancel';
  readonly root: TaskName;
  readonly tasks: readonly TaskName[];
  readonly reason: string;
}

/** The body of an entry of the kind `treeMessage`: `u8 code | root`, then the other fields in the order above. */
export type TreeMessage = TaskEnded | CancelTasks;

const Code = { ended: 1, cancel: 2 } as const;

/** Writes a message. The caller appends the serialized result, if the message has a recipient. */
export function writeTreeMessage(writer: ByteWriter, message: TreeMessage): void {
  writer.u8(Code[message.kind]);
  writeTaskName(writer, message.root);
  if (message.kind === 'cancel') {
    writer.u32(message.tasks.length);
    for (const task of message.tasks) writeTaskName(writer, task);
    writer.text(message.reason);
    return;
  }
  writeTaskName(writer, message.task);
  writer.u8(message.outcome);
  writer.f64(message.cost);
  writer.u8(message.costReported ? 1 : 0);
  writer.f64(message.startedAt);
  writer.f64(message.finishedAt);
  writer.text(message.recipient);
}

/** Reads a message, and the serialized result that follows it. */
export function readTreeMessage(bytes: Uint8Array): { message: TreeMessage; result: Uint8Array } {
  const reader = new ByteReader(bytes);
  const message = readFields(reader);
  return { message, result: bytes.subarray(reader.at) };
}

function readFields(reader: ByteReader): TreeMessage {
  const code = reader.u8();
  const root = readTaskName(reader);
  if (code === Code.cancel) {
    const tasks = Array.from({ length: reader.u32() }, () => readTaskName(reader));
    return { kind: 'cancel', root, tasks, reason: reader.text() };
  }
  if (code !== Code.ended) throw tooNew();
  return {
    kind: 'ended',
    root,
    task: readTaskName(reader),
    outcome: reader.u8(),
    cost: reader.f64(),
    costReported: reader.u8() === 1,
    startedAt: reader.f64(),
    finishedAt: reader.f64(),
    recipient: reader.text(),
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
