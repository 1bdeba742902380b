import { ByteWriter } from '../../wire/codec/bytes.ts';
import { Scanner } from '../../wire/codec/scanner.ts';
import { TASK_TYPE_BYTES, TASK_VALIDATOR } from '../../wire/eventbus/payloads.ts';
import { empty, invalid, LAST_SECOND, partOf } from '../../wire/eventbus/request.ts';
import { Priority } from '../../wire/gen/eventbus/eventbus_pb.ts';

const BROADCAST_BYTES = Buffer.from('*');
/** Varints from this value on encode negative numbers. */
const NEGATIVE = 2 ** 63;

/** Field numbers of `eventbus.TaskMessage`. */
const Field = { id: 1, type: 2, requester: 4, responder: 5, deadline: 6, priority: 7, last: 9 } as const;

/** Converts `eventbus.PublishTaskRequest`s to native tasks. A single object is reused for all of them. */
export class TaskMessageReader {
  private readonly scanner = new Scanner();
  private readonly time = new Scanner();
  private readonly writer = new ByteWriter(4096);
  /** The positions of the task's fields, by field number. */
  private readonly starts = new Uint32Array(Field.last + 1);
  private readonly stops = new Uint32Array(Field.last + 1);

  /**
   * Returns the serialized `agenthub.v1.Task` that contains the task of the request.
   *
   * @throws HubError `invalid` if something is missing or malformed, with the messages of the Go AgentHub.
   */
  read(request: Buffer): Buffer {
    const { scanner, starts, stops } = this;
    const task = partOf(request, 'task');
    TASK_VALIDATOR.check(task, 0, task.length);
    starts.fill(0);
    stops.fill(0);
    let priority = 0;
    let deadlineMs = 0;
    scanner.open(task, 0, task.length);
    while (scanner.next()) {
      const { field } = scanner;
      if (field > Field.last) continue;
      if (field === Field.priority) priority = scanner.value;
      else if (field === Field.deadline) deadlineMs = this.milliseconds(task, scanner.start, scanner.stop);
      else {
        starts[field] = scanner.start;
        stops[field] = scanner.stop;
      }
    }
    if (!this.has(Field.id)) throw empty('task_id');
    if (!this.has(Field.type)) throw empty('task_type');
    if (!this.has(Field.requester)) throw empty('requester_agent_id');
    // The Go AgentHub does not check the priority, so some programs send arbitrary values.
    const known = priority >= NEGATIVE ? Priority.UNSPECIFIED : Math.min(priority, Priority.CRITICAL);
    return this.envelope(task, known, deadlineMs);
  }

  private envelope(task: Buffer, priority: number, deadlineMs: number): Buffer {
    const { writer } = this;
    this.copy(0x0a, task, Field.id);
    if (this.has(Field.responder)) this.copy(0x12, task, Field.responder);
    else bytes(writer, 0x12, BROADCAST_BYTES, 0, BROADCAST_BYTES.length);
    this.copy(0x1a, task, Field.type);
    this.copy(0x22, task, Field.requester);
    number(writer, 0x28, priority);
    number(writer, 0x30, deadlineMs);
    bytes(writer, 0x5a, TASK_TYPE_BYTES, 0, TASK_TYPE_BYTES.length);
    bytes(writer, 0x72, task, 0, task.length);
    return writer.take();
  }

  private has(field: number): boolean {
    return this.stops[field]! > this.starts[field]!;
  }

  private copy(tag: number, task: Buffer, field: number): void {
    bytes(this.writer, tag, task, this.starts[field]!, this.stops[field]!);
  }

  /** A time before 1970 counts as none, because some languages send their zero time. */
  private milliseconds(message: Uint8Array, start: number, end: number): number {
    const { time } = this;
    let seconds = 0;
    let nanos = 0;
    time.open(message, start, end);
    while (time.next()) {
      if (time.field === 1) seconds = time.value;
      else if (time.field === 2) nanos = time.value;
    }
    if (seconds >= NEGATIVE) return 0;
    if (seconds > LAST_SECOND || nanos > 999_999_999)
      throw invalid('deadline is not a valid Timestamp', 'deadline');
    return seconds * 1000 + Math.floor(nanos / 1e6);
  }
}

function bytes(writer: ByteWriter, tag: number, source: Uint8Array, start: number, end: number): void {
  writer.u8(tag);
  writer.varint(end - start);
  writer.bytes(source, start, end);
}

function number(writer: ByteWriter, tag: number, value: number): void {
  if (value === 0) return;
  writer.u8(tag);
  writer.varint(value);
}
