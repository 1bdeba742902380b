/** The entries of sub-tasks that continue after a replay of their root. They have the form of migrated tasks. */
import { Flag, Kind } from '../../core/shard/task-table.ts';
import { TreeLedger } from '../../core/shard/tree-ledger.ts';
import type { HubError } from '../../std/errors.ts';
import { invalid } from '../../std/errors.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import { Scanner } from '../../wire/codec/scanner.ts';
import { readTaskParent, writeParent } from '../../wire/native/tasks/task-parent.ts';
import { readTaskFields, TaskField } from '../../wire/native/tasks/task-scan.ts';
import { encodeEntry, entryBody, entryHash, readEntryHead } from '../../wire/records/entry.ts';
import { movedEntry } from '../../wire/records/moved-entry.ts';
import type { Extensions, TaskSnapshot } from '../../wire/records/task-snapshot.ts';
import { decodeExtensions, encodeExtensions } from '../../wire/records/task-snapshot.ts';
import { decodeLedger, encodeLedger } from '../../wire/records/tree-ledger.ts';
import type { WholeTask } from '../owner/offload/task-contents.ts';

const PAYLOAD_FIELDS: readonly number[] = [TaskField.payload, TaskField.payloadRef, TaskField.contentType];

/** The earlier payload and the new fields have not passed `limits.taskBytes` together, and must fit into a log record. */
const MAX_GROWTH_BYTES = 16 * 1024;

/** What a shard has kept of a sub-task that has not succeeded. */
export type EarlierRun = WholeTask & Pick<TaskSnapshot, 'accepted' | 'notBefore'>;

/**
 * The published entry with the state and the partition of its earlier run. A journal keeps its payload, because the results
 * of its steps belong to that payload.
 */
export function continuedEntry(published: Uint8Array, earlier: EarlierRun, now: number): Buffer | HubError {
  const extensions = earlier.extensions ? decodeExtensions(earlier.extensions) : {};
  const hasSteps = extensions.journal?.hasSteps === true;
  const [task, earlierTask] = [entryBody(published, 0), entryBody(earlier.entry, 0)];
  const parent = readTaskParent(task, 0, task.length)!;
  const { placement } = readTaskParent(earlierTask, 0, earlierTask.length)!;
  const isKept = (field: number): boolean => hasSteps && PAYLOAD_FIELDS.includes(field);
  const writer = new ByteWriter(task.length + 64);
  copyFields(writer, task, (field) => field !== TaskField.parent && !isKept(field));
  copyFields(writer, earlierTask, isKept);
  writeParent(writer, { ...parent, placement });
  const head = { ...readEntryHead(published), hash: entryHash(earlier.entry, 0) };
  const ledger = new TreeLedger().apply(extensions.ledger ? decodeLedger(extensions.ledger) : { nodes: [] });
  // A sleep goes on, unless the handler has to request its sub-tasks again.
  if (hasSteps) head.notBefore = ledger.awaitsSubtasks ? 0 : earlier.notBefore;
  const entry = encodeEntry(head, writer.written());
  if (entry.length > Math.max(published.length, earlier.entry.length) + MAX_GROWTH_BYTES)
    return invalid(
      'task.headers',
      'are too large for a sub-task that continues with its earlier payload; use another key',
    );
  // The earlier node has counted the cost. Only a detached task needs its ledger, for its own tree and budget.
  if (!parent.detached) return withState(entry, earlier.accepted, { ...extensions, ledger: undefined }, now);
  // A raised budget stays, unless the parent now allows more.
  const { budget } = readTaskFields(task);
  if (budget === 0 || budget > (ledger.budget ?? 0)) ledger.budget = undefined;
  const keepsTree = hasSteps || ledger.mustStay;
  const change = ledger.afterReplay(keepsTree, earlier.accepted);
  if (!keepsTree)
    return withState(entry, now, { ...extensions, cleanups: undefined, ledger: encodeLedger(change) }, now);
  ledger.apply({ ...change, earlierCost: (ledger.reportedCost ?? 0) + ledger.descendantCost });
  return withState(entry, earlier.accepted, { ...extensions, ledger: encodeLedger(ledger) }, now);
}

/**
 * The published entry of a sub-task of which only the time of acceptance is known. The keys of its steps and the ids of its
 * children derive from that time. A detached task has lost its tree, so its children need new ids.
 */
export function restartedEntry(published: Uint8Array, firstAcceptedAt: number, now: number): Buffer {
  const task = entryBody(published, 0);
  return readTaskParent(task, 0, task.length)!.detached
    ? withState(published, now, { ledger: encodeLedger({ nodes: [], firstAcceptedAt }) }, now)
    : withState(published, firstAcceptedAt, {}, now);
}

function withState(entry: Uint8Array, accepted: number, extensions: Extensions, now: number): Buffer {
  const { flags, priority, notBefore, deadline, hash } = readEntryHead(entry);
  const encoded = encodeExtensions({ ...extensions, serialFlags: flags & Flag.serial ? Flag.replayed : 0 });
  const task = {
    kind: Kind.task,
    flags,
    priority,
    attempts: 0,
    // In a first delivery, an SDK assumes that no step has begun.
    deliveries: 1,
    accepted,
    // The retention time starts here.
    notBefore: Math.max(now, notBefore),
    deadline,
    deadLetter: undefined,
    extensions: encoded.length > 0 ? encoded : undefined,
  };
  return movedEntry(task, hash, entry);
}

function copyFields(writer: ByteWriter, task: Uint8Array, isWanted: (field: number) => boolean): void {
  const scanner = new Scanner();
  scanner.open(task, 0, task.length);
  for (let from = 0; scanner.next(); from = scanner.at)
    if (isWanted(scanner.field)) writer.bytes(task, from, scanner.at);
}
