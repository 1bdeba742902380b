/** Keeps a schema's rejection of a response in a note of the next step, so that no later run accepts that response. */
import { isError, messageOf } from '../../std/errors.ts';
import { shared } from '../base/brand.ts';
import type { Job } from '../job/job.ts';
import type { Scope } from '../steps/scope.ts';
import { outerOf } from '../steps/step-ids.ts';
import { resultNotesOf } from './stored-values.ts';

/** `of` is the id of the model's step, and the position of the tool call or `output`. */
export interface Rejection {
  readonly of: string;
  readonly name: string;
  readonly message: string;
}

const MAX_MESSAGE_CHARS = 2_000;

const unstored = shared('unstoredRejections', () => new WeakMap<Scope, Set<Rejection>>());
/** With the event number of the step that has the note. */
const stored = shared('storedRejections', () => new WeakMap<Scope, Map<string, [Rejection, number]>>());

/** Call when a schema rejects a part of a response. */
export function noteRejection({ scope }: Job, of: string, error: unknown): void {
  const message = messageOf(error).slice(0, MAX_MESSAGE_CHARS).toWellFormed();
  const rejection = { of, name: isError(error) ? error.name : 'Error', message };
  unstored.set(scope, (unstored.get(scope) ?? new Set()).add(rejection));
}

/** The note for a step of the scope. There is none while the task may be held for a rejection. */
export function unstoredRejections(scope: Scope): Rejection[] | undefined {
  const rejections = unstored.get(scope);
  return rejections?.size && !scope.failures.rejection ? [...rejections] : undefined;
}

/** Call when a step has stored that note. */
export function markStored(scope: Scope, rejections: readonly Rejection[] = []): void {
  for (const rejection of rejections) unstored.get(scope)?.delete(rejection);
}

/** The error with which an earlier run has rejected a part of the response that the event has recorded. */
export function storedRejection({ scope, currentRun }: Job, of: string, event: number): Error | undefined {
  if (!stored.has(scope)) {
    const notes = [...currentRun.journal.steps].flatMap(([id, { parts, number }]) => {
      if (outerOf(id) !== scope.id || !Buffer.concat(parts).includes('"rejections":[{"of"')) return [];
      const { rejections = [] }: { rejections?: Rejection[] } = resultNotesOf(parts);
      return rejections.map((one): [string, [Rejection, number]] => [one.of, [one, number]]);
    });
    stored.set(scope, new Map(notes));
  }
  const [rejection, number = 0] = stored.get(scope)!.get(of) ?? [];
  // An older note is about a response that was discarded.
  if (rejection === undefined || number < event) return undefined;
  return Object.assign(new Error(rejection.message), { name: rejection.name });
}
