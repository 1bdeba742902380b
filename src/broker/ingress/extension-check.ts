/** Validates the state that an imported task brings along. */
import { namespaceOf } from '../../core/namespace.ts';
import { EventKind } from '../../core/shard/event-kinds.ts';
import { heldInputs, NO_JOURNAL } from '../../core/shard/journal-summary.ts';
import type { SealedPart } from '../../core/shard/sealed-parts.ts';
import { TaskStream } from '../../core/shard/task-streams.ts';
import { invalid, messageOf } from '../../std/errors.ts';
import type { ImportedTask } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import type { StreamEvent } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { checkContent } from '../../wire/native/frames/write-scan.ts';
import { checkStoredEvent, isOfStep } from '../../wire/native/streams/step-events.ts';
import { checkEvents } from '../../wire/native/streams/stream-events.ts';
import { MAX_DATE_MS } from '../../wire/native/tasks/task-scan.ts';
import { checkFailures } from '../../wire/records/failure-list.ts';
import type { Extensions } from '../../wire/records/task-snapshot.ts';
import { applyExtensions, decodeExtensions, encodeExtensions } from '../../wire/records/task-snapshot.ts';
import { decodeLedger, encodeLedger } from '../../wire/records/tree-ledger.ts';
import type { SealedKind } from '../payloads/upload-format.ts';
import { nameHash, parseSealedName } from '../payloads/upload-format.ts';

/** No part is larger than a log record. */
const MAX_BLOB_BYTES = 8 * 1024 * 1024;
const SEALED_KINDS: readonly SealedKind[] = ['events', 'results', 'inputs'];

/** @throws HubError `invalid` if no export has these extensions. */
export function checkExtensions({ extensions: bytes, mailbox, deadReason }: ImportedTask): void {
  try {
    const extensions = decodeExtensions(bytes);
    // A task with a ledger or with the flags of a serial key may have no events.
    const events = extensions.events?.length ? checkEvents(extensions.events) : [];
    checkStream(extensions, events, mailbox, deadReason !== '');
    if (extensions.failures) checkFailures(extensions.failures);
  } catch (error) {
    throw invalid('extensions', `must be as exported by this version or an earlier one: ${messageOf(error)}`);
  }
}

/** Like {@link checkExtensions}, for a kept result. It has only the ledger of a root with survivors. */
export function checkKeptLedger(task: ImportedTask): void {
  checkExtensions(task);
  const { ledger, events, isSuspended, serialFlags, ...others } = decodeExtensions(task.extensions);
  const hasMore = Boolean(events?.length) || isSuspended || serialFlags || Object.keys(others).length > 0;
  if (hasMore || !ledger || !decodeLedger(ledger).endedRoot)
    throw invalid('extensions', 'of a kept result must have only the ledger of an ended root');
}

/** Whether an imported task or kept result has a ledger with survivors or a former root. Its extensions must have been checked. */
export function hasSurvivors({ extensions }: ImportedTask): boolean {
  const { ledger } = decodeExtensions(extensions);
  const change = ledger && decodeLedger(ledger);
  return (
    (change?.endedRoot ?? change?.formerRoots) !== undefined ||
    change?.nodes.some(({ isSurvivor }) => isSurvivor) === true
  );
}

/** Checks that sealed parts have all first events of a task in this qualified mailbox. @throws HubError `invalid` */
export function checkSealed(parts: readonly SealedPart[], mailbox: string, field: string): void {
  const namespaceHash = nameHash(namespaceOf(mailbox));
  for (const [index, part] of parts.entries()) {
    const { firstNumber, lastNumber } = part;
    if (firstNumber !== (parts[index - 1]?.lastNumber ?? 0) + 1 || lastNumber < firstNumber)
      throw invalid(field, 'the sealed events have a gap');
    for (const kind of SEALED_KINDS) {
      const blob = part[kind];
      if (!blob) continue;
      const name = parseSealedName(blob.id);
      if (name?.kind !== kind || name.namespaceHash !== namespaceHash || blob.size > MAX_BLOB_BYTES)
        throw invalid(field, 'the sealed events refer to a blob that is not theirs');
    }
  }
}

function checkStream(
  extensions: Extensions,
  events: readonly StreamEvent[],
  mailbox: string,
  isDead: boolean,
): void {
  const { offloaded, sealed, state, isSuspended, journal = NO_JOURNAL } = extensions;
  if (offloaded) throw new RangeError('they refer to the storage of another cluster');
  if (sealed) checkSealed(sealed, mailbox, 'sealed');
  if (state) checkContent(state, 0, state.length, 'state', Infinity);
  for (const event of events) checkStoredEvent(event);
  const stream = new TaskStream();
  applyExtensions(stream, extensions);
  // An owner has to encode them again, which fails for a number that was rounded up to 2^64.
  encodeExtensions({
    journal: extensions.journal,
    sealed,
    ledger: stream.ledger && encodeLedger(stream.ledger),
  });
  const { count, lastKind, waitNumber, contentBytes } = stream;
  if (isSuspended && (lastKind !== EventKind.question || waitNumber === 0 || isDead))
    throw new RangeError('the task has no open question');
  if (
    journal.hold &&
    (isDead || isSuspended || journal.hold.sinceMs < 0 || journal.hold.sinceMs > MAX_DATE_MS)
  )
    throw new RangeError("the task can't have this hold");
  const isSummaryTrue =
    (journal.hasSteps || !events.some(isOfStep)) &&
    journal.stepBytes + journal.repeatedBytes <= contentBytes &&
    [...heldInputs(journal), ...(journal.waits ?? [])].every(({ number }) => number >= 1 && number <= count);
  if (!isSummaryTrue) throw new RangeError('the summary does not match the events');
}
