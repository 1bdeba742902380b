import { canonical } from '../../core/answers/json.ts';
import { decode } from '../codec/decode.ts';
import { PublishTaskRequestSchema } from '../gen/eventbus/eventbus_pb.ts';

/**
 * What a repeat of a serialized `PublishTaskRequest` has in common with it. The bytes differ, because clients set
 * `created_at` anew, and Go writes the parameters in a random order.
 */
export function taskContentOf(request: Buffer): Buffer {
  const { task } = decode(PublishTaskRequestSchema, request);
  return Buffer.from(canonical([task?.taskType, task?.parameters ?? {}]));
}
