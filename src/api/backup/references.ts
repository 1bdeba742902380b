import type { BackupItem, ImportedTask } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import type { PayloadRef } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { readTaskRecord } from '../../wire/native/streams/task-record.ts';
import { payloadRefIn } from '../../wire/native/tasks/payload-ref.ts';
import { sealedRefs } from '../../wire/records/sealed-parts.ts';
import { sealedIn } from '../../wire/records/task-snapshot.ts';

/** A blob that a cluster keeps for an item of a backup. */
export interface Reference {
  readonly ref: PayloadRef;
  /** For messages. */
  readonly what: 'large payload' | 'journal';
  /** The serialized task or result of the item. */
  readonly message: Uint8Array;
}

/** The sealed events of an item, and then its large payload. */
export function referencesIn(item: BackupItem['item']): Reference[] {
  if (item.case === 'task') return referencesOfTask(item.value);
  if (item.case !== 'record') return [];
  const { result, sealed } = readTaskRecord(item.value);
  return referencesOf(result, sealedRefs(sealed));
}

/** Like {@link referencesIn}, for a task, a dead letter or a result. */
export function referencesOfTask({ content, extensions }: ImportedTask): Reference[] {
  return content.value ? referencesOf(content.value, sealedRefs(sealedIn(extensions))) : [];
}

function referencesOf(message: Uint8Array, sealed: readonly PayloadRef[]): Reference[] {
  const payload = payloadRefIn(message);
  const references = sealed.map((ref): Reference => ({ ref, what: 'journal', message }));
  return payload ? [...references, { ref: payload, what: 'large payload', message }] : references;
}
