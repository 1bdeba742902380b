/** Compares the calls of a task whose code was switched with those of undisturbed tasks. All SDKs have these rules. Pure. */

/** A finished step, a published sub-task, a question or an awaited input. */
export interface Call {
  readonly kind: 'step' | 'sub-task' | 'question' | 'input';
  readonly id: string;
  /** The name of the step or the input, or the mailbox of the sub-task; '' for a question. */
  readonly name: string;
  /** Names the call in messages. */
  readonly text: string;
  /** Whether the call came before the switch. */
  readonly isOld: boolean;
}

/** A value for each of three tasks: with the old code, with the new code, and with a switch between them. */
export interface Runs<T> {
  readonly old: T;
  readonly new: T;
  readonly switched: T;
}

/**
 * The calls of `own` whose ids `other` lacks. Ids may differ between tasks, as with a random key. So a call counts only if
 * `own` also has more calls of its kind and name.
 */
export function extraCalls(own: readonly Call[], other: readonly Call[]): Call[] {
  const count = (calls: readonly Call[], { kind, name }: Call): number =>
    calls.filter((call) => call.kind === kind && call.name === name).length;
  const ids = new Set(other.map(({ id }) => id));
  return own.filter((call) => !ids.has(call.id) && count(own, call) > count(other, call));
}

/**
 * The findings about calls that the old code has made, and that the new code does not make. A worker holds no task for a call
 * that a run may leave out, as after `save` or with another key.
 */
export function lostCalls(calls: Runs<readonly Call[]>): { kind: 'repeated' | 'dropped'; message: string }[] {
  // The body of a finished step does not run again, so the calls in it may change.
  const kept = calls.switched.filter(({ id, isOld }) => isOld && calls.new.some((call) => call.id === id));
  const lost = extraCalls(calls.switched, calls.new).filter(
    ({ id, isOld }) => isOld && !kept.some((outer) => id.startsWith(`${outer.id}/`)),
  );
  const added = extraCalls(calls.switched, calls.old).filter((call) => !call.isOld && isWork(call));
  const instead = [...new Set(added.map(({ text }) => text))].join(', ');
  return lost
    .filter((call) => !isWork(call) || added.length > 0)
    .map((call) =>
      isWork(call)
        ? { kind: 'repeated', message: `the new code ignores the old ${call.text}, and runs ${instead}` }
        : { kind: 'dropped', message: `the new code ignores the answer to the ${call.text}` },
    );
}

/**
 * Whether steps with one name and without keys have got each other's results.
 * Example: the old code bills ann and bob, and the new code bob and ann. After a switch, ann is billed twice.
 */
export function areSwapped({ old, new: changed, switched }: Runs<readonly string[]>): boolean {
  const [fewer, more] = old.length < changed.length ? [old, changed] : [changed, old];
  // Other results come from a changed body, or differ in each task.
  if (more.length < 2 || !contains(more, fewer) || switched.some((each) => !more.includes(each)))
    return false;
  return !contains(switched, fewer) || !contains(more, switched);
}

function isWork({ kind }: Call): boolean {
  return kind === 'step' || kind === 'sub-task';
}

function contains(whole: readonly string[], part: readonly string[]): boolean {
  const count = (texts: readonly string[], text: string): number =>
    texts.filter((each) => each === text).length;
  return part.every((text) => count(part, text) <= count(whole, text));
}
