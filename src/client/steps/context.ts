/** The public types of steps and waits. */
import type { JsonSchema, Schema, StandardSchema } from '../values/schema.ts';

/** The calls of a handler that its task's journal records. They need feature level 4 on all brokers. */
export interface StepContext {
  /**
   * Runs `body` and records its result, or returns the result that an earlier run of the handler has recorded. A step
   * that was cut off runs again, with the same idempotency key. Every run gets the result as it is stored: text, bytes or
   * parsed JSON.
   *
   * Steps may run concurrently and inside other steps. `emit`, `reportCost`, `request` and `publish` inside the body
   * belong to the step. A body that returns a generator or an async iterable emits its items, like a handler.
   *
   * @param name identifies the step, together with `key` or else with the number of earlier calls that have this name
   * @throws StepError if the body has thrown. If that error ends the attempt, the step runs again in the next one.
   * Otherwise later runs get the same error.
   * @throws HubError `exhausted` if the budget has no room for `cost`; `precondition` if a broker is too old; `invalid` if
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
   * Asks a question, and returns its answer. Without a recorded answer, running steps finish, and then the call suspends
   * the task as `suspend` does. The next run gets the answer at the call with an equal question.
   *
   * @param question text, bytes or a JSON-serializable value
   * @throws AnswerTimeout after `timeoutMs`; HubError `invalid` inside a step; `precondition` if a broker is too old.
   */
  readonly ask: <Answer extends Schema = JsonSchema>(
    question: unknown,
    options?: AskOptions<Answer>,
  ) => Promise<Answered<Answer>>;
  /** Like {@link ask}, but returns the next input with this name, which may have arrived before the call. */
  readonly receive: <Answer extends Schema = JsonSchema>(
    name: string,
    options?: AskOptions<Answer>,
  ) => Promise<Answered<Answer>>;
  /**
   * Sleeps for `ms` milliseconds, at most ten years, and holds no worker meanwhile. Ends the handler and throws as
   * {@link ask} does. `Hub.wake` ends the sleep early.
   */
  readonly sleep: (ms: number, options?: SleepOptions) => Promise<void>;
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
}

/** Options of `context.step`. */
export interface StepOptions {
  /** Identifies the step among those with its name. Set it if their order may differ between runs. At most 256 bytes. */
  readonly key?: string | undefined;
  /**
   * The estimated cost. It is reserved in the budget and in the throttles before the body runs, and counts as reported
   * unless the body calls `reportCost`.
   */
  readonly cost?: number | undefined;
  /** Parses the stored result in every run. A plain JSON Schema has no effect. */
  readonly result?: Schema | undefined;
}

/** Options of `context.ask` and `context.receive`. */
export interface AskOptions<Answer extends Schema = Schema> {
  /** The schema of the answer. The broker refuses other answers. Default: any text, JSON or bytes. */
  readonly answer?: Answer | undefined;
  /** Milliseconds until the call throws `AnswerTimeout`, at most ten years. Default: no limit. */
  readonly timeoutMs?: number | undefined;
}

/** Options of `context.sleep`. */
export interface SleepOptions {
  /** Identifies the sleep. Default: the number of earlier sleeps without a key. */
  readonly key?: string | undefined;
}

/** The type of a step's result after it was stored. For example, a `Date` becomes a string. */
export type Stored<Result> = Result extends Uint8Array
  ? Uint8Array
  : Result extends { toJSON(): infer Json }
    ? Json
    : Result extends AsyncIterable<unknown>
      ? undefined
      : Result extends object
        ? { [Key in keyof Result]: Stored<Result[Key]> }
        : Result;

type Answered<Answer> = [Answer] extends [StandardSchema<unknown, infer Parsed>] ? Parsed : unknown;
