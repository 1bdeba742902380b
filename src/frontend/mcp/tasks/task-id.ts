import { systemRandom } from '../../../std/system.ts';
import { MAX_ID_BYTES } from '../../../wire/native/tasks/task-scan.ts';

/**
 * A random id, followed by the mailbox in hexadecimal if that fits. So any server finds the task by the id alone.
 * `namePartition` may append a partition.
 */
export function newTaskId(mailbox: string, namePartition = (id: string): string => id): string {
  const random = systemRandom.token(8);
  const id = namePartition(`${random}_${Buffer.from(mailbox).toString('hex')}`);
  return id.length <= MAX_ID_BYTES ? id : namePartition(random);
}

/** The mailbox in an id from {@link newTaskId}; undefined if the id has none. */
export function mailboxIn(id: string): string | undefined {
  const hex = /^[\da-f]{16}_((?:[\da-f]{2})+)(?:~p\d+)?$/.exec(id)?.[1];
  return hex === undefined ? undefined : Buffer.from(hex, 'hex').toString();
}
