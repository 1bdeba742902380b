import type { BackupItem } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import type { PayloadRef } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { payloadRefIn } from '../../wire/native/tasks/payload-ref.ts';
import { readTaskRecord } from '../../wire/native/streams/task-record.ts';

/** The large payload that a cluster keeps for an item, and the serialized task or result that refers to it. */
export function referenceIn(
  item: BackupItem['item'],
): { readonly ref: PayloadRef; readonly message: Uint8Array } | undefined {
  if (item.case !== 'task' && item.case !== 'record') return undefined;
  const message = item.case === 'task' ? item.value.content.value : readTaskRecord(item.value).result;
  const ref = message && payloadRefIn(message);
  return ref && { ref, message };
}
