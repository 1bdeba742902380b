import { toBinary } from '@bufbuild/protobuf';
import type { Client } from '../../api/client.ts';
import { bodyChunks, bodySize, readBody } from '../../transport/http/api/body.ts';
import type { Task } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { TaskSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { Bindings } from './context.ts';

/** Room in a task for what the broker adds: an id, the header of a webhook, and the framing of the payload. */
const ADDED_BYTES = 256;
/** A task without its payload is smaller than this, because it comes from the headers of its request. */
const MAX_ENVELOPE_BYTES = 128 * 1024;

/** The body of a request as a field of its task: the payload if it fits, and otherwise an upload, which is not buffered. */
export async function bodyOf(
  task: Task,
  client: Client,
  bindings: Bindings,
): Promise<Pick<Task, 'payload'> | Pick<Task, 'payloadRef'>> {
  const { request, buffer, taskBytes, payloadBytes } = bindings;
  const size = bodySize(request);
  if (payloadBytes <= taskBytes || (size ?? Infinity) <= taskBytes - MAX_ENVELOPE_BYTES)
    return { payload: await readBody(bindings) };
  const maxInline = Math.max(0, taskBytes - toBinary(TaskSchema, task).length - ADDED_BYTES);
  const rest = bodyChunks(request);
  const first: Buffer[] = [];
  async function* all(): AsyncGenerator<Buffer> {
    yield* first.splice(0);
    buffer.resize(0);
    yield* rest;
  }
  try {
    for (let received = 0; (size ?? received) <= maxInline;) {
      const { value: chunk } = await rest.next();
      if (!chunk) return { payload: Buffer.concat(first) };
      received += chunk.length;
      buffer.resize(received);
      first.push(chunk);
    }
    const upload = { mailbox: task.to, isResult: false, parentMailbox: task.parent?.mailbox, size };
    return { payloadRef: await client.uploadPayload({ ...upload, chunks: all() }) };
  } finally {
    void rest.return();
  }
}
