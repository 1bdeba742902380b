/** Judges a task by what its handler, its services and its reader have seen. It knows nothing of the journal. */
import { instructionsOf, originalPath } from './edits.ts';
import { hasUndisturbedEffects } from './effects.ts';
import { COLD_CACHE_MS } from './generator.ts';
import type { Evidence, Instruction, Note } from './program.ts';

/** Each rule yields its violations. */
export const RULES = {
  'the task succeeds': ({ failures }) => failures,
  'later runs repeat the facts behind an effect': repeatsFacts,
  'an effect has one key of its own': hasOneKey,
  'an effect has one set of arguments': hasSameArguments,
  'a finished step or try never runs again': runsOnce,
  'a success has the effects of an undisturbed run': hasUndisturbedEffects,
  'an outcome goes to its own call': getsOwnOutcome,
  'an input is taken once': takesInputsOnce,
  'the reader ends with the right text': hasRightText,
  'there is no replay warning': hasNoWarning,
} satisfies Record<string, (evidence: Evidence) => Iterable<string>>;

export type Rule = keyof typeof RULES;

/** Other code has other facts and output. An SDK may also fail such a task, but no task may hang. */
export const RULES_FOR_CHANGES: readonly Rule[] = [
  'the task succeeds',
  'a success has the effects of an undisturbed run',
  'an outcome goes to its own call',
  'there is no replay warning',
];

/** No step is cut off while a task waits. */
export const RULES_FOR_EDITS: readonly Rule[] = ['the task succeeds', 'an effect has one key of its own'];

/** The first violation of each rule, as `rule: details`. */
export function judge(evidence: Evidence, rules = Object.keys(RULES) as readonly Rule[]): string[] {
  return rules.flatMap((rule) =>
    [...RULES[rule](evidence)].slice(0, 1).map((details) => `${rule}: ${details}`),
  );
}

const only = (notes: readonly Note[], ...kinds: Note['kind'][]): Note[] =>
  notes.filter(({ kind }) => kinds.includes(kind));
const effectsOf = (notes: readonly Note[]): Note[] => only(notes, 'begins', 'ends', 'subtask');
const upTo = (mark: string, text: string): string => text.split(mark)[0]!;
/** The path of the step that contains this path. */
const stepAround = (path: string): string => path.slice(0, path.lastIndexOf('/') + 1);
const tryOf = ({ scope }: Note): number => Number(scope.split(':')[1]);

function* repeatsFacts({ program, notes }: Evidence): Iterable<string> {
  // Without keys, the order of a scope's facts is a fact too.
  const placeOf = (fact: string, index: number): string =>
    program.hasKeys ? upTo('=', fact) : `${stepAround(upTo('=', fact))}#${index}`;
  const binding = new Map<string, { fact: string; run: number }>();
  for (const { facts, run } of effectsOf(notes).toSorted((a, b) => b.run - a.run))
    facts.forEach((fact, index) => binding.set(placeOf(fact, index), { fact, run }));
  for (const { facts, run } of only(notes, 'fact')) {
    const fact = facts.at(-1)!;
    const first = binding.get(placeOf(fact, facts.length - 1));
    if (first && first.run <= run && first.fact !== fact)
      yield `run ${first.run} has acted on "${first.fact}", and run ${run} gets "${fact}"`;
  }
}

function* hasOneKey({ notes }: Evidence): Iterable<string> {
  yield* conflicts(effectsOf(notes).map(({ path, value }) => [originalPath(path), value]));
  yield* conflicts(effectsOf(notes).map(({ path, value }) => [value, path]));
}

function* hasSameArguments({ notes, questions }: Evidence): Iterable<string> {
  yield* conflicts(effectsOf(notes).map(({ kind, path, facts }) => [`${path} ${kind}`, facts.join()]));
  yield* conflicts(questions.map((question) => [upTo('@', question), question]));
}

/** The SDK can't see own I/O that is slow, or that a suspension starts. It then delivers the task again. */
function hasNoWarning({ program, edited, warnings }: Evidence): string[] {
  const isSlow = (op: Instruction): boolean =>
    pausesInFinally(op) || (op.do === 'pause' && Math.max(...op.delaysMs) >= COLD_CACHE_MS);
  const expected = [
    ...(edited ? ['held', 'unstored'] : []),
    instructionsOf(program.body).some(isSlow) && 'late',
  ];
  return warnings.filter((warning) => !expected.includes(upTo(':', warning)));
}

function pausesInFinally(op: Instruction): boolean {
  return op.do === 'try' && instructionsOf(op.finally).some((inner) => inner.do === 'pause');
}

function* runsOnce({ notes, replays, deadRuns }: Evidence): Iterable<string> {
  const begun = only(notes, 'begins');
  for (const body of begun) {
    const before = notes.filter(({ path, run }) => path === body.path && run < body.run);
    // The end of an attempt may discard an error that is not final, unless an effect depends on it.
    if (only(before, 'fact').some(({ value }) => !value.startsWith('error')))
      yield `${body.scope} follows the step's outcome`;
    // A replay gives new tries to a step whose final error the handler has not got.
    const deadRun = deadRuns.findLast((run) => run < body.run) ?? 0;
    if (only(before, 'begins').some((other) => other.run > deadRun && tryOf(other) > tryOf(body)))
      yield `${body.scope} follows a later try`;
  }
  yield* overlappingTries(notes);
  yield* duplicates(begun.filter(({ path }) => stepAround(path) === '').map(({ scope }) => scope));
  // A cancelled sub-task runs again after a replay, with the same id.
  if (replays.length === 0) yield* duplicates(only(notes, 'subtask').map(({ path }) => path));
}

/** A body may outlast its timeout. */
function* overlappingTries(notes: readonly Note[]): Iterable<string> {
  const running = new Map<string, Note>();
  for (const note of notes) {
    if (note.kind === 'stops') running.delete(note.scope);
    if (note.kind !== 'begins') continue;
    for (const other of running.values())
      if (other.path === note.path && other.run === note.run && tryOf(other) < tryOf(note))
        yield `${note.scope} begins while ${other.scope} runs`;
    running.set(note.scope, note);
  }
}

/** Results, answers and errors name their calls. The error of a step may be that of an inner step. */
function* getsOwnOutcome({ notes }: Evidence): Iterable<string> {
  for (const { path, value } of only(notes, 'fact')) {
    const origin = /(\S+)@/.exec(value)?.[1] ?? path;
    if (origin !== path && !origin.startsWith(`${path}/`)) yield `${path} gets "${value}"`;
  }
}

function takesInputsOnce(evidence: Evidence): Iterable<string> {
  return duplicates(
    only(undisturbed(evidence), 'fact').flatMap(({ value }) => value.match(/input\S+/g) ?? []),
  );
}

function* hasRightText(evidence: Evidence): Iterable<string> {
  if (evidence.lastRun === 0) return;
  const notes = undisturbed(evidence);
  const expected = only(notes, 'chunk').map(({ value }) => value);
  const chunks = [...evidence.chunks];
  for (const { value } of irrevocableChunks(evidence)) {
    const copies = chunks.filter((chunk) => chunk === value).length;
    if (copies > Number(expected.includes(value))) chunks.splice(chunks.indexOf(value), 1);
  }
  const outcomes = new Map(only(notes, 'fact').map(({ path, value }) => [path, value]));
  // The handler has gone on without the step that has emitted such a chunk.
  const isOfLoser = (path: string): boolean => {
    const steps = [...path.matchAll(/\//g)].map(({ index }) => path.slice(0, index));
    if (steps.some((step) => outcomes.get(step)?.startsWith('final'))) return false;
    return steps.some((step) => step.includes('?') && !outcomes.has(step));
  };
  yield* duplicates(chunks.map((chunk) => upTo(' ', chunk)));
  for (const chunk of expected) if (!chunks.includes(chunk)) yield `"${chunk}" is missing`;
  for (const chunk of chunks)
    if (!expected.includes(chunk) && !isOfLoser(upTo(' ', chunk))) yield `"${chunk}" is surplus`;
  // Only the chunks of branches may interleave.
  const branchOf = (chunk: string): string => /^\S*[?&]\d/.exec(chunk)?.[0] ?? '';
  for (const branch of Map.groupBy(expected, branchOf).values()) {
    const read = chunks.filter((chunk) => branch.includes(chunk));
    if (read.join() !== branch.join()) yield `[${read.join()}] is out of order`;
  }
}

/** The chunks of earlier runs that a question may have made permanent, although later runs replace them. */
function irrevocableChunks({ program, notes, questions }: Evidence): Note[] {
  if (questions.length === 0) return [];
  const failed = new Set(only(notes, 'fact').map(({ value }) => /^error (\S+)/.exec(value)?.[1]));
  const mayUnwindLate = instructionsOf(program.body).some(pausesInFinally);
  const isRunAgain = ({ path, run }: Note): boolean =>
    only(notes, 'chunk').some((later) => later.path === path && later.run > run);
  return only(notes, 'chunk').filter(
    (note) => isRunAgain(note) && (failed.has(note.scope) || (mayUnwindLate && /\df\./.test(note.path))),
  );
}

/** The notes of the last run, where each step has the notes of the execution that its outcome names. */
function undisturbed({ notes, lastRun }: Evidence): Note[] {
  const expand = (own: Note[]): Note[] =>
    own.flatMap((note) => {
      // A final error has no output.
      const scope = note.kind === 'fact' && /^(?:error )?(\S+@\d+:\d+)/.exec(note.value)?.[1];
      const isOwn = scope && upTo('@', scope) === note.path;
      const execution = isOwn ? notes.filter((inner) => inner.scope === scope) : [];
      return [...expand(execution.slice(execution.findLastIndex(({ kind }) => kind === 'begins'))), note];
    });
  return expand(notes.filter(({ run, scope }) => run === lastRun && scope === ''));
}

function* conflicts(pairs: readonly (readonly [string, string])[]): Iterable<string> {
  const last = new Map(pairs);
  for (const [name, value] of pairs)
    if (last.get(name) !== value) yield `${name} has "${value}" and "${last.get(name)}"`;
}

function duplicates(items: readonly string[]): string[] {
  return items.filter((item, index) => items.indexOf(item) < index).map((item) => `${item} occurs twice`);
}
