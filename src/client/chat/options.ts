/** The options of `chatHandler`. Pure. */
import {
  checkHandler,
  checkHeaders,
  checkOptionNames,
  count,
  invalidField,
  name,
  optionNames,
} from '../base/checks.ts';
import type { Logger } from '../base/logger.ts';
import type { Payload, TaskInput, TaskResult } from '../tasks/messages.ts';
import type { UiMessage } from './parts/message.ts';
import type { Turn } from './turn.ts';

/** The fields of a turn's task that a back end can't choose. */
const RESERVED_FIELDS = [
  'to',
  'capability',
  'id',
  'payload',
  'contextId',
  'serialKey',
  'ifBusy',
  'retain',
  'repeat',
] as const;

/** Further fields of each turn's task, such as `budget` or `maxAttempts`. */
export type TurnFields = Omit<TaskInput, (typeof RESERVED_FIELDS)[number]>;

/**
 * Options of `chatHandler`.
 *
 * @typeParam Ui the type of the page's messages, such as the AI SDK's `UIMessage`
 */
export interface ChatOptions<Ui = UiMessage> {
  /** The mailbox that answers, such as `type:support`. */
  readonly to: string;
  /**
   * Returns the id of the user who has sent the request, or nothing to refuse it with 401. Chat ids come from the
   * browser, so only this id keeps one user from reading, approving and stopping the turns of another.
   */
  readonly user: (request: Request) => string | null | undefined | Promise<string | null | undefined>;
  /**
   * Whether the page gets all parts of an answer, such as reasoning, tool results and data, and may send attachments and
   * the results of its own tools. Default: false, for only text and approvals.
   */
  readonly parts?: boolean | undefined;
  /**
   * Whether the history omits the messages before the user's last one from an ended turn above 16 KiB. Such a turn can't be run
   * again. Applies only with `parts` and without `payload`. Default: false.
   */
  readonly shorten?: boolean | undefined;
  /** Returns the payload of a turn's task. Default: the text of the new message; with `parts`, the turn for `readTurn`. */
  readonly payload?: ((turn: Turn<Ui>) => Payload | Promise<Payload>) | undefined;
  /** Further fields of each task, such as `budget`, or a function that returns them for a turn. */
  readonly fields?: TurnFields | ((turn: Turn<Ui>) => TurnFields | Promise<TurnFields>) | undefined;
  /** What a new message does to the chat's unfinished turn: cancel it, or wait behind it. Default: `interrupt`. */
  readonly ifBusy?: 'interrupt' | 'queue' | undefined;
  /** Which turn a page resumes. Choose `unfinished` if pages load the ended answers from a database. Default: `latest`. */
  readonly resume?: 'latest' | 'unfinished' | undefined;
  /** Returns what the user reads if a task fails. Default: its `publicError`, or else a fixed sentence. `error` may have secrets. */
  readonly errorText?: ((result: TaskResult) => string) | undefined;
  /** The largest body of a request, which contains the whole conversation. Default: 1 MiB; with `parts`, 32 MiB. */
  readonly maxBodyBytes?: number | undefined;
  /** Gets the errors that are hidden from the user. Default: standard error. */
  readonly logger?: Logger | undefined;
}

const NAMES = optionNames<ChatOptions>({
  to: true,
  user: true,
  parts: true,
  shorten: true,
  payload: true,
  fields: true,
  ifBusy: true,
  resume: true,
  errorText: true,
  maxBodyBytes: true,
  logger: true,
});

/** @throws HubError `invalid`, naming the option. */
export function checkOptions(options: ChatOptions): void {
  checkOptionNames(options, NAMES);
  const { to, user, parts, payload, errorText, fields = {}, ifBusy, resume, maxBodyBytes } = options;
  if (name(to, 'to') === '') throw invalidField('to', 'must be a mailbox, such as type:support');
  checkHandler(user, 'user');
  if (payload !== undefined) checkHandler(payload, 'payload');
  if (errorText !== undefined) checkHandler(errorText, 'errorText');
  checkChoice(parts, 'parts', [true, false]);
  checkChoice(options.shorten, 'shorten', [true, false]);
  checkChoice(ifBusy, 'ifBusy', ['interrupt', 'queue']);
  checkChoice(resume, 'resume', ['latest', 'unfinished']);
  count(maxBodyBytes, 'maxBodyBytes', 1);
  if (typeof fields !== 'function') checkFields(fields);
}

/** @throws HubError `invalid`, naming the field. */
export function checkFields(fields: TurnFields): void {
  if (typeof fields !== 'object' || fields === null)
    throw invalidField('fields', 'must be or return an object');
  const reserved = RESERVED_FIELDS.find((field) => field in fields);
  if (reserved !== undefined)
    throw invalidField(`fields.${reserved}`, "can't be set for the turns of a chat");
  checkHeaders(fields.headers, 'task.headers');
}

function checkChoice(value: unknown, field: string, choices: readonly unknown[]): void {
  if (value !== undefined && !choices.includes(value))
    throw invalidField(field, `must be ${choices.join(' or ')}`);
}
