/**
 * The protocol between the scenarios and the driver program of each SDK: one JSON object per line. A driver reads
 * {@link Call}s from standard input, runs them concurrently, writes {@link Output} to standard output, and exits when
 * its input ends. Drivers only translate to the public API of their SDK; all assertions are in the scenarios.
 */
import type { OnChange } from '../../../src/client/steps/handler-options.ts';

/** An error for a handler to throw, built from the idioms of each language. */
export interface ErrorSpec {
  /**
   * `quota` is the driver's own class `QuotaError`. `group` is an AggregateError, an ExceptionGroup or `errors.Join`.
   * `cancellation` is what a cancelled sibling fails with.
   */
  readonly kind: 'quota' | 'permanent' | 'later' | 'group' | 'cancellation';
  readonly message?: string;
  /** The delay of `later`. */
  readonly ms?: number;
  readonly cause?: ErrorSpec;
  readonly members?: readonly ErrorSpec[];
}

/**
 * Values that JSON encoders tend to change. Each is placed at `items[1].score` of an object. `invalid-text` is the lone
 * surrogate U+D800, or invalid UTF-8 in Go.
 */
export type BadValue = 'nan' | 'invalid-text' | 'cycle';

/** A chunk of output, a question, an input or a saved state: text, a value that is sent as JSON, or bytes in hex. */
export type ContentSpec = { readonly text: string } | { readonly json: unknown } | { readonly hex: string };

/**
 * A type with a validator. `slot` is a text that is valid until the gate with that name is opened. `price` is `{ amount }`, and
 * divides the amount by 100.
 */
export type ValueType = 'slot' | 'price';

/**
 * One instruction of a handler. The payload of each task is a list of them, and every worker has the same handler.
 * The body of a durable step and a branch of `parallel` are such lists, too. A `return…` ends only its own list.
 */
export type Step =
  | JournalStep
  | { readonly do: 'progress'; readonly text: string }
  /** Writes an event with this text. */
  | { readonly do: 'emit'; readonly text: string }
  /** Waits until the gate with this name is opened, even if the task is aborted. */
  | { readonly do: 'awaitGate'; readonly text: string }
  | { readonly do: 'awaitAbort' }
  /** Reads the URL in `text` with the language's own HTTP client. Throws unless the whole response is a success. */
  | { readonly do: 'fetch'; readonly text: string }
  /** Goes on at once. When the gate with this name is opened, shortens the time limit of the attempt to 1 ms. */
  | { readonly do: 'expireAtGate'; readonly text: string }
  /** Requests sub-tasks concurrently, in the way that the SDK documents, and waits for all of them. */
  | { readonly do: 'request'; readonly tasks: readonly TaskSpec[] }
  /**
   * Requests a child of the running task, and waits for it. An error ends the handler, wrapped in a `quota` error. With
   * `forward`, the handler returns the result object. Otherwise the child's id is noted. `answers` is as in
   * {@link Operations.request}.
   */
  | {
      readonly do: 'delegate';
      readonly task: TaskSpec;
      readonly key?: string;
      readonly forward?: boolean;
      readonly inheritFairnessKey?: boolean;
      readonly answers?: Readonly<Record<string, ContentSpec>>;
    }
  | { readonly do: 'throw'; readonly error: ErrorSpec }
  /** Throws or panics in a function named `explode`. */
  | { readonly do: 'crash' }
  | { readonly do: 'return'; readonly value: unknown }
  | { readonly do: 'returnBadValue'; readonly badValue: BadValue }
  /** Emits the chunks in order. An error ends the step, and also the handler unless `ignoreError` is set. */
  | { readonly do: 'output'; readonly chunks: readonly ContentSpec[]; readonly ignoreError?: boolean }
  /** Saves the state, and waits until it is durable. */
  | { readonly do: 'save'; readonly state: ContentSpec }
  /** Suspends the task, unless the task already has more than `inputs` inputs. */
  | {
      readonly do: 'suspend';
      readonly inputs: number;
      readonly question: ContentSpec;
      readonly state?: ContentSpec;
      readonly answerers?: readonly string[];
    }
  /** Runs the steps as part of the handler if the attempt and the number of inputs match. An omitted one matches. */
  | {
      readonly do: 'when';
      readonly attempt?: number;
      readonly inputs?: number;
      readonly steps: readonly Step[];
    }
  /** Returns `{ state, inputs }`: the saved state as a {@link ContentSpec} or null, and a list of those. */
  | { readonly do: 'returnContinuation' };

/**
 * The instructions for durable steps and waits. Each execution of a list has its own notes, which are JSON values. No
 * value is noted as null. The scenarios note no bytes.
 */
export type JournalStep =
  /** Runs a durable step whose body is `steps`, and notes its result. */
  | {
      readonly do: 'step';
      readonly name: string;
      readonly key?: string;
      readonly cost?: number;
      /** Sets the SDK's policy for outages, with two tries, a back-off of 1 ms, and this duration unless it is 0. */
      readonly outageMs?: number;
      /** Makes the step as an adapter would. Go has no adapters. */
      readonly role?: 'model' | 'framework';
      readonly type?: ValueType;
      readonly steps: readonly Step[];
    }
  /** Runs `steps`, and notes their value. After a `StepError`, runs `undo`, and throws the error again. Not in Go. */
  | { readonly do: 'compensate'; readonly steps: readonly Step[]; readonly undo: readonly Step[] }
  /**
   * Runs the lists concurrently, and waits until all have ended. Notes the list of their return values. If branches fail,
   * the error of the first one in the list is thrown.
   */
  | { readonly do: 'parallel'; readonly branches: readonly (readonly Step[])[] }
  /**
   * Runs `steps` as a list, and notes its return value. Catches only two errors: it notes a `StepError` as
   * `{ step, message }` with the step's name and the original message, and a timeout of an answer as `'timeout'`.
   */
  | { readonly do: 'try'; readonly steps: readonly Step[] }
  /**
   * Runs an empty step, and then `steps` as if the body of that step had left them running. Notes their return value, or
   * `'precondition'` after an error with that code.
   */
  | { readonly do: 'inEndedStep'; readonly steps: readonly Step[] }
  /** Notes the answer. With `boolean`, the answer has the language's boolean type, and thus a schema. */
  | {
      readonly do: 'ask';
      readonly text: string;
      readonly boolean?: boolean;
      readonly type?: 'slot';
      readonly timeoutMs?: number;
    }
  /**
   * Waits with the sender, and notes `[value, answeredBy, onBehalfOf, atMs]` for each input. `name` is the question or the
   * input's name. The variable `ANSWERERS` of the driver, a list in JSON, replaces `answerers`.
   */
  | {
      readonly do: 'restricted';
      readonly wait: 'ask' | 'receive' | 'take';
      readonly name: string;
      readonly answerers?: readonly string[];
    }
  /** Notes the untyped input. */
  | { readonly do: 'receive'; readonly name: string; readonly timeoutMs?: number }
  | { readonly do: 'sleep'; readonly ms: number; readonly key?: string }
  | { readonly do: 'reportCost'; readonly cost: number }
  /** Notes the idempotency key of the innermost step. */
  | { readonly do: 'noteKey' }
  /** Returns the notes of this list. */
  | { readonly do: 'returnNotes' };

/** A task to publish or request. */
export interface TaskSpec {
  readonly mailbox: string;
  readonly id?: string;
  readonly steps?: readonly Step[];
  /** Replaces the steps as the payload. */
  readonly badValue?: BadValue;
  readonly keepResult?: boolean;
  readonly maxRunMs?: number;
  readonly maxAttempts?: number;
  readonly retain?: boolean;
  readonly ttlMs?: number;
  readonly cost?: number;
  readonly budget?: number;
  readonly fairnessKey?: string;
  readonly serialKey?: string;
}

/** How a requested task has ended. */
export interface TaskEnd {
  readonly outcome: string;
  readonly executor: string;
  readonly attempts: number;
  readonly error: string;
  /** The decoded result; null if there is none. */
  readonly value: unknown;
  /** The messages of the progress reports that arrived before the result. Each is also an event, `<agent>: <message>`. */
  readonly progress: readonly string[];
}

/** A task as an SDK reports it. */
export interface TaskSummary {
  readonly id: string;
  readonly state: string;
  readonly executor: string;
  readonly deadError: string;
  readonly deadStack: string;
}

/**
 * An event of a task's stream. `value` is the decoded result; null if there is none. An optional field is omitted if it
 * is empty or false. Python's kinds are converted to these spellings.
 */
export type EventSummary = { readonly number: number } & (
  | {
      readonly kind: 'output';
      readonly content: ContentSpec;
      readonly step?: string | undefined;
      readonly repeated?: true | undefined;
    }
  | {
      readonly kind: 'question';
      readonly content: ContentSpec;
      /** Parsed. */
      readonly schema?: unknown;
      readonly inputName?: string | undefined;
    }
  | {
      readonly kind: 'input' | 'earlyInput';
      readonly content: ContentSpec;
      readonly name?: string | undefined;
      readonly timedOut?: true | undefined;
    }
  | { readonly kind: 'step'; readonly name: string; readonly state: 'succeeded' | 'failed' | 'discarded' }
  | { readonly kind: 'wait' | 'subtaskQuestionClosed' }
  | { readonly kind: 'subtaskQuestion'; readonly content: ContentSpec; readonly mailbox: string }
  | { readonly kind: 'attempt'; readonly attempt: number }
  | {
      readonly kind: 'end';
      readonly outcome: string;
      readonly error: string;
      readonly value: unknown;
      readonly incomplete: boolean;
    }
);

/** What a loop over a stream has read. Each event is also an event of the driver, `<agent>: event <number>`. */
export interface StreamSummary {
  readonly events: readonly EventSummary[];
  /** The joined text that the stream offers after the loop. */
  readonly text: string;
}

/** An entry of the list of a task's steps. `cost` and `result` are null if there is none. */
export interface StepSummary {
  readonly id: string;
  readonly kind: 'step' | 'ask' | 'receive' | 'sleep';
  readonly name: string;
  readonly state: 'succeeded' | 'failed' | 'waiting' | 'timedOut';
  readonly cost: number | null;
  readonly result: ContentSpec | null;
}

/** An ended task, as the history reports it. `value` is the decoded result; null if there is none. */
export interface RecordSummary {
  readonly id: string;
  readonly outcome: string;
  readonly executor: string;
  readonly attempts: number;
  readonly value: unknown;
}

/** What an erasure selects. */
export type ErasureSpec =
  | { readonly task: { readonly mailbox: string; readonly id: string } }
  | { readonly contextId: string }
  | { readonly header: { readonly name: string; readonly value: string } };

/** The status of an erasure. `isDeleted` says whether it has the time of the deletion. */
export interface ErasureSummary {
  readonly id: string;
  readonly selects: string;
  readonly dryRun: boolean;
  readonly state: string;
  readonly tasks: number;
  readonly unfinished: number;
  readonly isDeleted: boolean;
}

/** The operations of a driver, on the connection of {@link Call.agent}. */
export interface Operations {
  /**
   * Returns when the broker has accepted the connection. An omitted address is left to the environment. `timeoutMs`
   * limits each `publish` and `request` of the connection.
   */
  connect(args: {
    readonly address?: string;
    readonly namespace?: string;
    readonly timeoutMs?: number;
  }): null;
  close(args: object): null;
  work(args: {
    readonly mailbox: string;
    readonly concurrency: number;
    /** The default of the handler's steps. */
    readonly retry?: boolean;
    readonly onChange?: OnChange;
    /** The payload has a type that is valid until the gate with the name of the mailbox is opened. */
    readonly checksInput?: boolean;
  }): null;
  /** Stops the worker of one mailbox, and returns when its handlers have finished. */
  stop(args: { readonly mailbox: string }): null;
  /** Returns whether the task was a duplicate; null means unknown. */
  publish(args: { readonly task: TaskSpec }): boolean | null;
  publishBatch(args: { readonly tasks: readonly TaskSpec[] }): (boolean | null)[];
  /**
   * With `answers`, the request has a callback for questions. The callback writes the event `<agent>: <question's text>`
   * and returns the entry for that text. Without an entry, it throws a `quota` error with the message `no answer`.
   */
  request(args: {
    readonly task: TaskSpec;
    readonly answers?: Readonly<Record<string, ContentSpec>>;
  }): TaskEnd;
  /** Publishes a task, and reads its events to the end. */
  stream(args: { readonly task: TaskSpec }): StreamSummary;
  /** Reads the events of an existing task after a cursor. Leaves the loop after `limit` events. */
  events(args: {
    readonly mailbox: string;
    readonly id: string;
    readonly after?: number;
    readonly limit?: number;
  }): StreamSummary;
  /** `question` is the event number of the question. Returns whether the input was a duplicate. */
  answer(args: {
    readonly mailbox: string;
    readonly id: string;
    readonly content: ContentSpec;
    readonly inputId?: string;
    readonly onBehalfOf?: string;
    readonly question?: number;
    readonly name?: string;
  }): boolean;
  /** Ends the sleep of a task. */
  wake(args: { readonly mailbox: string; readonly id: string }): null;
  /** Lists the steps and the waits of a task. */
  steps(args: { readonly mailbox: string; readonly id: string }): StepSummary[];
  /** Gets a task, and returns its question with the event number; null if it has none. */
  getQuestion(args: {
    readonly mailbox: string;
    readonly id: string;
  }): { readonly number: number; readonly content: ContentSpec } | null;
  /** Gets a task with its record from the history; null if there is no record. */
  getRecord(args: { readonly mailbox: string; readonly id: string }): RecordSummary | null;
  /** Searches the history, and reads all pages. */
  search(args: {
    readonly mailbox: string;
    readonly states?: readonly ('succeeded' | 'failed')[];
    readonly text?: string;
    readonly pageSize: number;
  }): RecordSummary[];
  /** Returns whether the task was cancelled. */
  cancel(args: { readonly mailbox: string; readonly id: string }): boolean;
  getTask(args: { readonly mailbox: string; readonly id: string }): TaskSummary | null;
  listTasks(args: {
    readonly mailbox: string;
    readonly states: readonly ('queued' | 'suspended' | 'dead')[];
    readonly pageSize: number;
  }): TaskSummary[];
  /** Returns the agents that are attached to a mailbox. */
  listAgents(args: { readonly mailbox: string }): string[];
  /** Without `until`, the SDK's default applies. */
  erase(args: {
    readonly selector: ErasureSpec;
    readonly dryRun?: boolean;
    readonly until?: 'started' | 'done';
  }): ErasureSummary;
  /** Waits until the erasure is done. */
  waitForErasure(args: { readonly id: string }): ErasureSummary;
  getErasure(args: { readonly id: string }): ErasureSummary | null;
  listErasures(args: object): ErasureSummary[];
  openGate(args: { readonly name: string }): null;
}

/** A line to a driver. */
export type Call = {
  [Op in keyof Operations]: {
    readonly call: number;
    readonly agent: string;
    readonly op: Op;
    readonly args: Parameters<Operations[Op]>[0];
  };
}[keyof Operations];

/** A line from a driver: the value or the error message of a call, or an event. */
export interface Output {
  readonly call?: number;
  readonly value?: unknown;
  readonly error?: string;
  readonly event?: string;
}

/** Encodes a line. Escapes the Unicode line separators, at which `node:readline` would split it. */
export function lineOf(message: object): string {
  const json = JSON.stringify(message).replaceAll('\u2028', '\\u2028').replaceAll('\u2029', '\\u2029');
  return `${json}\n`;
}
