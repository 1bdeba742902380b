/**
 * The second oracle: a task that succeeds has the effects of an undisturbed run of its old or of its new code. It compares
 * what services and people have seen with the text of the programs, and knows nothing of the journal or of the SDKs' rules.
 *
 * The effects are the steps that have run, the sub-tasks that have arrived, the questions that were shown, and the inputs
 * that were taken. Each must occur once, and only after the outcomes that the code has before it. {@link EXCEPTIONS} and
 * `withinLimits` in cases.ts list what a change may still repeat or omit.
 */
import type { Block, Evidence, Instruction, Note, Program } from './program.ts';

/** One occurrence of an effect. */
interface Occurrence {
  readonly path: string;
  readonly key: string;
  /** Undefined for a wait. */
  readonly cause?: Note;
  /** The notes since then. */
  readonly later: readonly Note[];
}

/** The occurrences that don't count. */
const EXCEPTIONS = {
  // No SDK can know whether such a step has had an effect.
  'a step that was cut off or has failed': ({ path, cause, later }) => {
    if (cause?.kind !== 'begins') return false;
    const next = later.find((note) => note.path === path && (note.kind === 'begins' || note.kind === 'fact'));
    return next?.kind !== 'fact' || isError(next.value);
  },
  // A sub-task does not wait until its parent's record of it is stored.
  'a sub-task that was sent during a crash': ({ cause }) =>
    cause?.kind === 'subtask' && cause.followsCrash === true,
  // The next attempt may lack the error, and with it the calls that have followed it.
  'a call that has ended only after an error, in an attempt that this error ends': (
    { path, cause },
    notes,
  ) => {
    // A run that does not execute the failing step gets the error that the previous run has recorded.
    const isLive = notes.some(
      ({ kind, value, run }) => run === cause?.run && (kind === 'outage' || value === 'available'),
    );
    const error = notes.findIndex(
      ({ kind, run }) => kind === 'outage' && run + Number(!isLive) === cause?.run,
    );
    return (
      error >= 0 &&
      !notes
        .slice(0, error)
        .some((note) => note.kind === 'fact' && note.path === path && note.run === cause!.run)
    );
  },
} satisfies Record<string, (occurrence: Occurrence, notes: readonly Note[]) => boolean>;

interface Effect {
  /** Each key is one occurrence. */
  readonly keys: Set<string>;
  /** The paths of the outcomes that the effect was based on. Unknown for a wait. */
  readonly basis: ReadonlySet<string> | undefined;
}

/** One way through a block that agrees with the evidence. */
interface Way {
  /** The paths of the outcomes that the branch must know by now. */
  readonly known: readonly string[];
  readonly throws?: boolean;
  /** Why the way goes no further. Only the loser of a race, or a step without a result, may end like that. */
  readonly gap?: string;
}

const pathOf = (text: string): string => /^[^=@]*/.exec(text)![0];
const isError = (outcome: string): boolean => /^(error|final) /.test(outcome);
const goesOn = ({ throws, gap }: Way): boolean => !throws && gap === undefined;

/** Yields the violations of the rule. */
export function* hasUndisturbedEffects(evidence: Evidence): Iterable<string> {
  const { program, edited, notes, lastRun } = evidence;
  if (lastRun === 0) return;
  const effects = effectsOf(evidence);
  for (const [path, { keys }] of effects) if (keys.size > 1) yield `${path} has ${keys.size} effects`;
  const outcomes = new Map(
    notes.flatMap(({ kind, path, value }) => (kind === 'fact' ? [[path, value]] : [])),
  );
  const [before, after] = [program, edited].map(
    (code) => code && new Comparison(effects, outcomes).differenceTo(code),
  );
  if (before === undefined) return;
  if (edited === undefined) yield before;
  else if (after !== undefined) yield `for the old code, ${before}; for the new code, ${after}`;
}

function effectsOf(evidence: Evidence): Map<string, Effect> {
  const effects = new Map<string, Effect>();
  for (const occurrence of occurrencesIn(evidence)) {
    if (Object.values(EXCEPTIONS).some((applies) => applies(occurrence, evidence.notes))) continue;
    const { path, key, cause } = occurrence;
    // A step that was cut off has the same key again, so a service may have used the arguments of either execution.
    const executions = evidence.notes.filter(({ kind, value }) => kind === cause?.kind && value === key);
    const basis = cause && new Set(executions.flatMap(({ facts }) => facts.map(pathOf)));
    if (!effects.has(path)) effects.set(path, { keys: new Set(), basis });
    effects.get(path)!.keys.add(key);
  }
  return effects;
}

function* occurrencesIn({ notes, questions }: Evidence): Iterable<Occurrence> {
  for (const [index, note] of notes.entries()) {
    const { kind, path, value } = note;
    if (kind === 'begins') yield { path, key: value, cause: note, later: notes.slice(index + 1) };
    // A sub-task may arrive long after it was sent.
    else if (kind === 'subtask')
      yield {
        path,
        key: value,
        cause: note,
        later: notes.slice(notes.findIndex(({ scope }) => scope === note.scope) + 1),
      };
    else if (kind === 'fact' && value.startsWith('input'))
      yield { path, key: '', later: notes.slice(index + 1) };
  }
  for (const question of questions) {
    const answered = notes.findIndex(({ kind, value }) => kind === 'fact' && value.startsWith(question));
    yield { path: pathOf(question), key: question, later: notes.slice(answered + 1) };
  }
}

/** Follows one program along the outcomes that were seen. */
class Comparison {
  private readonly effects: ReadonlyMap<string, Effect>;
  private readonly outcomes: ReadonlyMap<string, string>;
  private readonly explained = new Set<string>();

  constructor(effects: Comparison['effects'], outcomes: Comparison['outcomes']) {
    this.effects = effects;
    this.outcomes = outcomes;
  }

  /** Undefined if an undisturbed run of the program can have exactly these effects. */
  differenceTo({ body }: Program): string | undefined {
    const ways = this.block(body, '', []);
    if (!ways.some(goesOn)) return ways[0]!.gap ?? 'an error ends the handler';
    const surplus = this.effects.keys().find((path) => !this.explained.has(path));
    return surplus && `${surplus} is surplus`;
  }

  private block(block: Block, path: string, known: Way['known']): Way[] {
    return block.reduce<Way[]>(
      (ways, op, index) =>
        then(ways, (way) => this.instruction(op, `${path}.${op.label ?? index}`, way.known)),
      [{ known }],
    );
  }

  private instruction(op: Instruction, path: string, known: Way['known']): Way[] {
    const branches = (blocks: readonly Block[], mark: string): Way[][] =>
      blocks.map((block, index) => this.block(block, `${path}${mark}${index}`, known));
    switch (op.do) {
      case 'emit':
      case 'pause':
      case 'sleep':
      case 'outage':
      case 'rescue':
        return [{ known }];
      case 'locked':
        return this.block(op.body, `${path}k`, known);
      case 'loop': {
        let ways: Way[] = [{ known }];
        for (let turn = 0; turn < op.times; turn++)
          ways = then(ways, (way) => this.block(op.body, `${path}l${turn}`, way.known));
        return ways;
      }
      case 'remaining':
        // The handler may skip any item but the last.
        return branches(Array<Block>(op.times).fill(op.body), 'r')
          .at(-1)!
          .map((way) => ({ ...way, known }));
      case 'switch': {
        const taken = op.branches.findIndex((_, index) =>
          this.effects.keys().some((effect) => effect.startsWith(`${path}s${index}.`)),
        );
        return taken < 0
          ? branches(op.branches, 's').flat()
          : this.block(op.branches[taken]!, `${path}s${taken}`, known);
      }
      case 'try':
        return this.block(op.body, `${path}t`, known)
          .flatMap((way) => (way.throws ? this.block(op.catch, `${path}c`, way.known) : [way]))
          .flatMap((way) =>
            this.block(op.finally, `${path}f`, way.known).map((last) => ({
              ...way,
              ...last,
              throws: way.throws === true || last.throws === true,
            })),
          );
      case 'race':
        return branches(op.branches, '?')
          .flat()
          .map((way) => (goesOn(way) ? way : { ...way, known }));
      case 'all':
      case 'allSettled':
        return joined(branches(op.branches, op.do === 'all' ? '?' : '&'), known);
      case 'early': {
        const calls = op.branches[0]!.map((call, index) =>
          this.call(call, `${path}&0.${call.label ?? index}`, known),
        );
        return joined([...calls, this.block(op.branches[1]!, `${path}&1`, known)], known);
      }
      default:
        return this.call(op, path, known);
    }
  }

  private call(op: Instruction, path: string, known: Way['known']): Way[] {
    if (op.do === 'sleep') return [{ known }];
    const basis = this.effects.get(path)?.basis;
    const ignored = basis && known.find((cause) => !basis.has(cause));
    if (ignored) return [{ known, gap: `${path} has not waited for ${ignored}` }];
    this.explained.add(path);
    const inner = op.do === 'step' ? this.block(op.body, `${path}/`, []) : [{ known }];
    const outcome = this.outcomes.get(path);
    if (outcome === undefined) return [{ known, gap: `${path} is missing` }];
    if (isError(outcome)) return [{ known: [...known, path], throws: op.do === 'step' && op.rethrows }];
    if (inner.some(goesOn)) return [{ known: [...known, path] }];
    return [{ known, gap: inner[0]!.gap ?? `an error ends ${path}` }];
  }
}

function then(ways: readonly Way[], next: (way: Way) => Way[]): Way[] {
  return ways.flatMap((way) => (goesOn(way) ? next(way) : [way]));
}

/** The ways through concurrent branches, of which all must end, unless one throws. */
function joined(branches: readonly Way[][], known: Way['known']): Way[] {
  const ended = branches.reduce<Way[]>(
    (ways, branch) =>
      then(ways, (way) =>
        branch.map((one) => ({ ...one, known: [...new Set([...way.known, ...one.known])] })),
      ),
    [{ known }],
  );
  const thrown = branches.flat().some((way) => way.throws) ? [{ known, throws: true }] : [];
  return [...ended.flatMap((way) => (way.throws ? [] : [goesOn(way) ? way : { ...way, known }])), ...thrown];
}
