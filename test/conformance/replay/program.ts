/**
 * A handler as data, and what its interpreters report.
 *
 * A *path* names one execution of an instruction: the path of its block, a dot, and its index. A *fact* is `path=outcome`.
 * A handler passes the facts that it knows to each effect, and bases its decisions on them. Each run gives a step another
 * result and another duration, so only a correct replay gives a later run the same facts.
 */
export interface Program {
  /**
   * With keys, a branch may do its own I/O, and knows only its own facts until it is joined. Without keys, steps share their
   * names, and the branches of a scope share one list of facts.
   */
  readonly hasKeys: boolean;
  readonly body: Block;
}

export type Block = readonly Instruction[];

/** A `label` replaces the index in the path. */
export type Instruction = Operation & { readonly label?: string };

type Operation =
  | Step
  | Rescue
  | Join
  /** The chunk has the path, the digest of the facts and, if it `varies`, the run and the try. */
  | { readonly do: 'emit'; readonly varies: boolean }
  /** The handler's own I/O. */
  | { readonly do: 'pause'; readonly delaysMs: Delays }
  | { readonly do: 'sleep'; readonly ms: number }
  /** A timeout is a fact. 0: no timeout. */
  | { readonly do: 'ask'; readonly timeoutMs: number }
  /** An empty name stands for the path. */
  | { readonly do: 'receive'; readonly name: string; readonly timeoutMs: number }
  | { readonly do: 'take'; readonly name: string }
  /** The failure of a sub-task is a fact. */
  | { readonly do: 'request' | 'publish' | 'cleanup'; readonly fails: boolean; readonly hasKey?: boolean }
  | { readonly do: 'loop'; readonly times: number; readonly body: Block }
  /**
   * A loop over the items that remain: it skips a turn in which an earlier run has had an effect, except the last turn.
   * The facts of a turn stay in that turn.
   */
  | { readonly do: 'remaining'; readonly times: number; readonly body: Block }
  /** Starts the calls of the first block, runs the second block, and only then awaits the calls. */
  | { readonly do: 'early'; readonly branches: readonly Block[] }
  /** Holds the semaphore of the innermost join. */
  | { readonly do: 'locked'; readonly body: Block }
  /** The digest of the facts selects the branch. */
  | { readonly do: 'switch'; readonly branches: readonly Block[] }
  /** Catches the error of a step, and `RetryLater`. Inside a step, it throws the latter again, because the body's end is an effect. */
  | { readonly do: 'try'; readonly body: Block; readonly catch: Block; readonly finally: Block }
  /** A step without `retry` whose error ends the first two attempts. */
  | { readonly do: 'outage' };

/** The number of the run selects one of these. */
type Delays = readonly number[];

/** Its result, or the field `origin` of its error, is `path@run:try`. */
export interface Step {
  readonly do: 'step';
  readonly name: string;
  /** It has another key than {@link Program.hasKeys} gives it. */
  readonly hasNewKey?: boolean;
  /** The body begins with this pause. */
  readonly delaysMs: Delays;
  readonly body: Block;
  /** So many tries fail at their end. */
  readonly failures: number;
  /** The body ends with `RetryLater`, unless it has ended in an earlier run. */
  readonly isBusy?: boolean;
  /** The body does not read the number of its try. It counts as try 2 once it has ended. */
  readonly ignoresTry?: boolean;
  /** 0: no retry policy. */
  readonly maxAttempts: number;
  /** The step has no option `retry`, so `maxAttempts` does not apply. */
  readonly hasDefaultRetry?: boolean;
  readonly backoffMs: number;
  /** 0: no timeout. */
  readonly timeoutMs: number;
  /** Its error is always a fact. With this flag, the error also goes to the next `try`. */
  readonly rethrows: boolean;
}

/** A step that succeeds at once, with its name as its label. */
export function plainStep(name: string, changes: Partial<Step> = {}): Instruction {
  const once = { failures: 0, maxAttempts: 0, backoffMs: 1, timeoutMs: 0, rethrows: false };
  return { do: 'step', name, label: name, delaysMs: [0], body: [], ...once, ...changes };
}

/** Catches the error of a step or a request, reacts, and ends the handler with an error. */
export interface Rescue {
  readonly do: 'rescue';
  readonly call: Instruction;
  readonly catch: Block;
  readonly throws: 'same' | 'own' | 'permanent';
}

/** Concurrent branches. Their paths have a `?` if the handler may go on without them. */
export interface Join {
  readonly do: 'allSettled' | 'all' | 'race';
  readonly branches: readonly Block[];
  /** Whether the remaining branches are cancelled. Otherwise they run until their scope ends. */
  readonly cancels: boolean;
  /** The size of the semaphore that the branches share. */
  readonly permits?: number;
}

/** One line of an interpreter's output, or the arrival of a sub-task. */
export interface Note {
  readonly task: string;
  /** From 1. */
  readonly run: number;
  /** The execution of a step's body, as `path@run:try`; empty for the handler. */
  readonly scope: string;
  readonly path: string;
  /**
   * The `value` of a `fact` is the outcome, that of a `chunk` is its text, and that of `expects` is the name of an input.
   * A handler or a body `stops` in any way, and a sub-task `finishes` unless it is cancelled. An `outage` fails.
   * The others are effects, whose value is their key: a body `begins` or `ends`, and a `subtask` arrives.
   */
  readonly kind:
    | 'fact'
    | 'chunk'
    | 'expects'
    | 'stops'
    | 'finishes'
    | 'outage'
    | 'begins'
    | 'ends'
    | 'subtask';
  readonly value: string;
  /** The facts of the branch, with the new one. For `begins`: those of the caller at the call. */
  readonly facts: readonly string[];
  /** Set by the trial, if the broker no longer got the writes of the run. */
  readonly followsCrash?: boolean;
}

/** Everything that was seen of one task. */
export interface Evidence {
  readonly program: Program;
  /** The other code that may have run. */
  readonly edited: Program | undefined;
  readonly notes: Note[];
  readonly questions: string[];
  /** The output that the reader has at the end. */
  readonly chunks: string[];
  readonly warnings: string[];
  /** Unplanned failures of attempts or of the task. */
  readonly failures: string[];
  readonly replays: ('replay' | 'confirmed replay')[];
  /** The last run before each replay, except a replay from a step. */
  readonly deadRuns: number[];
  /** The run that has completed the task; 0 if none has. */
  lastRun: number;
}
