/** Opens and ends the waits of a journal with replay version 2. Each function only changes the batch. */
import type { Sender } from '../../../core/answerers.ts';
import type { EarlyInput, TaskWait, WaitEnd } from '../../../core/shard/task-waits.ts';
import { afterTimer, isOpen, openWaits } from '../../../core/shard/task-waits.ts';
import { milliseconds } from '../../../wire/codec/milliseconds.ts';
import type { WaitOpened } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { waitEndedOf, waitKindOf } from '../../../wire/records/task-waits.ts';
import type { EventBatch, SentInput } from './event-batch.ts';
import { hasRoomForSender } from './wait-limits.ts';
import { admitSchema, arrivedFor, takeMatching } from './wait-schemas.ts';

/** Opens a wait, which replaces an earlier one with its id. The wait ends at once if its input has arrived. */
export function openWait(batch: EventBatch, opened: WaitOpened, now: number): void {
  const { id, inputName, answerers, durationMs } = opened;
  const earlier = findWait(batch, id);
  admitSchema(batch, opened.schema, earlier !== undefined);
  if (earlier && isOpen(earlier)) endWait(batch, earlier, 'withdrawn', now);
  const kind = waitKindOf(opened.kind);
  const arrived = arrivedFor(batch, opened);
  const taken =
    arrived.length > 0 ? takeMatching(batch, arrived, opened.schema, kind === 'take' ? Infinity : 1) : [];
  const kept = new Set([...taken, ...batch.journal.earlyInputs].map(({ number }) => number));
  const droppedInputNumbers = arrived.map(({ number }) => number).filter((number) => !kept.has(number));
  batch.add({ case: 'waitOpened', value: { ...opened, droppedInputNumbers, atMs: milliseconds(now) } });
  (batch.schemas ??= new Map()).set(batch.count, opened.schema);
  const wait: TaskWait = {
    id,
    kind,
    inputName,
    ...(answerers.length > 0 && { answerers }),
    number: batch.count,
    untilMs: durationMs === undefined ? Infinity : Number(milliseconds(now) + durationMs),
    questionNumbers: [],
    isShown: false,
    timersSince: 0,
  };
  batch.update({ waits: [...batch.waits.filter((other) => other.id !== id), wait] });
  if (kind === 'take' || taken.length > 0) endWait(batch, wait, 'input', now, taken);
}

/** Ends a wait without an outcome. If the wait has taken named inputs, later waits get them. */
export function withdrawWait(batch: EventBatch, id: string, now: number): void {
  const wait = findWait(batch, id);
  if (!wait) return;
  endWait(batch, wait, 'withdrawn', now);
  if (wait.inputName === '' || !wait.ended) return;
  const earlyInputs = [...wait.ended.inputs, ...batch.journal.earlyInputs];
  batch.update({ earlyInputs: earlyInputs.sort((a, b) => a.number - b.number) });
  for (const other of openWaits(batch.journal)) takeReturnedInput(batch, other, now);
}

/** Ends the waits whose time has come, earliest first. */
export function endDueWaits(batch: EventBatch, now: number): void {
  const due = openWaits(batch.journal).filter(({ untilMs }) => untilMs <= now);
  for (const wait of due.sort((a, b) => a.untilMs - b.untilMs)) endWait(batch, wait, 'elapsed', now);
}

/** Ends an open wait with an input, and returns the event number of the input. */
export function answerWait(batch: EventBatch, wait: TaskWait, input: SentInput, now: number): number {
  const value = { ...input, atMs: milliseconds(now) };
  // Readers take an `input` event for the answer to the last question.
  batch.add(wait.isShown ? { case: 'input', value } : { case: 'earlyInput', value });
  const number = batch.count;
  // After a withdrawal, a later wait checks the sender of a named input again.
  const sender = wait.inputName !== '' && keptSender(batch, input.sender);
  endWait(batch, wait, 'input', now, [
    { name: wait.inputName, id: input.id, number, ...(sender && { sender }) },
  ]);
  return number;
}

/** Ends a wait, and closes its question for readers. */
export function endWait(
  batch: EventBatch,
  wait: TaskWait,
  end: WaitEnd,
  now: number,
  inputs: readonly EarlyInput[] = [],
): void {
  const isAnswered = inputs[0]?.number === batch.count;
  if (wait.isShown && !isAnswered) batch.addTimeout(now);
  const ended = { end, inputs, number: batch.count + 1 };
  batch.add({ case: 'waitEnded', value: { ...waitEndedOf(wait.id, ended), atMs: milliseconds(now) } });
  const index = batch.waits.findIndex(({ id }) => id === wait.id);
  const remains = end === 'withdrawn' ? [] : [{ ...wait, isShown: false, questionNumbers: [], ended }];
  const waits = batch.waits.toSpliced(index, 1, ...remains);
  batch.update({ waits: end === 'elapsed' || end === 'woken' ? afterTimer(waits) : waits });
}

function takeReturnedInput(batch: EventBatch, wait: TaskWait, now: number): void {
  const arrived = arrivedFor(batch, wait);
  if (arrived.length === 0) return;
  const schema = batch.schemas?.get(wait.number) ?? batch.checks.schema(batch.slot, wait.number);
  const taken = takeMatching(batch, arrived, schema, 1);
  if (taken.length > 0) endWait(batch, wait, 'input', now, taken);
}

/** Without room for its groups, a sender is kept only if an unknown one could answer more. */
function keptSender({ journal }: EventBatch, sender: Sender | undefined): Sender | undefined {
  if (hasRoomForSender(journal, sender)) return sender;
  return sender?.lacksManage ? { ...sender, groups: [], hasUnknownGroups: true } : undefined;
}

function findWait({ waits }: EventBatch, id: string): TaskWait | undefined {
  return waits.find((wait) => wait.id === id);
}
