import { decode } from '../../wire/codec/decode.ts';
import type { Step, StepPart } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { ContentSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { ModelResponse } from './response-formats.ts';
import { readResponse } from './response-formats.ts';

/** Parsing a larger result would block the broker, so it counts as a response with a tool call. */
const MAX_RESPONSE_BYTES = 4 * 1024 * 1024;

/** Whether adapters store model calls under this name. A deep agent's journal may have `modelNone`. */
export function isModelStep(name: string): boolean {
  return /^model($|:|None$)/.test(name);
}

/** Joins the parts of the results in a journal, and reads the responses of models. Pure. */
export class ResponseReader {
  private readonly parts = new Map<string, Uint8Array[]>();

  /** Keeps the part until its step is read. */
  addPart({ step, offset, result }: StepPart): void {
    if (offset === 0) this.parts.set(step, []);
    if (offset < MAX_RESPONSE_BYTES) this.parts.get(step)?.push(result);
  }

  /** Returns `undefined` unless the result of the step is a response that an adapter has stored. */
  read({ id, name, key, result, resultBytes }: Step): ModelResponse | undefined {
    const parts = result.length < resultBytes ? (this.parts.get(id) ?? []) : [];
    this.parts.delete(id);
    if (!isModelStep(name)) return undefined;
    if (resultBytes > MAX_RESPONSE_BYTES) return { callsTool: true };
    return readResponse(jsonOf(Buffer.concat([...parts, result])), key);
  }
}

/** The broker has not validated the result. */
function jsonOf(result: Uint8Array): unknown {
  try {
    const { value } = decode(ContentSchema, result);
    return value.case === 'json' ? JSON.parse(value.value) : undefined;
  } catch {
    return undefined;
  }
}
