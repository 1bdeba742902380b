/** The options of `durable`. Pure. */
import {
  checkHandler,
  checkOptionNames,
  checkTimeout,
  invalidField,
  optionNames,
  shortName,
} from '../base/checks.ts';
import { checkedAnswerers } from '../steps/waits/answerers.ts';
import type { Answerers } from './approvers.ts';
import type { ModelResponse } from './response.ts';
import type { ErrorClass } from './stored-errors.ts';

/** The tokens of one model call. */
export interface ModelUsage {
  /** Includes the cached tokens. */
  readonly inputTokens: number;
  readonly outputTokens: number;
  readonly cachedInputTokens: number;
  /** The usage as the provider's package has reported it. */
  readonly raw: ModelResponse['usage'];
}

/** What an agent emits: its text, all parts of its message as chunks of the UI message stream, or nothing. */
export type Output = 'text' | 'parts' | 'none';

/** The third argument of `durable`. */
export interface DurableOptions {
  /** Identifies a run among the concurrent runs of an agent. Default: its prompt, and then the order of starting. */
  readonly key?: string | undefined;
  /**
   * The task's own state, whose changes by tools are stored and restored: `true` for all fields of `runtimeContext` and of
   * the contexts in `toolsContext`, a list with the names of such fields, or an object that the tools refer to.
   * With `false`, changes to the contexts are not looked for.
   */
  readonly state?: boolean | readonly string[] | object | undefined;
  /** The cost of a call, from the model's id and the usage. A fraction is rounded up. Default: input plus output tokens. */
  readonly cost?: ((model: string, usage: ModelUsage) => number) | undefined;
  /**
   * A stream fails after so many milliseconds of silence within its text. Elsewhere the model may be thinking, and has five
   * times as long. Each failure of a call doubles these limits, at most three times. Default: 120 s. May be `Infinity`.
   */
  readonly stallTimeoutMs?: number | undefined;
  /** Whether a stream without a finish reason counts as cut. Pass false for a server that never sends one. Default: true. */
  readonly requiresFinishReason?: boolean | undefined;
  /**
   * What the agent emits to all readers of the task. Default: `none`. The agents in its tools don't inherit this option.
   * Inside `uiStreamHandler`, an agent never emits anything itself.
   */
  readonly output?: Output | undefined;
  /** When `generateText` requests a stream for an agent that emits. `auto`: only for the turn of a chat. Default: `always`. */
  readonly stream?: 'always' | 'auto' | undefined;
  /** Who may approve tool calls, also those of agents inside tools. Default: as for `ask`. */
  readonly answerers?: Answerers | undefined;
  /** Your own classes of errors that tools or models throw, so that `instanceof` also holds for a recorded error. */
  readonly errors?: readonly ErrorClass[] | undefined;
}

const NAMES = optionNames<DurableOptions>({
  key: true,
  state: true,
  cost: true,
  stallTimeoutMs: true,
  requiresFinishReason: true,
  errors: true,
  answerers: true,
  output: true,
  stream: true,
});

const CHOICES = {
  output: ['text', 'parts', 'none'],
  stream: ['always', 'auto'],
};

/** @throws HubError `invalid`, naming the field. */
export function checkOptions(options: DurableOptions): void {
  checkOptionNames(options, NAMES);
  const { key = '', state = false, cost, stallTimeoutMs, errors = [], answerers } = options;
  shortName(key, 'key');
  for (const [name, choices] of Object.entries(CHOICES))
    if (![undefined, ...choices].includes(options[name as keyof typeof CHOICES]))
      throw invalidField(name, `must be ${choices.slice(0, -1).join(', ')} or ${choices.at(-1)}`);
  if (answerers !== undefined && typeof answerers !== 'function') checkedAnswerers(answerers);
  if (cost !== undefined) checkHandler(cost, 'cost');
  checkTimeout(stallTimeoutMs, 'stallTimeoutMs');
  if (stallTimeoutMs === 0) throw invalidField('stallTimeoutMs', 'must be above 0; Infinity turns it off');
  if (!isListOf(errors, 'function')) throw invalidField('errors', 'must be a list of classes');
  // An empty list is more likely the state itself than a list of names.
  const isNames = isListOf(state, 'string') && state.length > 0;
  if (typeof state !== 'boolean' && !isNames && Object.prototype.toString.call(state) !== '[object Object]')
    throw invalidField('state', 'must be a boolean, a list of field names, or an object such as { cart }');
}

function isListOf(value: unknown, type: string): value is unknown[] {
  return Array.isArray(value) && value.every((item) => typeof item === type);
}
