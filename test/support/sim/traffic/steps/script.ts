import type { SeededRandom } from '../../../random.ts';

/** One statement of a handler. Its name is unique in the task, except that of an input. */
export type Action = Emit | Step | Ask | Sleep | Request | Group | Cleanup;

export type Call = Step | Ask | Sleep | Request | { readonly kind: 'take'; readonly name: string };

/** Concurrent calls. A script with replay version 2 has all its calls in groups. */
export interface Group {
  readonly kind: 'group';
  readonly name: string;
  readonly calls: readonly Call[];
  /** Whether the first outcome withdraws the other waits. Steps always finish. */
  readonly isRace: boolean;
  /** Whether the worker holds the task while a short timer is pending, as it does beside a long step. */
  readonly staysForTimers: boolean;
}

/** Registers a cleanup for these outcomes. */
export interface Cleanup {
  readonly kind: 'cleanup';
  readonly name: string;
  readonly on: readonly number[];
}

/** Emits one chunk. */
export interface Emit {
  readonly kind: 'emit';
  readonly name: string;
}

export interface Step {
  readonly kind: 'step';
  readonly name: string;
  readonly body: readonly Action[];
  readonly resultBytes: number;
  /** Whether the handler catches its error. */
  readonly isOptional: boolean;
}

/** Asks a question, or waits for an input with this name. The handler catches a timeout. */
export interface Ask {
  readonly kind: 'ask' | 'receive';
  readonly name: string;
  readonly timeoutMs: number;
}

export interface Sleep {
  readonly kind: 'sleep';
  readonly name: string;
  readonly ms: number;
}

/** Publishes a sub-task, and waits for its result. */
export interface Request {
  readonly kind: 'request';
  readonly name: string;
  readonly script: readonly Action[];
}

/** The names of inputs. There are few, so that a task waits for the same name several times. */
export const INPUT_NAMES = ['red', 'blue'];

/** A sleep that outlasts the simulation, unless it is woken. */
export const LONG_SLEEP_MS = 1_000_000;

/** Options of {@link drawScript}. */
export interface ScriptOptions {
  /** How many times slower everything is than in the single-broker simulation. */
  readonly slowdown: number;
  readonly maxResultBytes: number;
  /** How many levels of sub-tasks the task may have. */
  readonly levels: number;
}

/** Draws what the handler of a task does. */
export function drawScript(random: SeededRandom, options: ScriptOptions): Action[] {
  const { slowdown, maxResultBytes, levels } = options;
  let names = 0;
  const drawMs = (): number => (1 + random.below(80)) * slowdown;
  const drawActions = (count: number, depth: number): Action[] =>
    Array.from({ length: count }, () => drawAction(`a${++names}`, depth));
  const drawAction = (name: string, depth: number): Action => {
    const share = random.float();
    if (share < 0.08 && levels > 0)
      return { kind: 'request', name, script: drawScript(random, { ...options, levels: levels - 1 }) };
    if (share < 0.4 && depth < 2) {
      const body = drawActions(random.below(4), depth + 1);
      const resultBytes = random.below(random.chance(0.6) ? 40 : maxResultBytes);
      return { kind: 'step', name, body, resultBytes, isOptional: random.chance(0.3) };
    }
    if (share < 0.65 || depth > 0) return { kind: 'emit', name };
    const timeoutMs = random.chance(0.4) ? drawMs() : 0;
    if (share < 0.77) return { kind: 'ask', name, timeoutMs };
    if (share < 0.88) return { kind: 'receive', name: INPUT_NAMES[random.below(2)]!, timeoutMs };
    return { kind: 'sleep', name, ms: random.chance(0.2) ? LONG_SLEEP_MS : drawMs() };
  };
  return drawActions(2 + random.below(8), 0);
}

/** The actions, with the calls of each group in its place. */
export function ungrouped(actions: readonly Action[]): (Action | Call)[] {
  return actions.flatMap<Action | Call>((action) => (action.kind === 'group' ? action.calls : action));
}

/** The text of a chunk. Like a model, a step never emits the same twice, so its chunks name the run. */
export function chunkText({ name }: Emit, runOfStep: string | undefined): string {
  return runOfStep === undefined ? name : `${name} by ${runOfStep}`;
}

/** The result of a step that this run has executed. */
export function resultText({ name, resultBytes }: Step, run: string): string {
  return `${name} by ${run} `.padEnd(resultBytes, '.');
}
