import { create, toBinary } from '@bufbuild/protobuf';
import { EventKind } from '../../../core/shard/event-kinds.ts';
import type { TaskStream } from '../../../core/shard/task-streams.ts';
import { ByteWriter } from '../../codec/bytes.ts';
import { Scanner } from '../../codec/scanner.ts';
import { JournalHeaderSchema } from '../../gen/agenthub/v1/task_pb.ts';
import { TaskField } from '../tasks/task-scan.ts';
import { upToChunks } from './omitted-output.ts';
import { writeField, writeNumber } from './stream-events.ts';

/** Field numbers of `agenthub.v1.Continuation` and `agenthub.v1.JournalStart`. */
const ContinuationField = { state: 1, inputs: 2, journal: 3, firstAcceptedAt: 4, redelivered: 5 } as const;
const JournalField = { eventCount: 2, continuesAttempt: 3, header: 4, mayKeepOutput: 5 } as const;

/** How many bytes of a journal a delivery carries, unless its first event is larger. */
const FIRST_PAGE_BYTES = 256 * 1024;
/** The worker reads the rest without its chunks. Decoding more of them would cost more than that call. */
const FIRST_PAGE_CHUNKS = 100;

/** What becomes of the output that readers have. See `agenthub.v1.JournalStart`. */
export interface EarlierOutput {
  readonly continuesAttempt: boolean;
  readonly mayKeepOutput: boolean;
}

const scanner = new Scanner();

/** The continuation of a redelivered task without a stream. */
export const REDELIVERED = Uint8Array.of(ContinuationField.redelivered << 3, 1);

/**
 * Serializes the `agenthub.v1.Continuation` of a task; empty if the task needs none. The stream must have the saved state
 * in memory, and also the unsealed inputs unless the task has steps.
 *
 * @param sealedInputs has the other inputs of a task without steps
 */
export function continuationOf(
  stream: TaskStream,
  output: EarlierOutput,
  isRedelivered: boolean,
  sealedInputs?: TaskStream,
): Uint8Array {
  const writer = new ByteWriter(256);
  if (stream.state) writeField(writer, ContinuationField.state, stream.state);
  if (stream.journal.hasSteps) writeJournal(writer, stream, output);
  else {
    if (sealedInputs) writeInputs(writer, sealedInputs);
    writeInputs(writer, stream);
  }
  writeNumber(writer, ContinuationField.firstAcceptedAt, stream.ledger?.firstAcceptedAt ?? 0);
  writeNumber(writer, ContinuationField.redelivered, isRedelivered && !stream.journal.hasSteps ? 1 : 0);
  return writer.written();
}

/** Returns the serialized task with that continuation, or the task itself if the continuation is empty. */
export function withContinuation(task: Uint8Array, continuation: Uint8Array): Uint8Array {
  if (continuation.length === 0) return task;
  const writer = new ByteWriter(task.length + continuation.length + 16);
  writer.bytes(task);
  writeField(writer, TaskField.continuation, continuation);
  return writer.written();
}

/** The inverse of {@link withContinuation}. */
export function withoutContinuation(task: Uint8Array): Uint8Array {
  let end = 0;
  scanner.open(task, 0, task.length);
  while (scanner.next() && scanner.field !== TaskField.continuation) end = scanner.at;
  scanner.close();
  return task.subarray(0, end);
}

function writeJournal(writer: ByteWriter, stream: TaskStream, output: EarlierOutput): void {
  writer.u8((ContinuationField.journal << 3) | 2);
  const lengthAt = writer.reserveLength();
  if (stream.hasAllEvents)
    writer.bytes(upToChunks(stream.slice(0, stream.pageEnd(0, FIRST_PAGE_BYTES)), FIRST_PAGE_CHUNKS));
  writeNumber(writer, JournalField.eventCount, stream.count);
  writeNumber(writer, JournalField.continuesAttempt, output.continuesAttempt ? 1 : 0);
  writeNumber(writer, JournalField.mayKeepOutput, output.mayKeepOutput ? 1 : 0);
  const { header } = stream.journal;
  if (header)
    writeField(
      writer,
      JournalField.header,
      toBinary(JournalHeaderSchema, create(JournalHeaderSchema, header)),
    );
  writer.setLength(lengthAt);
}

function writeInputs(writer: ByteWriter, stream: TaskStream): void {
  for (const number of stream.inputs) {
    const event = stream.slice(number - 1, number);
    scanner.open(event, 0, event.length);
    scanner.next();
    scanner.open(event, scanner.start, scanner.stop);
    if (scanner.next() && scanner.field === EventKind.input)
      writeField(writer, ContinuationField.inputs, event, scanner.start, scanner.stop);
  }
  scanner.close();
}
