import { ByteWriter } from '../../../src/wire/codec/bytes.ts';
import { writeTask } from '../../../src/wire/native/tasks/task.ts';

/** The length of the ids of tasks. */
export const ID_DIGITS = 12;
const ID_PLACEHOLDER = '#'.repeat(ID_DIGITS);

/** The parameters that determine the bytes of a batch. */
export interface BatchShape {
  readonly tasks: number;
  /** The size of a complete serialized task, in bytes. */
  readonly taskBytes: number;
  readonly mailboxes: readonly string[];
}

/** A prepared batch. Only the ids of its tasks are filled in for each use. */
export class BatchTemplate {
  readonly tasks: number;
  /** The serialized tasks, and the offsets of their ids. */
  readonly body: Buffer;
  readonly ids: number[] = [];

  constructor({ tasks, taskBytes, mailboxes }: BatchShape) {
    this.tasks = tasks;
    const writer = new ByteWriter(tasks * taskBytes * 2);
    for (let index = 0; index < tasks; index++) {
      const task = taskOf(taskBytes, mailboxes[index % mailboxes.length]!);
      writer.u8(0x12);
      writer.varint(task.length);
      this.ids.push(writer.length + task.indexOf(ID_PLACEHOLDER));
      writer.bytes(task);
    }
    this.body = writer.take();
  }

  /** The frame of batch number `batch`, whose tasks have the ids `first`, `first + 1` … */
  frame(batch: number, first: number): Buffer {
    const { body, ids } = this;
    const head = headOf(batch, body.length);
    const frame = Buffer.allocUnsafeSlow(head.length + body.length);
    head.copy(frame);
    body.copy(frame, head.length);
    for (let index = 0; index < ids.length; index++)
      writeDigits(frame, head.length + ids[index]!, first + index);
    return frame;
  }
}

function taskOf(bytes: number, to: string): Buffer {
  const writer = new ByteWriter(bytes * 2);
  const write = (payload: number): void =>
    writeTask(writer, {
      id: ID_PLACEHOLDER,
      to,
      type: 'summarize',
      requester: '',
      priority: 0,
      deadlineMs: 0,
      notBeforeMs: 0,
      maxAttempts: 0,
      backoffMs: 0,
      maxRunMs: 0,
      contentType: '',
      headers: undefined,
      contextId: '',
      payload: Buffer.alloc(payload, 'x'),
      delayMs: 0,
      ttlMs: 0,
      keepResult: false,
    });
  write(64);
  const around = writer.take().length - 64;
  write(Math.max(0, bytes - around));
  return writer.take();
}

function headOf(batch: number, body: number): Buffer {
  const writer = new ByteWriter(32);
  writer.u8((4 << 3) | 2);
  const number = new ByteWriter(16);
  number.u8(0x08);
  number.varint(batch);
  writer.varint(number.length + body);
  writer.bytes(number.take());
  return writer.take();
}

function writeDigits(bytes: Buffer, at: number, number: number): void {
  let rest = number;
  for (let digit = at + ID_DIGITS - 1; digit >= at; digit--) {
    bytes[digit] = 48 + (rest % 10);
    rest = Math.floor(rest / 10);
  }
}
