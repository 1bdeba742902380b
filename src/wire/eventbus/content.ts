import type { JsonObject } from '@bufbuild/protobuf';
import { fromBinary } from '@bufbuild/protobuf';
import { TaskMessageSchema, TaskResultSchema } from '../gen/eventbus/eventbus_pb.ts';
import { RESULT_TYPE, TASK_TYPE } from './payloads.ts';

/** The `parameters` or the `result` of a payload that is an event bus message; `undefined` for any other payload. */
export function eventBusContent(contentType: string, payload: Uint8Array): JsonObject | undefined {
  try {
    if (contentType === TASK_TYPE) return fromBinary(TaskMessageSchema, payload).parameters ?? {};
    if (contentType === RESULT_TYPE) return fromBinary(TaskResultSchema, payload).result ?? {};
  } catch {
    // Any publisher can claim these content types.
  }
  return undefined;
}
