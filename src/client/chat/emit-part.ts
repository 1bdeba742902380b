import { invalidField } from '../base/checks.ts';
import type { TaskContext } from '../job/task-context.ts';
import { isObject } from './parts/message.ts';
import { piecesOf } from './parts/output.ts';

/**
 * Emits a chunk of the UI message stream, such as `{ type: 'data-chart', id, data }`. Unlike `context.emit`, it takes a chunk
 * of any size.
 *
 * @throws what `context.emit` throws.
 */
export async function emitPart(
  context: Pick<TaskContext, 'emit'>,
  chunk: { readonly type: string; readonly [field: string]: unknown },
): Promise<void> {
  if (!isObject(chunk) || typeof chunk.type !== 'string')
    throw invalidField('chunk', 'must be an object with a type');
  await Promise.all(piecesOf(chunk).map(context.emit));
}
