/** Decides whether a task may grow. Pure. */
import type { JournalSummary } from '../../../core/shard/journal-summary.ts';
import type { SealedTotals } from '../../../core/shard/sealed-parts.ts';
import type { HubError } from '../../../std/errors.ts';
import { limitReached } from '../../../std/errors.ts';
import type { StreamLimits } from './stream-limits.ts';
import { earlyFactor } from './wait-limits.ts';

/** The repeated chunks of a task may take this many times `limits.journalBytes`, in addition to it. */
const REPEAT_FACTOR = 4;
/** By how much a write may exceed `recordBytes`, so that the largest chunk fits with the other fields of its event. */
const SLACK_BYTES = 32 * 1024;
/** The share of a record that stays free while a task waits, for the answer and the handler's next write. */
const RESUME_SHARE = 1 / 4;

/** A task as it would be after a change. Sizes are in bytes. */
export interface StreamSize {
  /** All events, including the sealed ones. */
  readonly eventBytes: number;
  readonly stateBytes: number;
  readonly ledgerBytes: number;
  readonly journal: JournalSummary;
  readonly sealed: SealedTotals;
}

type UnsealableSize = Pick<StreamSize, 'stateBytes' | 'ledgerBytes' | 'sealed'>;

/** What a change adds: an input or a saved state, events that leave the task's wait open, or anything else. */
export type Growth = 'continuation' | 'duringWait' | 'other';

/** The error if the task would exceed a limit that sealing does not lift. */
export function limitRefusal(size: StreamSize, limits: StreamLimits, canSeal: boolean): HubError | undefined {
  const { journalBytes } = limits;
  const { eventBytes, journal } = size;
  if (outputRoom(size, limits, canSeal) < 0) {
    return limitReached(
      'limits.streamBytes',
      `the output, the inputs and the state of a task may have at most ${outputLimit(limits, canSeal)} bytes; store large output elsewhere and send a reference`,
    );
  }
  if (eventBytes - journal.repeatedBytes - (journal.early?.bytes ?? 0) > journalBytes) {
    return limitReached(
      'limits.journalBytes',
      `the journal of a task may have at most ${journalBytes} bytes; split the work into sub-tasks, store large results elsewhere, or raise the limit`,
    );
  }
  if (journal.repeatedBytes <= REPEAT_FACTOR * journalBytes) return undefined;
  return limitReached(
    'limits.journalBytes',
    `the attempts of a task may repeat at most ${REPEAT_FACTOR * journalBytes} bytes of output; find out why they fail, or raise the limit`,
  );
}

/** The error if the task's last event, an early input, exceeds the room for those, or takes room that the handler needs. */
export function earlyRefusal(size: StreamSize, limits: StreamLimits, canSeal: boolean): HubError | undefined {
  const { early, earlyInputs } = size.journal;
  const limit = Math.min(limits.journalBytes, outputLimit(limits, canSeal));
  const factor = earlyFactor(
    { ...size.journal, earlyInputs: earlyInputs.slice(0, -1) },
    earlyInputs.at(-1)?.sender,
  );
  const fitsLimit = (early?.bytes ?? 0) <= limit * factor;
  const fitsRecord = canSeal || unsealedBytes(size) <= limits.recordBytes * (1 - RESUME_SHARE);
  if (fitsLimit && fitsRecord) return undefined;
  return limitReached(
    fitsLimit || limit === limits.journalBytes ? 'limits.journalBytes' : 'limits.streamBytes',
    'the task has no room for more early inputs; send the input when the task waits for it',
  );
}

/** How many bytes `limits.streamBytes` leaves for more output, or for the ledger. */
export function outputRoom(size: StreamSize, limits: StreamLimits, canSeal: boolean): number {
  const { eventBytes, stateBytes, ledgerBytes, journal } = size;
  const outputBytes = eventBytes - journal.stepBytes - journal.repeatedBytes - (journal.early?.bytes ?? 0);
  return outputLimit(limits, canSeal) - outputBytes - stateBytes - ledgerBytes;
}

/** How many bytes a log record leaves for the ledger to grow, once all events are sealed. */
export function ledgerRoom(size: UnsealableSize, { recordBytes }: StreamLimits): number {
  return recordBytes - unsealableBytes(size);
}

/** Whether so many events are unsealed that a change should wait for a part. */
export function isSealingBehind(size: StreamSize, { sealBytes }: StreamLimits): boolean {
  return unsealedBytes(size) > 2 * sealBytes;
}

/** The size from which events are sealed ahead of need. The other half of their room takes the writes meanwhile. */
export function sealThreshold(size: UnsealableSize, limits: StreamLimits): number {
  return Math.min(limits.sealBytes, Math.max(ledgerRoom(size, limits), limits.recordBytes / 8) / 2);
}

/** The error if the task would not fit into a log record, or into a delivery, unless more events are sealed. */
export function recordRefusal(
  size: StreamSize,
  growth: Growth,
  { recordBytes }: StreamLimits,
  canSeal: boolean,
): HubError | undefined {
  const room = recordBytes + SLACK_BYTES - unsealedBytes(size);
  const problem = problemOf(size, growth, room, recordBytes);
  if (problem === undefined) return undefined;
  const advice = canSeal ? problem : 'this broker has no blob store for longer journals; see its log';
  return limitReached(
    'limits.journalBytes',
    `a task holds at most ${recordBytes} bytes in one log record: ${advice}`,
  );
}

function problemOf(size: StreamSize, growth: Growth, room: number, recordBytes: number): string | undefined {
  if (room < 0) return 'send smaller writes, create fewer sub-tasks, or lower limits.taskBytes';
  if (growth === 'duringWait' && room < recordBytes * RESUME_SHARE)
    return 'too much has arrived while it waits; answer or wake it first';
  if (growth === 'continuation' && !size.journal.hasSteps && room < size.sealed.inputBytes)
    return 'each delivery carries its state and all its inputs; use `ask` instead of `suspend`';
  return undefined;
}

function outputLimit({ outputBytes, streamBytes }: StreamLimits, canSeal: boolean): number {
  return canSeal ? outputBytes : streamBytes;
}

function unsealedBytes(size: StreamSize): number {
  return size.eventBytes - size.sealed.bytes + unsealableBytes(size);
}

function unsealableBytes({ stateBytes, ledgerBytes, sealed }: UnsealableSize): number {
  return stateBytes + ledgerBytes + sealed.referenceBytes;
}
