import { HubError, invalid } from '../../../std/errors.ts';
import type { ByteWriter } from '../../codec/bytes.ts';
import {
  readNumberField,
  readTextField,
  writeBytesField,
  writeNumberField,
  writeTextField,
} from '../../codec/fields.ts';
import { Scanner } from '../../codec/scanner.ts';
import { Outcome } from '../../gen/agenthub/v1/task_pb.ts';

/** The numbers of the fields of `agenthub.v1.Task` that concern its tree. */
export const TreeField = { parent: 29, budget: 30 } as const;

/** The fields of an `agenthub.v1.TaskParent`. */
export interface ParentFields {
  readonly mailbox: string;
  readonly id: string;
  readonly detached: boolean;
  readonly rootMailbox: string;
  readonly rootId: string;
  readonly depth: number;
  readonly answersQuestions: boolean;
  readonly replays: number;
  readonly noBudget: boolean;
  readonly placement: number;
  readonly privateId: boolean;
  /** Different values of `agenthub.v1.Outcome`. Absent unless the task is a cleanup. */
  readonly cleanupOn?: readonly number[];
  /** These three are absent instead of false. */
  readonly duplicateOnly?: boolean;
  readonly onlyIfExists?: boolean;
  readonly hasKey?: boolean;
  /** Absent instead of empty. */
  readonly key?: string;
}

/** The defaults of all fields. */
export const EMPTY_PARENT: ParentFields = {
  mailbox: '',
  id: '',
  detached: false,
  rootMailbox: '',
  rootId: '',
  depth: 0,
  answersQuestions: false,
  replays: 0,
  noBudget: false,
  placement: 0,
  privateId: false,
};

const Field = {
  mailbox: 1,
  id: 2,
  detached: 3,
  rootMailbox: 4,
  rootId: 5,
  depth: 6,
  answersQuestions: 7,
  replays: 8,
  noBudget: 9,
  placement: 10,
  privateId: 11,
  cleanupOn: 12,
  onlyIfExists: 13,
  hasKey: 14,
  key: 15,
  duplicateOnly: 16,
} as const;

const NAME = 'task.parent';

/** The field in the refusal of a new sub-task that has `onlyIfExists`. */
export const ONLY_IF_EXISTS = `${NAME}.only_if_exists`;

/** The refusal of a new sub-task or cleanup that has `onlyIfExists`. */
export function neverPublished(id: string): HubError {
  const message = `${ONLY_IF_EXISTS}: the parent has never had the sub-task or cleanup ${id}`;
  return new HubError('not_found', message, { field: ONLY_IF_EXISTS });
}

/** The refusal of a sub-task that has `duplicateOnly`. */
export function noDuplicate(id: string): HubError {
  const field = `${NAME}.duplicate_only`;
  const message = `${field}: the sub-task ${id} is new or has to run again; send it with its payload`;
  return new HubError('not_found', message, { field });
}

const taskScanner = new Scanner();
const parentScanner = new Scanner();

/**
 * Reads the parent of the serialized task in `bytes[start, end)`, if it has one.
 *
 * @throws HubError `invalid` if the task is malformed.
 */
export function readTaskParent(bytes: Uint8Array, start: number, end: number): ParentFields | undefined {
  let parent: ParentFields | undefined;
  taskScanner.open(bytes, start, end);
  while (taskScanner.next())
    if (taskScanner.field === TreeField.parent) parent = readParentField(taskScanner, parent);
  taskScanner.close();
  return parent;
}

/**
 * Reads the current field of a task as its parent. Absent fields come from `before`, because protobuf merges repeated
 * occurrences. Throws like {@link readTaskParent}.
 */
export function readParentField(task: Scanner, before = EMPTY_PARENT): ParentFields {
  const scanner = parentScanner;
  const parent = { ...before };
  task.expectBytes(NAME);
  scanner.open(task.bytes, task.start, task.stop);
  while (scanner.next()) {
    const { field } = scanner;
    if (field === Field.mailbox) parent.mailbox = readTextField(scanner, NAME);
    else if (field === Field.id) parent.id = readTextField(scanner, NAME);
    else if (field === Field.detached) parent.detached = readNumberField(scanner, NAME) !== 0;
    else if (field === Field.rootMailbox) parent.rootMailbox = readTextField(scanner, NAME);
    else if (field === Field.rootId) parent.rootId = readTextField(scanner, NAME);
    else if (field === Field.depth) parent.depth = readNumberField(scanner, NAME) >>> 0;
    else if (field === Field.answersQuestions) parent.answersQuestions = readNumberField(scanner, NAME) !== 0;
    else if (field === Field.replays) parent.replays = readNumberField(scanner, NAME) >>> 0;
    else if (field === Field.noBudget) parent.noBudget = readNumberField(scanner, NAME) !== 0;
    else if (field === Field.placement) parent.placement = readNumberField(scanner, NAME) >>> 0;
    else if (field === Field.privateId) parent.privateId = readNumberField(scanner, NAME) !== 0;
    else if (field === Field.onlyIfExists) parent.onlyIfExists = readNumberField(scanner, NAME) !== 0;
    else if (field === Field.hasKey) parent.hasKey = readNumberField(scanner, NAME) !== 0;
    else if (field === Field.key) parent.key = readTextField(scanner, NAME);
    else if (field === Field.duplicateOnly) parent.duplicateOnly = readNumberField(scanner, NAME) !== 0;
    else if (field === Field.cleanupOn)
      scanner.forEachVarint(NAME, (outcome) => (parent.cleanupOn = withOutcome(parent.cleanupOn, outcome)));
  }
  scanner.close();
  return parent;
}

function withOutcome(outcomes: readonly number[] = [], outcome: number): readonly number[] {
  if (outcome < Number(Outcome.SUCCEEDED) || outcome > Number(Outcome.EXPIRED))
    throw invalid(`${NAME}.cleanup_on`, 'may have only succeeded, failed, cancelled and expired');
  return outcomes.includes(outcome) ? outcomes : [...outcomes, outcome];
}

/** Appends a parent to a serialized task. */
export function writeParent(writer: ByteWriter, parent: ParentFields): void {
  writer.varint((TreeField.parent << 3) | 2);
  const length = writer.reserveLength();
  writeTextField(writer, Field.mailbox, parent.mailbox);
  writeTextField(writer, Field.id, parent.id);
  writeNumberField(writer, Field.detached, parent.detached);
  writeTextField(writer, Field.rootMailbox, parent.rootMailbox);
  writeTextField(writer, Field.rootId, parent.rootId);
  writeNumberField(writer, Field.depth, parent.depth);
  writeNumberField(writer, Field.answersQuestions, parent.answersQuestions);
  writeNumberField(writer, Field.replays, parent.replays);
  writeNumberField(writer, Field.noBudget, parent.noBudget);
  writeNumberField(writer, Field.placement, parent.placement);
  writeNumberField(writer, Field.privateId, parent.privateId);
  if (parent.cleanupOn?.length) writeBytesField(writer, Field.cleanupOn, Uint8Array.from(parent.cleanupOn));
  writeNumberField(writer, Field.onlyIfExists, parent.onlyIfExists ?? false);
  writeNumberField(writer, Field.hasKey, parent.hasKey ?? false);
  writeTextField(writer, Field.key, parent.key ?? '');
  writeNumberField(writer, Field.duplicateOnly, parent.duplicateOnly ?? false);
  writer.setLength(length);
}

/** Appends the root and the placement of a sub-task to its kept result, where {@link readTaskParent} finds them. */
export function writeRootOf(writer: ByteWriter, { rootMailbox, rootId, placement }: ParentFields): void {
  writeParent(writer, { ...EMPTY_PARENT, rootMailbox, rootId, placement });
}

/** Like {@link readTaskParent}, for a task that has not been validated. A malformed task has no parent. */
export function hasParent(bytes: Uint8Array, start: number, end: number): boolean {
  try {
    return readTaskParent(bytes, start, end) !== undefined;
  } catch {
    return false;
  }
}

/** Whether a budget may limit the steps of a task: its own, or that of its root. */
export function mayHaveBudget(budget: number, parent: ParentFields | undefined): boolean {
  return budget > 0 || (parent !== undefined && !parent.detached && !parent.noBudget);
}
