/** The limits on the waits and the inputs of one task. Pure. */
import type { Sender } from '../../../core/answerers.ts';
import type { JournalSummary } from '../../../core/shard/journal-summary.ts';
import { heldInputs } from '../../../core/shard/journal-summary.ts';
import type { TaskStream } from '../../../core/shard/task-streams.ts';
import type { TaskWait } from '../../../core/shard/task-waits.ts';
import { waitBytes } from '../../../core/shard/task-waits.ts';
import { limitReached } from '../../../std/errors.ts';
import { SenderTable } from '../../../wire/records/sender-table.ts';
import type { StreamLimits } from './stream-limits.ts';

// The summary of a task lists its early inputs and its waits, and is written with each step.
const MAX_EARLY_INPUTS = 100;
/** Beyond those, each sender may have a few early inputs, so that one sender can't keep the others out. */
const RESERVED_PER_SENDER = 10;
const MAX_RESERVED = 100;
const MAX_SENDER_BYTES = 96 * 1024;
const MAX_WAIT_BYTES = 384 * 1024;

/** @throws HubError `exhausted` if the task has had all the answers that the configuration allows. */
export function checkInputCount(stream: TaskStream | undefined, { inputsPerTask }: StreamLimits): void {
  if (stream && stream.inputCount - earlyCountOf(stream.journal) >= inputsPerTask)
    throw limitReached('limits.inputsPerTask', `a task may ask at most ${inputsPerTask} questions`);
}

/** @throws HubError `exhausted` if the task has had all the early inputs that the configuration allows. */
export function checkEarlyCount(
  journal: JournalSummary,
  sender: Sender | undefined,
  { inputsPerTask }: StreamLimits,
): void {
  if (earlyCountOf(journal) >= inputsPerTask * earlyFactor(journal, sender))
    throw limitReached('limits.inputsPerTask', `a task may get at most ${inputsPerTask} early inputs`);
}

/** Multiplies the limits on early inputs, so that a sender who has reached one does not keep the others out. */
export function earlyFactor(journal: JournalSummary, sender: Sender | undefined): number {
  return hasReservedRoom(journal, sender) ? 2 : 1;
}

/** A stored summary may lack `early`. Then only the untaken ones are known. */
function earlyCountOf({ early, earlyInputs }: JournalSummary): number {
  return Math.max(early?.count ?? 0, earlyInputs.length);
}

/** @throws HubError `exhausted` if the task can't hold another early input. */
export function checkEarlyInputRoom(journal: JournalSummary, sender?: Sender): void {
  const { length } = journal.earlyInputs;
  if ((length >= MAX_EARLY_INPUTS && !hasReservedRoom(journal, sender)) || !hasRoomForSender(journal, sender))
    throw limitReached('limits.inputsPerTask', `the task has not taken ${length} earlier inputs yet`);
}

/** Whether the sender may add an early input, however many the other senders have added. */
function hasReservedRoom({ earlyInputs }: JournalSummary, sender: Sender | undefined): boolean {
  if (!sender || earlyInputs.length >= MAX_EARLY_INPUTS + MAX_RESERVED) return false;
  const own = earlyInputs.filter((input) => input.sender?.name === sender.name).length;
  return own < RESERVED_PER_SENDER && own < earlyInputs.length;
}

/** Whether the summary can list this sender with its groups. */
export function hasRoomForSender(journal: JournalSummary, sender: Sender | undefined): boolean {
  const table = new SenderTable();
  for (const input of heldInputs(journal)) table.add(input.sender);
  table.add(sender);
  return table.bytes <= MAX_SENDER_BYTES;
}

/** @throws HubError `exhausted` if a task can't have these waits at once. */
export function checkWaitBytes(waits: readonly TaskWait[]): void {
  if (waitBytes(waits) <= MAX_WAIT_BYTES) return;
  const advice = 'cancel the waits that have lost a race, or split the work into sub-tasks';
  throw limitReached('limits.journalBytes', `a task can't have ${waits.length} waits at once; ${advice}`);
}
