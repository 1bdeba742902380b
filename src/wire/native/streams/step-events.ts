/** Validates what workers say about their steps, and removes the results of steps for readers. */
import { checkAnswerers } from '../../../core/answerers.ts';
import { EventKind } from '../../../core/shard/event-kinds.ts';
import { invalid, limitReached } from '../../../std/errors.ts';
import { isDeeperThan } from '../../../std/json-text.ts';
import { ByteWriter } from '../../codec/bytes.ts';
import { decode } from '../../codec/decode.ts';
import { Scanner } from '../../codec/scanner.ts';
import type { Suspension } from '../../gen/agenthub/v1/session_pb.ts';
import type { Step, StepPart, StreamEvent } from '../../gen/agenthub/v1/stream_pb.ts';
import { StepPartSchema, StepSchema, StepState } from '../../gen/agenthub/v1/stream_pb.ts';
import { MAX_STEP_ID_BYTES } from '../frames/write-scan.ts';
import { writeEvent } from './stream-events.ts';

/** The size limit of the name and the key of a step, and of the name of an input. */
export const MAX_NAME_BYTES = 256;
/** The size limit of the two texts of a step's error, and that of its fields. */
export const MAX_ERROR_BYTES = 8 * 1024;
/** The size limit of the schema of a question. */
export const MAX_SCHEMA_BYTES = 32 * 1024;
/** Readers parse the schemas in lists of tasks, and many parsers refuse more levels. */
const MAX_SCHEMA_DEPTH = 100;
/** The longest sleep or timeout, in milliseconds: ten years. */
export const MAX_WAIT_MS = 3650 * 24 * 3_600_000;

/** The field number of the result in `agenthub.v1.Step` and `agenthub.v1.StepPart`. */
const RESULT = 15;
const STATES: readonly StepState[] = [StepState.SUCCEEDED, StepState.FAILED, StepState.DISCARDED];

const [list, fields] = [new Scanner(), new Scanner()];

/** Decodes the `agenthub.v1.Step` of a write. @throws HubError `invalid`, or `exhausted` if its result is too large. */
export function checkedStep(bytes: Uint8Array, chunkBytes: number): Step {
  const step = decode(StepSchema, bytes);
  checkStep(step, chunkBytes);
  return step;
}

function checkStep({ id, name, key, state, error, result }: Step, chunkBytes: number): void {
  checkStepId(id, 'step.id');
  checkLength(name, MAX_NAME_BYTES, 'step.name');
  checkLength(key, MAX_NAME_BYTES, 'step.key');
  if (!STATES.includes(state)) throw invalid('step.state', 'is not a known state; use 1 to 3');
  if (name === '' && state !== StepState.DISCARDED) throw invalid('step.name', 'is required');
  if (state === StepState.FAILED && !error) throw invalid('step.error', 'is required if the step has failed');
  if (error) checkLength(error.type + error.message, MAX_ERROR_BYTES, 'step.error');
  if (error) checkLength(error.publicError, MAX_ERROR_BYTES, 'step.error.public_error');
  if (error?.fields) checkErrorFields(error.fields);
  checkResult(result, chunkBytes, 'step.result');
}

/** Like {@link checkedStep}, for an `agenthub.v1.StepPart`. */
export function checkedPart(bytes: Uint8Array, chunkBytes: number): StepPart {
  const part = decode(StepPartSchema, bytes);
  checkStepId(part.step, 'part.step');
  checkResult(part.result, chunkBytes, 'part.result');
  return part;
}

/** Validates the fields of a suspension that make it a step. @throws HubError `invalid` */
export function checkWait({
  question,
  step,
  schema,
  inputName,
  timeoutMs,
  sleepMs,
  answerers,
  admitsRequester,
}: Suspension): void {
  if ((answerers.length > 0 || admitsRequester) && !question) throw invalid('answerers', 'need a question');
  if (answerers.length > 0 && admitsRequester)
    throw invalid('admits_requester', 'is not possible with answerers');
  if (answerers.length > 0) checkAnswerers(answerers);
  const hasOptions = schema !== '' || inputName !== '' || timeoutMs > 0n;
  if (step === '' && !hasOptions && sleepMs === undefined) return;
  checkStepId(step, 'step');
  if (sleepMs !== undefined && (question || hasOptions))
    throw invalid('sleep_ms', 'is not possible with a question');
  if (timeoutMs > MAX_WAIT_MS) throw invalid('timeout_ms', 'must be at most ten years');
  if ((sleepMs ?? 0n) > MAX_WAIT_MS) throw invalid('sleep_ms', 'must be at most ten years');
  checkLength(inputName, MAX_NAME_BYTES, 'input_name');
  checkSchema(schema);
}

/** Validates an event from another cluster, whose limits may have been higher. @throws HubError `invalid` */
export function checkStoredEvent({ event }: StreamEvent): void {
  if (event.case === 'step') checkStep(event.value, Infinity);
  else if (event.case === 'stepPart') checkStepId(event.value.step, 'part.step');
  else if (event.case === 'wait') checkStepId(event.value.step, 'wait.step');
  else if (event.case === 'question' || event.case === 'waitOpened') checkSchema(event.value.schema);
}

/** Whether a task with this event has steps. */
export function isOfStep({ event }: StreamEvent): boolean {
  if (event.case === 'question' || event.case === 'output') return event.value.step !== '';
  return event.case === 'step' || event.case === 'stepPart' || event.case === 'wait';
}

/** Whether a serialized `agenthub.v1.ReadEventsResponse` has a step. Decodes no event. */
export function hasStepEvent(response: Uint8Array): boolean {
  let isFound = false;
  list.open(response, 0, response.length);
  while (!isFound && list.next())
    isFound = list.field === 1 && response[list.start]! >>> 3 === EventKind.step;
  list.close();
  return isFound;
}

/** Writes a list of events without the results of their steps. */
export function writeWithoutResults(writer: ByteWriter, events: Uint8Array): void {
  let copied = 0;
  list.open(events, 0, events.length);
  for (let at = 0; list.next(); at = list.at) {
    const kind = events[list.start]! >>> 3;
    if (kind !== EventKind.step && kind !== EventKind.stepPart) continue;
    writer.bytes(events, copied, at);
    writeEvent(writer, kind, withoutResult(events, list.start, list.stop));
    copied = list.at;
  }
  writer.bytes(events, copied, events.length);
  list.close();
}

/** The step or the part of the `agenthub.v1.StreamEvent` in `bytes[start, end)`, without its result. */
function withoutResult(bytes: Uint8Array, start: number, end: number): Uint8Array {
  const writer = new ByteWriter(128);
  fields.open(bytes, start, end);
  fields.next();
  let at = fields.start;
  fields.open(bytes, at, fields.stop);
  for (; fields.next(); at = fields.at) if (fields.field !== RESULT) writer.bytes(bytes, at, fields.at);
  fields.close();
  return writer.written();
}

/** @throws HubError `invalid` unless this is empty, or can be the schema of a question. */
export function checkSchema(schema: string): void {
  checkLength(schema, MAX_SCHEMA_BYTES, 'schema');
  if (isDeeperThan(MAX_SCHEMA_DEPTH, schema))
    throw invalid('schema', `must have at most ${MAX_SCHEMA_DEPTH} levels`);
  if (schema !== '' && !isJsonObject(schema)) throw invalid('schema', 'must be a JSON object');
}

/** @throws HubError `invalid` unless this can be the id of a step or a wait. */
export function checkStepId(id: string, field: string): void {
  if (id === '') throw invalid(field, 'is required');
  checkLength(id, MAX_STEP_ID_BYTES, field);
}

/** @throws HubError `invalid` if the text is too long. */
export function checkLength(text: string, maxBytes: number, field: string): void {
  if (Buffer.byteLength(text) > maxBytes) throw invalid(field, `must have at most ${maxBytes} bytes`);
}

function checkErrorFields(text: string): void {
  checkLength(text, MAX_ERROR_BYTES, 'step.error.fields');
  if (!isJsonObject(text)) throw invalid('step.error.fields', 'must be a JSON object');
}

function checkResult({ length }: Uint8Array, maxBytes: number, field: string): void {
  if (length <= maxBytes) return;
  throw limitReached('limits.chunkBytes', `${field} has ${length} bytes; send parts of at most ${maxBytes}`);
}

function isJsonObject(text: string): boolean {
  try {
    JSON.parse(text);
    return text.trimStart().startsWith('{');
  } catch {
    return false;
  }
}
