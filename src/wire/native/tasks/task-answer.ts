/** The answer of a task for a caller that gets one value instead of a stream: the result, or else the streamed output. */
import { create } from '@bufbuild/protobuf';
import { isDeeperThan } from '../../../std/json-text.ts';
import { asBuffer } from '../../codec/bytes.ts';
import type { Ended, StreamEvent } from '../../gen/agenthub/v1/stream_pb.ts';
import type { Content, Result } from '../../gen/agenthub/v1/task_pb.ts';
import { ContentSchema, Outcome } from '../../gen/agenthub/v1/task_pb.ts';

/** Whether the output is the answer: the task has succeeded with an empty result, and none of its events is missing. */
export function answersWithOutput({ result, incomplete }: Ended): boolean {
  return (
    result?.outcome === Outcome.SUCCEEDED && result.payload.length === 0 && !result.payloadRef && !incomplete
  );
}

/** Whether a reader of this result has all of it: a success with a payload that needs no download. */
export function isInlineSuccess(result: Result | undefined): result is Result {
  return result?.outcome === Outcome.SUCCEEDED && result.payload.length > 0;
}

/** Collects the output of a task event by event, for a reader that does not keep the events. */
export class OutputFold {
  /** The output before the last question. A retry continues from there, so that output stays valid. */
  readonly #kept: Run[] = [];
  #recent: Run[] = [];

  /** Applies the next event. */
  apply({ event }: StreamEvent): void {
    if (event.case === 'attempt') this.#recent = [];
    else if (event.case === 'question') for (const run of this.#recent.splice(0)) addRun(this.#kept, run);
    else if (event.case === 'output') {
      const { value, contentType } = event.value;
      if (value.value?.length) addRun(this.#recent, { kind: value.case, contentType, values: [value.value] });
    }
  }

  /**
   * The output so far, without that of failed attempts. Consecutive texts are joined into one part, and so are
   * consecutive bytes of one media type.
   */
  parts(): Content[] {
    const runs: Run[] = [];
    for (const run of [...this.#kept, ...this.#recent]) addRun(runs, { ...run, values: [...run.values] });
    return runs.map(joined);
  }

  /** The end of the task, with its output in place of an empty result. The fold must have applied all events. */
  answer(end: Ended): Ended {
    const parts = answersWithOutput(end) ? this.parts() : [];
    return parts.length === 0 ? end : { ...end, result: { ...end.result!, ...payloadOfParts(parts) } };
  }
}

/** Consecutive chunks that form one part. */
interface Run {
  readonly kind: 'text' | 'json' | 'data';
  readonly contentType: string;
  readonly values: (string | Uint8Array)[];
}

function addRun(runs: Run[], run: Run): void {
  const last = runs.at(-1);
  if (run.kind === 'json' || last?.kind !== run.kind || last.contentType !== run.contentType) runs.push(run);
  else for (const value of run.values) last.values.push(value);
}

function joined({ kind, contentType, values }: Run): Content {
  return create(ContentSchema, {
    contentType,
    value:
      kind === 'data'
        ? { case: kind, value: Buffer.concat(values as Uint8Array[]) }
        : { case: kind, value: (values as string[]).join('') },
  });
}

/**
 * One payload for at least one part of {@link OutputFold.parts}. Several parts become JSON, as in A2A:
 * `{"parts": [{"text": …}, {"data": …}, {"raw": …, "mediaType": …}]}`.
 */
export function payloadOfParts(parts: readonly Content[]): Pick<Result, 'payload' | 'contentType'> {
  if (parts.length > 1)
    return { payload: Buffer.from(`{"parts":[${parts.map(partJson).join()}]}`), contentType: JSON_TYPE };
  const { value, contentType } = parts[0]!;
  if (typeof value.value !== 'string') return { payload: value.value!, contentType };
  return { payload: Buffer.from(value.value), contentType: value.case === 'json' ? JSON_TYPE : 'text/plain' };
}

const JSON_TYPE = 'application/json';
/** Many parsers refuse more than 100 levels, and a document adds its own. */
const MAX_DEPTH = 64;

/** JSON is embedded as it was written, so that its numbers keep their digits. Invalid and deep JSON becomes text. */
function partJson({ value, contentType }: Content): string {
  if (value.case === 'json' && isEmbeddable(value.value)) return `{"data":${value.value}}`;
  if (typeof value.value === 'string') return JSON.stringify({ text: value.value });
  const raw = asBuffer(value.value!).toString('base64');
  return JSON.stringify({ raw, mediaType: contentType || undefined });
}

function isEmbeddable(text: string): boolean {
  if (isDeeperThan(MAX_DEPTH, text)) return false;
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}
