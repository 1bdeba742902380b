/** Applies the journal entries of a write, and the replay of a dead letter. Pure: each function only changes the batch. */
import type { JournalHeader, ReplayWarning } from '../../../core/shard/journal-summary.ts';
import { isQuestion, openWaits, withoutPassed } from '../../../core/shard/task-waits.ts';
import { HubError, invalid } from '../../../std/errors.ts';
import { milliseconds } from '../../../wire/codec/milliseconds.ts';
import { CONVERTED_REPLAY_VERSION } from '../../../wire/feature-level.ts';
import type { JournalEntry } from '../../../wire/gen/agenthub/v1/session_pb.ts';
import type { HandOver, Step } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { StepState } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { headerOf, planOf, warningOf } from '../../../wire/records/journal-summary.ts';
import type { EventBatch } from './event-batch.ts';
import { endWait, openWait, withdrawWait } from './wait-changes.ts';

const MAX_WARNINGS = 8;

/** A call that a replay from a step repeats. */
export type Discard = Pick<Step, 'id' | 'name' | 'restartsOutput'>;

/** The circumstances of a write. */
export interface EntryContext {
  /** The number of the task's failed attempts. */
  readonly attempts: number;
  /** The worker has read the ends of waits up to this event. */
  readonly readNumber: number;
  readonly now: number;
}

/** Adds a validated entry. @throws HubError `precondition` if the journal has another replay version. */
export function addEntry(batch: EventBatch, { entry }: JournalEntry, context: EntryContext): void {
  if (entry.case === 'header') return setHeader(batch, headerOf(entry.value));
  if (entry.case === 'warning') return addWarning(batch, warningOf(entry.value));
  requireHeader(batch);
  if (entry.case === 'handOver') addHandOver(batch, entry.value);
  else if (entry.case === 'withdrawWait') withdrawWait(batch, entry.value, context.now);
  else if (entry.case === 'replayPlan') batch.update({ replayPlan: planOf(entry.value) });
  else if (entry.case === 'openWait') {
    const { concurrent, inputName } = entry.value;
    // Beside a concurrent wait, an earlier wait with the same name may still be pending.
    const waits = withoutPassed(batch.waits, context.readNumber, concurrent ? '' : inputName);
    batch.update({ waits, attemptsAtProgress: context.attempts });
    openWait(batch, entry.value, context.now);
  }
}

/** Adds a warning, unless the task has it already, or has enough of them. */
export function addWarning(batch: EventBatch, warning: ReplayWarning): void {
  const { warnings = [] } = batch.journal;
  const hasRoom = warnings.length < MAX_WARNINGS || (isUnstored(warning) && !warnings.some(isUnstored));
  if (hasRoom && warnings.every(({ message }) => message !== warning.message))
    batch.update({ warnings: [...warnings, warning] });
}

/** Whether the warning says that a step may have run without a record. A replay from a step depends on it. */
export function isUnstored({ kind }: ReplayWarning): boolean {
  return kind === 'unstored';
}

/** Call after the attempt event of a replayed dead letter. Its failed steps run again, and its questions are asked anew. */
export function addReplay(batch: EventBatch, now: number, discards: readonly Discard[] = []): void {
  const { replayPlan } = batch.journal;
  // The attempt event has closed the question for readers.
  for (const wait of openWaits(batch.journal).filter(isQuestion))
    endWait(batch, { ...wait, isShown: false }, 'withdrawn', now);
  const chosen = new Set(discards.map(({ id }) => id));
  const failed = (replayPlan?.discard ?? []).filter((id) => !chosen.has(id)).map((id) => ({ id }));
  const before = batch.events.length;
  for (const call of [...failed, ...discards])
    batch.add({ case: 'step', value: { ...call, state: StepState.DISCARDED, atMs: milliseconds(now) } });
  batch.update({ stepBytes: batch.journal.stepBytes + batch.events.length - before });
  batch.runEvents = [...failed, ...discards.filter(({ name }) => name !== '')].map(() => 'replay');
  if (replayPlan?.warning) addWarning(batch, replayPlan.warning);
  batch.update({ attemptsAtProgress: 0, replayPlan: undefined });
}

/** @throws HubError `precondition` if the journal has replay version 1, or has not begun. */
export function requireHeader({ journal }: EventBatch): void {
  if (!journal.header) throw new HubError('precondition', 'the journal needs a header');
}

/** Drops a wait whose named inputs the handler has got, because no withdrawal can follow. */
function addHandOver(batch: EventBatch, value: HandOver): void {
  batch.add({ case: 'handOver', value });
  const wait = batch.waits.find(({ id }) => id === value.id);
  if (wait?.ended && wait.inputName !== '' && value.cancelledAfterMs === undefined)
    batch.update({ waits: batch.waits.filter((other) => other !== wait) });
}

function setHeader(batch: EventBatch, given: JournalHeader): void {
  const { header, hasSteps } = batch.journal;
  const isSame =
    header?.replayVersion === given.replayVersion &&
    header.keyNamespace === given.keyNamespace &&
    header.handlerVersion === given.handlerVersion;
  if (isSame) return;
  if (given.replayVersion === CONVERTED_REPLAY_VERSION) {
    if (header !== undefined || !hasSteps)
      throw new HubError('precondition', 'only a journal of replay version 1 can continue with version 3');
    if (given.keyNamespace !== '' || given.handlerVersion !== undefined)
      throw invalid('header', 'of replay version 3 has no key_namespace and no handler_version');
  } else if (hasSteps)
    throw new HubError('precondition', "the journal has begun, so its header can't change");
  batch.update({ hasSteps: true, header: given });
}
