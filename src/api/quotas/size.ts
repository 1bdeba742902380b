import { limitReached } from '../../std/errors.ts';

/** @throws HubError `exhausted` if a message is larger than a task may be. `what` names the kind of message. */
export function checkSize(what: string, { length }: Uint8Array, taskBytes: number): void {
  if (length <= taskBytes) return;
  throw limitReached(
    'limits.taskBytes',
    `the ${what} has ${length} bytes; at most ${taskBytes} are accepted`,
  );
}
