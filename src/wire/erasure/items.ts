import { scheduleOf } from '../../core/cron.ts';
import type { Lineage } from '../../core/erasure/lineage.ts';
import { UNKNOWN_LINEAGE } from '../../core/erasure/lineage.ts';
import type { Item, LedgerNode } from '../../core/erasure/sweep.ts';
import { sourceMailbox } from '../../core/mailbox-name.ts';
import {
  broadcastMailboxFor,
  isBroadcast,
  isIn,
  namespaceNamed,
  namespaceOf,
  qualified,
  WEBHOOKS_NAMESPACE,
} from '../../core/namespace.ts';
import { withoutPartition } from '../../core/placement/rules.ts';
import type { Cleanup } from '../../core/shard/cleanups.ts';
import { Kind } from '../../core/shard/task-table.ts';
import type { TaskName } from '../../core/task-name.ts';
import { textOf } from '../codec/bytes.ts';
import { decode, isDecodeError } from '../codec/decode.ts';
import { Scanner } from '../codec/scanner.ts';
import { TreeLedgerSchema } from '../gen/agenthub/v1/stream_pb.ts';
import { readTaskRecord } from '../native/streams/task-record.ts';
import { payloadRefIn } from '../native/tasks/payload-ref.ts';
import { isErasedResult } from '../native/tasks/result.ts';
import { labelsOf } from '../native/tasks/task-labels.ts';
import { readLineage } from '../native/tasks/task-lineage.ts';
import type { ParentFields } from '../native/tasks/task-parent.ts';
import { hasParent, readTaskParent } from '../native/tasks/task-parent.ts';
import { TaskField } from '../native/tasks/task-scan.ts';
import { entryBody, entryKind } from '../records/entry.ts';
import { readMoved } from '../records/moved-entry.ts';
import { decodeExtensions } from '../records/task-snapshot.ts';
import { readTreeMessage } from '../records/tree-message.ts';

/** Tasks and results have the same numbers for their id, mailbox, type, conversation, parent and upload. */
const ResultField = { finishedAt: 11 } as const;

/** What a task and a result have in common. */
interface Metadata {
  id: string;
  to: string;
  type: string;
  contextId: string;
  finishedAtMs: number;
  readonly headers: [string, string][];
  readonly parent: ParentFields | undefined;
  readonly lineage: Lineage | undefined;
  readonly blobs: readonly string[];
}

const NO_METADATA = {
  isComplete: false,
  contextId: '',
  headers: [],
  parent: undefined,
  origins: [],
  blobs: [],
  nodes: [],
  atMs: 0,
  isUnfinished: false,
} as const;

const scanner = new Scanner();
const headerScanner = new Scanner();

/** What the store knows about a task, besides its bytes. */
export interface TaskState extends Pick<Item, 'atMs' | 'isUnfinished' | 'nodes'> {
  /** Qualified and without a partition. It differs from `Task.to` in the copy of a broadcast. */
  readonly mailbox: string;
  /** The id of its first blob of sealed events. */
  readonly sealed: string | undefined;
}

/** Describes a serialized `agenthub.v1.Task`, which may lack its payload. */
export function itemOfTask(
  task: Uint8Array,
  { mailbox, sealed, atMs, isUnfinished, nodes }: TaskState,
): Item {
  const metadata = readMetadata(task);
  const blobs = sealed ? [...metadata.blobs, sealed] : metadata.blobs;
  // A webhook says nothing about the state of its target.
  if (isIn(WEBHOOKS_NAMESPACE, mailbox)) {
    const lineage = metadata.lineage ?? UNKNOWN_LINEAGE;
    return { ...itemOfName(targetOf(metadata), atMs), blobs, lineage, isWebhook: true };
  }
  return { ...itemOf(mailbox, metadata), isComplete: true, blobs, nodes, atMs, isUnfinished };
}

/** Describes a stored `agenthub.v1.Result`, which may lack its payload. That of an erased task has nothing to describe. */
export function itemOfResult(result: Uint8Array): Item | undefined {
  if (isErasedResult(result)) return undefined;
  const metadata = readMetadata(result);
  const { to, headers, lineage, parent = metadata.parent } = readLabels(result);
  return {
    ...itemOf(metadata.to, { ...metadata, to, headers, parent, lineage }),
    atMs: metadata.finishedAtMs,
  };
}

/** Describes something that has only the name of its task. */
export function itemOfName(task: TaskName, atMs = 0): Item {
  return { ...NO_METADATA, task, atMs };
}

/** Describes an entry that arrives in this mailbox at that time, unless it has no data of a task. */
export function itemOfEntry(entry: Uint8Array, mailbox: string, arrivalMs: number): Item | undefined {
  const kind = entryKind(entry, 0);
  if (kind === Kind.ids) return undefined;
  if (kind === Kind.treeMessage) return itemOfTreeMessage(entryBody(entry, 0));
  const moved = kind === Kind.moved ? readMoved(entry, 0) : undefined;
  const body = entryBody(entry, moved?.start ?? 0);
  if ((moved?.task.kind ?? kind) === Kind.result) return itemOfResult(body);
  const { extensions, accepted = arrivalMs, deadLetter } = moved?.task ?? {};
  const { sealed, ledger } = extensions ? decodeExtensions(extensions) : {};
  const held = sourceMailbox(mailbox);
  return itemOfTask(body, {
    // The mailbox is a partition, unless the publisher addressed that name itself.
    mailbox: readMetadata(body).to === withoutPartition(held) ? withoutPartition(held) : held,
    sealed: sealed?.[0]?.events.id,
    nodes: nodesOf(ledger),
    atMs: accepted,
    isUnfinished: deadLetter === undefined,
  });
}

/** Describes a cleanup of a task that was accepted at that time, unless the cleanup is published or erased. */
export function itemOfCleanup({ task }: Cleanup, atMs: number): Item | undefined {
  if (task.length === 0) return undefined;
  const metadata = readMetadata(task);
  return { ...itemOf(metadata.to, metadata), isComplete: true, atMs };
}

/** Describes the cleanups that migrate with the task in this entry. */
export function itemsOfMovedCleanups(entry: Uint8Array): Item[] {
  if (entryKind(entry, 0) !== Kind.moved) return [];
  const { extensions, accepted } = readMoved(entry, 0).task;
  const { cleanups = [] } = extensions ? decodeExtensions(extensions) : {};
  return cleanups.flatMap((cleanup) => itemOfCleanup(cleanup, accepted) ?? []);
}

function itemOfTreeMessage(bytes: Uint8Array): Item | undefined {
  const { message, result } = readTreeMessage(bytes);
  if (message.kind !== 'question') return result.length > 0 ? itemOfResult(result) : undefined;
  const { root, task } = message;
  const mailbox = qualified(namespaceOf(root.mailbox), task.mailbox);
  return { ...itemOfName({ mailbox, id: task.id }), origins: [root] };
}

/** Describes a serialized `agenthub.v1.TaskRecord`: a record or a summary. */
export function itemOfRecord(record: Uint8Array): Item {
  const { task, result, acceptedAt, ledger, sealed, isMetadataOmitted } = readTaskRecord(record);
  const { to, blobs } = readMetadata(result);
  const item = itemOfTask(task, {
    mailbox: to,
    sealed: sealed?.[0]?.events.id,
    atMs: acceptedAt,
    isUnfinished: false,
    nodes: nodesOf(ledger),
  });
  return { ...item, isComplete: item.isComplete && !isMetadataOmitted, blobs: [...item.blobs, ...blobs] };
}

function nodesOf(ledger: Uint8Array | undefined): readonly LedgerNode[] {
  return ledger ? decode(TreeLedgerSchema, ledger).nodes : [];
}

function itemOf(mailbox: string, { id, to, contextId, headers, parent, lineage, blobs }: Metadata): Item {
  const named = (name = '', taskId = ''): TaskName[] =>
    taskId === '' ? [] : [{ mailbox: qualified(namespaceOf(mailbox), name), id: taskId }];
  const above = named(parent?.mailbox, parent?.id);
  const origins = [
    ...(parent?.detached ? above : []),
    ...named(parent?.rootMailbox, parent?.rootId),
    ...(scheduleOf(id) === id ? [] : [{ mailbox, id: scheduleOf(id) }]),
    ...(isBroadcast(to) && !isBroadcast(mailbox) ? [{ mailbox: broadcastMailboxFor(mailbox), id }] : []),
  ];
  const task = { mailbox, id };
  return {
    ...NO_METADATA,
    task,
    contextId,
    headers,
    blobs,
    parent: parent?.detached ? undefined : above[0],
    origins,
    lineage,
    hasUnnamedAncestors: parent !== undefined && hasUnnamedAncestors(parent),
  };
}

function hasUnnamedAncestors({ mailbox, id, rootMailbox, rootId, depth }: ParentFields): boolean {
  const named = mailbox === rootMailbox && id === rootId ? 1 : 2;
  return depth > named || scheduleOf(rootId) !== rootId;
}

/** The task that a webhook reports on. The type of a webhook is `webhook:<namespace of that task>`. */
function targetOf({ type, headers }: Metadata): TaskName {
  const { mailbox = '', task = '' } = Object.fromEntries(headers);
  return { mailbox: qualified(namespaceNamed(type.slice(type.indexOf(':') + 1)), mailbox), id: task };
}

/** An imported result may have anything in the place of its labels. */
function readLabels(result: Uint8Array): Metadata {
  try {
    return readMetadata(labelsOf(result));
  } catch (error) {
    if (!isDecodeError(error)) throw error;
    return readMetadata(result.subarray(0, 0));
  }
}

function readMetadata(bytes: Uint8Array): Metadata {
  const ref = payloadRefIn(bytes);
  // A stored task may have anything in this field.
  const parent = hasParent(bytes, 0, bytes.length) ? readTaskParent(bytes, 0, bytes.length) : undefined;
  const metadata: Metadata = {
    id: '',
    to: '',
    type: '',
    contextId: '',
    finishedAtMs: 0,
    headers: [],
    parent,
    lineage: readLineage(bytes, parent !== undefined),
    blobs: ref ? [ref.id] : [],
  };
  scanner.open(bytes, 0, bytes.length);
  while (scanner.next()) {
    const { field, wireType, start, stop } = scanner;
    if (wireType === 0 && field === ResultField.finishedAt) metadata.finishedAtMs = scanner.value;
    if (wireType !== 2) continue;
    if (field === TaskField.id) metadata.id = textOf(bytes, start, stop);
    else if (field === TaskField.to) metadata.to = textOf(bytes, start, stop);
    else if (field === TaskField.type) metadata.type = textOf(bytes, start, stop);
    else if (field === TaskField.context) metadata.contextId = textOf(bytes, start, stop);
    else if (field === TaskField.headers) metadata.headers.push(readHeader(bytes, start, stop));
  }
  scanner.close();
  return metadata;
}

function readHeader(bytes: Uint8Array, start: number, end: number): [string, string] {
  const header: [string, string] = ['', ''];
  headerScanner.open(bytes, start, end);
  while (headerScanner.next())
    if (headerScanner.field <= 2)
      header[headerScanner.field - 1] = textOf(bytes, headerScanner.start, headerScanner.stop);
  headerScanner.close();
  return header;
}
