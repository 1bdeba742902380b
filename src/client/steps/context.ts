/** The public types of steps and waits. */
import type { Upload } from '../values/upload.ts';
import type { JsonSchema, Schema, StandardSchema } from '../values/schema.ts';
import type { Role } from './call-name.ts';
import type { ROLE } from './outages.ts';
import type { StepDefaults } from './retry-policy.ts';

/** The option of a step whose chunks an adapter emits again in each run, so that the SDK does not repeat them. */
export const OWN_OUTPUT = Symbol.for('agenthub.ownOutput');

/** The calls of a handler that its task's journal records. */
export interface StepContext {
  /**
   * Runs `body` and records its result, or returns the result that an earlier run of the handler has recorded. A step
   * that was cut off runs again, with the same idempotency key. Every run gets the result as it is stored: text, bytes or
   * parsed JSON.
   *
   * ```ts
   * const summary = await context.step('summarize', () => summarize(task.text()), { retry: true });
   * ```
   *
   * A step is identified by its name and its `key` or, without a key, by the number of earlier calls with that name.
   *
   * Steps may run concurrently and inside other steps. `emit`, `reportCost`, `request` and `publish` inside the body
   * belong to the step. A body that returns a generator or an async iterable emits its items, like a handler.
   *
   * @throws StepError if the body has thrown. With `retry`, the error comes after the last try, and every later run gets
   * it again. With `retry: false`, an error that ends the attempt makes the step run again in the next one, unless
   * other steps have followed the error.
   * @throws HubError `exhausted` if the budget has no room for `cost`; `invalid` if
   * the result can't be stored or does not match its schema, in which case the task fails even if the error is caught.
   */
  readonly step: {
    <Accepted, Parsed>(
      name: string,
      body: StepBody<NoInfer<Accepted>>,
      options: StepOptions & { readonly result: StandardSchema<Accepted, Parsed> },
    ): Promise<Parsed>;
    <Result>(name: string, body: StepBody<Result>, options?: StepOptions): Promise<Stored<Result>>;
  };
  /**
   * Asks a question, and returns its answer. Waits combine with each other, with steps and with sub-tasks, and work inside
   * a step. When the handler only waits, the task is suspended, and its pending calls throw to end the handler. The next
   * run gets the answer at the call with an equal question.
   *
   * @param question text, bytes or a JSON-serializable value
   * @throws AnswerTimeout after `timeoutMs`; HubError `cancelled` after an abort of `signal`.
   */
  readonly ask: <Answer extends Schema = JsonSchema>(
    question: unknown,
    options: AskOptions<Answer> & { readonly answer: Answer },
  ) => Promise<ValueOf<Answer>>;
  /** Like {@link ask}, but returns the next input with this name, which may have arrived before the call. */
  readonly receive: <Answer extends Schema = JsonSchema>(
    name: string,
    options?: AskOptions<Answer>,
  ) => Promise<ValueOf<Answer>>;
  /**
   * Sleeps for `ms` milliseconds, at most ten years, and needs no worker meanwhile. Ends the handler and throws as
   * {@link ask} does. `Hub.wake` ends the sleep early.
   */
  readonly sleep: (ms: number, options?: SleepOptions) => Promise<void>;
  /**
   * Takes all inputs with this name that have arrived, oldest first, without waiting for one. Later runs get the same list.
   * An input that does not match the schema is skipped, with a warning.
   */
  readonly takeInputs: <Answer extends Schema = JsonSchema>(
    name: string,
    options?: TakeOptions<Answer>,
  ) => Promise<ValueOf<Answer>[]>;
}

/** The work of a step. */
export type StepBody<Result = unknown> = (
  step: RunningStep,
) => Produced<Result> | PromiseLike<Produced<Result>>;

type Produced<Result> = Generator<unknown, Result> | AsyncGenerator<unknown, Result> | Result;

/** What the body of a step knows about its step. */
export interface RunningStep {
  /** The same in every run of this step, and unique otherwise. Pass it to services that have side effects. */
  readonly idempotencyKey: string;
  /** The number of this try, from 1. Always 1 without `retry`. If a try reads it, the next one may make other inner calls. */
  readonly attempt: number;
  /** Whether an error of this try is final. Always false without `retry`. */
  readonly isLastAttempt: boolean;
  /** Aborted when this try exceeds `timeoutMs`, or the task is aborted. */
  readonly signal: AbortSignal;
}

/** Options of `context.step`. */
export interface StepOptions extends StepDefaults {
  /** Identifies the step among those with its name. Set it if their order may differ between runs. At most 256 bytes. */
  readonly key?: string | undefined;
  /**
   * The estimated cost. It is reserved in the budget and in the throttles before the body runs, and counts as reported
   * unless the body calls `reportCost`. A try that a service refuses before any output, as with the status 429, costs 0.
   */
  readonly cost?: number | undefined;
  /** Parses the stored result in every run. A plain JSON Schema has no effect. */
  readonly result?: Schema | undefined;
  /** @internal Only for the adapters of frameworks. */
  readonly [ROLE]?: Role | undefined;
  /** @internal */
  readonly [OWN_OUTPUT]?: boolean | undefined;
}

/** Options of `context.suspend`, and of each wait that takes an input. */
export interface SenderOptions {
  /**
   * Who may answer: `requester`, or patterns like the `who` of an access rule, such as `group:clerks`. A pattern that begins
   * with `!` excludes. Default: whoever has `manage` on the mailbox; without a policy, every agent.
   */
  readonly answerers?: readonly string[] | undefined;
}

/** Options of `context.ask` and `context.receive`. */
export interface AskOptions<Answer extends Schema = Schema> extends SenderOptions {
  /** The schema of the answer. The broker refuses other answers. `ask` requires it; `{}` accepts any text, JSON or bytes. */
  readonly answer?: Answer | undefined;
  /** Milliseconds until the call throws `AnswerTimeout`, at most ten years. May be negative. Default: no limit. */
  readonly timeoutMs?: number | undefined;
  /** Withdraws the wait. A timer of the process does not survive a suspension, so use `timeoutMs` for a time limit. */
  readonly signal?: AbortSignal | undefined;
}

/** Options of `context.takeInputs`. */
export interface TakeOptions<Answer extends Schema = Schema> extends SenderOptions {
  /** Parses each input. A plain JSON Schema has no effect. */
  readonly answer?: Answer | undefined;
}

/** Options of `context.sleep`. */
export interface SleepOptions {
  /** Identifies the sleep. Default: the number of earlier sleeps without a key. */
  readonly key?: string | undefined;
  /** Withdraws the sleep. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * The type of a step's result after it was stored. For example, a `Date` becomes a string. A small bigint stays one only
 * with the option `result: z.bigint()`; otherwise the task fails, as it does for the getter of a class.
 */
export type Stored<Result> = Result extends Buffer ? Buffer : StoredPart<Result>;

type StoredPart<Result> = Result extends Uint8Array | Upload
  ? Uint8Array
  : Result extends { toJSON(): infer Json }
    ? Json
    : Result extends AsyncIterable<unknown>
      ? undefined
      : Result extends object
        ? { [Key in keyof Result]: StoredPart<Result[Key]> }
        : Result;

type ValueOf<Answer> = [Answer] extends [StandardSchema<unknown, infer Parsed>] ? Parsed : unknown;
