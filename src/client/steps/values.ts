/** Converts the results of steps and the answers to questions. */
import { create, toBinary } from '@bufbuild/protobuf';
import { readingOf } from '../../core/answers/reading.ts';
import { AnswerSchema } from '../../core/answers/schema.ts';
import { HubError, messageOf } from '../../std/errors.ts';
import { decode } from '../../wire/codec/decode.ts';
import type { Content as WireContent } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { ContentSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { ContentValue } from '../../wire/native/frames/client-batch.ts';
import { Upload } from '../values/upload.ts';
import { encodeContent } from '../values/content.ts';
import { parseJson } from '../values/json.ts';
import type { Issue, Schema, StandardSchema, Validation } from '../values/schema.ts';
import { isStandardSchema } from '../values/schema.ts';
import { describeIssues } from '../values/schema-issues.ts';
import { withBigints } from './bigints.ts';
import type { RecordedStep } from './journal.ts';
import { ACCEPT_STORED } from './warnings.ts';

const NO_RESULT = new Uint8Array(0);
/** The media type of bytes that were no Buffer. Other bytes are read as a Buffer. */
const PLAIN_BYTES = 'application/octet-stream';
const TOO_LARGE_ADVICE = 'store the data elsewhere, and return a reference';

/** The largest result of a step, and the name of that limit. */
export interface ResultLimit {
  readonly bytes: number;
  readonly name: string;
}

/** Serializes what the body of a step has returned. @throws HubError `invalid` */
export function encodeResult(step: string, value: unknown, limit: ResultLimit): Uint8Array {
  if (value === undefined) return NO_RESULT;
  if (value instanceof Upload) {
    value.source.close?.();
    throw invalidResult(step, `is an upload(), which these brokers can't store; ${TOO_LARGE_ADVICE}`);
  }
  let bytes: Uint8Array;
  try {
    const content = contentOf(value);
    const contentType = content.case === 'data' && !Buffer.isBuffer(value) ? PLAIN_BYTES : '';
    bytes = toBinary(ContentSchema, create(ContentSchema, { value: content, contentType }));
  } catch (error) {
    throw invalidResult(step, `can't be stored: ${messageOf(error)}`);
  }
  if (bytes.length <= limit.bytes) return bytes;
  const problem = `has ${bytes.length} bytes, but the broker accepts at most ${limit.bytes} (${limit.name})`;
  throw invalidResult(step, `${problem}; ${TOO_LARGE_ADVICE}`, limit.name);
}

/** Reads an upload, but stops as soon as it exceeds `maxBytes`. */
export async function readUpload({ source }: Upload, maxBytes: number): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  source.claim?.();
  try {
    for await (const chunk of source.read()) {
      chunks.push(chunk);
      if ((size += chunk.length) > maxBytes) break;
    }
  } finally {
    source.close?.();
  }
  return Buffer.concat(chunks);
}

/** UTF-8 can't represent half of a surrogate pair, but JSON can. */
function contentOf(value: unknown): ContentValue {
  const isCut = typeof value === 'string' && !value.isWellFormed();
  return isCut ? { case: 'json', value: JSON.stringify(value) } : encodeContent(value, 'result');
}

/**
 * Returns the result of a step as the handler gets it.
 *
 * @param isReplay whether an earlier run has accepted the result
 * @throws HubError `invalid`
 */
export async function decodeResult(
  step: string,
  { parts, resultBytes }: Pick<RecordedStep, 'parts' | 'resultBytes'>,
  schema: Schema | undefined,
  isReplay = false,
): Promise<unknown> {
  let validation: Validation;
  let advice = '';
  try {
    const bytes = parts.length === 1 ? parts[0]! : Buffer.concat(parts);
    if (bytes.length !== resultBytes) throw new Error(`${bytes.length} of ${resultBytes} bytes are stored`);
    const content = decode(ContentSchema, bytes);
    const { value: stored, contentType } = content;
    // Copies, because the handler may change its bytes, and the next try of an outer step reads the record again.
    if (stored.case === 'data')
      stored.value = contentType === PLAIN_BYTES ? new Uint8Array(stored.value) : Buffer.from(stored.value);
    validation = await parseContent(content, schema);
    if (validation.issues && stored.case === 'json' && isStandardSchema(schema)) {
      validation = await withBigints(parseJson(stored.value), schema, validation);
      if (validation.issues && (await wantsDate(stored.value, schema, validation.issues).catch(() => false)))
        advice = '; a Date is stored as a string, so use z.coerce.date()';
    }
  } catch (error) {
    throw invalidResult(step, `can't be read: ${messageOf(error)}`);
  }
  if (!validation.issues) return validation.value;
  if (isReplay) advice += `; an earlier run has stored the result, so ${ACCEPT_STORED}`;
  throw invalidResult(step, `does not match its schema: ${describeIssues(validation.issues)}${advice}`);
}

/** Whether the schema takes a Date where it has refused the stored form of one. */
async function wantsDate(json: string, schema: StandardSchema, issues: readonly Issue[]): Promise<boolean> {
  const withDates: unknown = JSON.parse(json, (_key, value: unknown) =>
    typeof value === 'string' && new Date(value).toJSON() === value ? new Date(value) : value,
  );
  const placeOf = ({ path }: Issue): string => describeIssues([{ path, message: '' }]);
  const remaining = new Set((await schema['~standard'].validate(withDates)).issues?.map(placeOf));
  return issues.some((issue) => !remaining.has(placeOf(issue)));
}

/** Converts content to text, parsed JSON or bytes, and validates that. Text that a schema refuses is tried as JSON. */
export async function parseContent(
  content: WireContent | undefined,
  schema: Schema | undefined,
): Promise<Validation> {
  const given = content?.value;
  const value = given?.case === 'json' ? parseJson(given.value) : given?.value;
  if (!isStandardSchema(schema)) return { value };
  const validation = await schema['~standard'].validate(value);
  const json = validation.issues && given?.case === 'text' ? parsedIfJson(given.value) : undefined;
  return json === undefined ? validation : schema['~standard'].validate(json);
}

/** Like {@link parseContent}, for an answer to a question that had no schema yet, so that the broker has not checked it. */
export function parseUnchecked(
  content: WireContent | undefined,
  jsonSchema: string,
): Promise<Validation> | Validation {
  if (jsonSchema === '') return parseContent(content, undefined);
  const { case: kind, value } = content?.value ?? {};
  if (typeof value !== 'string') return { issues: [{ message: 'the answer must be JSON or text' }] };
  const reading = readingOf(new AnswerSchema(jsonSchema), kind === 'json' ? kind : 'text', value);
  if (typeof reading === 'object') return { issues: [{ message: reading.refusal }] };
  return { value: reading === 'json' ? parseJson(value) : value };
}

function parsedIfJson(text: string): unknown {
  try {
    return parseJson(text);
  } catch {
    return undefined;
  }
}

function invalidResult(step: string, problem: string, limit?: string): HubError {
  const message = `the result of the step ${JSON.stringify(step)} ${problem}`;
  return new HubError('invalid', message, { field: 'result', limit });
}
