import { hash } from 'node:crypto';
import type { TaskFields } from '../../wire/native/tasks/task.ts';

const ID_DIGITS = 32;

/** One of the values from which an id is derived. */
export type IdPart = string | Uint8Array;

/**
 * Derives the ids of the sub-tasks of one delivery. The same key, or the same encoded payload, gives the same id in every
 * delivery and SDK, so that a retry finds the sub-tasks of earlier attempts. SDKs may encode equal values differently.
 */
export class SubtaskIds {
  private readonly parent: readonly IdPart[];
  /** The number of calls so far with each mailbox, type and payload, by the id of the first. */
  private readonly occurrences = new Map<string, number>();

  /** A digest of the first call with each key, by the id of its sub-task. */
  private readonly keyedCalls = new Map<string, string>();
  private cleanups: SubtaskIds | undefined;
  private readonly createSibling: () => SubtaskIds;

  /**
   * @param acceptedAtMs distinguishes a replayed dead letter without steps, which starts afresh
   * @param step the id of the step that starts the sub-tasks, if any
   */
  constructor(mailbox: string, id: string, acceptedAtMs: number, step = '') {
    this.parent = [mailbox, id, String(acceptedAtMs), ...(step === '' ? [] : [step])];
    this.createSibling = () => new SubtaskIds(mailbox, id, acceptedAtMs, step);
  }

  /** Like {@link next}, for a cleanup. Cleanups are numbered apart, and never have the id of a sub-task. */
  nextCleanup(task: TaskFields, key: string): string {
    return idOf(['cleanup', (this.cleanups ??= this.createSibling()).next(task, key)]);
  }

  /** The id of the next sub-task: by its key or, if that is empty, by its content and the equal ones before it. */
  next(task: TaskFields, key: string): string {
    const { to, type, payload, payloadRef } = task;
    if (key !== '') return idOf([...this.parent, to, 'key', key]);
    const content = payloadRef
      ? [...this.parent, to, 'upload', type, payloadRef.sha256, ...optionsOf(task)]
      : [...this.parent, to, 'payload', type, payload];
    const first = idOf([...content, '0']);
    const occurrence = this.occurrences.get(first) ?? 0;
    this.occurrences.set(first, occurrence + 1);
    return occurrence === 0 ? first : idOf([...content, String(occurrence)]);
  }

  /** Whether {@link conflicts} has recorded a call with this id. */
  hasCall(id: string): boolean {
    return this.keyedCalls.has(id);
  }

  /**
   * Records a call with a key, and returns whether an earlier call with that id has asked for something else. A call
   * without a payload only asks for the result of the earlier one.
   */
  conflicts(id: string, { type, payload, payloadRef, contextId, headers }: TaskFields): boolean {
    const call = idOf([type, payloadRef?.sha256 ?? payload, contextId, ...headersOf(headers)]);
    const first = this.keyedCalls.get(id);
    if (first === undefined) this.keyedCalls.set(id, call);
    return first !== undefined && first !== call && (payload.length > 0 || payloadRef !== undefined);
  }
}

/** Uploads end in any order, so their numbers can't tell calls with equal payloads apart. These fields do. */
function optionsOf({ contextId, parent, headers }: TaskFields): string[] {
  return [contextId, parent?.detached ? 'detached' : '', ...headersOf(headers)];
}

function headersOf(headers: TaskFields['headers']): string[] {
  return Object.entries(headers ?? {})
    .map(idOf)
    .sort();
}

/** The hash from which all SDKs derive the ids of sub-tasks and steps. */
export function idOf(parts: readonly IdPart[]): string {
  const bytes = Buffer.allocUnsafe(parts.reduce((size, part) => size + 4 + Buffer.byteLength(part), 0));
  let at = 0;
  for (const part of parts) {
    const length = typeof part === 'string' ? bytes.write(part, at + 4) : part.length;
    if (typeof part !== 'string') bytes.set(part, at + 4);
    at = bytes.writeUInt32BE(length, at) + length;
  }
  // Each call of a handler needs several ids, and one call of `hash` is much faster than a `Hash` object.
  return hash('sha256', bytes).slice(0, ID_DIGITS);
}
