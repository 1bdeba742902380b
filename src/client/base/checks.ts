import { capabilityMailbox, capabilityOf } from '../../core/mailbox-name.ts';
import { closest } from '../../std/did-you-mean.ts';
import { HubError, messageOf } from '../../std/errors.ts';
import { MAX_NAME_BYTES } from '../../wire/native/streams/step-events.ts';

/** The largest count, and the longest time in milliseconds, that fits into a field of the protocol. */
const MAX_UINT32 = 0xffff_ffff;

/** Why each of these options was removed. */
const REMOVED_OPTIONS = new Map([
  ['defaults', 'its behaviour is now the only one'],
  ['hookErrors', "'final' is now the only behaviour"],
]);

/** An `invalid` error that names the field. */
export function invalidField(field: string, what: string): HubError {
  return new HubError('invalid', `${field} ${what}`, { field });
}

/** The names of all options in `T`, for {@link checkOptionNames}. */
export function optionNames<T>(all: Readonly<Record<keyof T & string, true>>): ReadonlySet<string> {
  return new Set(Object.keys(all));
}

/**
 * Refuses unknown options: in JavaScript, a misspelt one would be ignored. `owner` prefixes the field, such as `task`.
 *
 * @throws HubError `invalid`, naming the option and the closest known one.
 */
export function checkOptionNames(options: object, known: ReadonlySet<string>, owner = ''): void {
  if (typeof options !== 'object' || options === null)
    throw invalidField(owner || 'options', `must be an object, not ${messageOf(options)}`);
  for (const given in options) {
    if (known.has(given)) continue;
    const reason = owner === '' && REMOVED_OPTIONS.get(given);
    if (reason)
      throw new HubError('invalid', `\`${given}\` was removed, because ${reason}; remove the argument`, {
        field: given,
      });
    const suggestion = closest(given, known);
    const hint =
      suggestion === undefined ? `the options are ${[...known].join(', ')}` : `did you mean ${suggestion}?`;
    const field = owner === '' ? given : `${owner}.${given}`;
    throw new HubError('invalid', `unknown option "${field}"; ${hint}`, { field });
  }
}

/** Checks that a task is an object, and not the name of its mailbox. @throws HubError `invalid`. */
export function checkIsTask(task: unknown): void {
  if (typeof task !== 'object' || task === null)
    throw invalidField('task', "must be an object, such as { capability: 'summarize' }");
}

/** Checks that a value is an array. @throws HubError `invalid`, naming the field. */
export function checkList(value: unknown, field: string, items: string): void {
  if (!Array.isArray(value)) throw invalidField(field, `must be a list of ${items}`);
}

/** Checks that a value is a string. @throws HubError `invalid`, naming the field. */
export function text(value: unknown, field: string): string {
  if (typeof value !== 'string') throw invalidField(field, 'must be text');
  return value;
}

/** Checks a name, an id or other text, which must survive UTF-8 encoding. @throws HubError `invalid`, naming the field. */
export function name(value: unknown, field: string): string {
  const given = text(value, field);
  if (!given.isWellFormed())
    throw invalidField(field, 'must be well-formed Unicode; it may have been cut within a character');
  return given;
}

/** Checks that all names and values of headers can be sent. @throws HubError `invalid`, naming the header. */
export function checkHeaders(headers: unknown, field: string): void {
  if (headers === undefined || headers === null) return;
  // The entries of a Map or of `Headers` are not properties, and would be dropped.
  if (typeof headers !== 'object' || Symbol.iterator in headers)
    throw invalidField(
      field,
      'must be a plain object; Object.fromEntries() converts a Map, Headers or a list of pairs',
    );
  for (const key in headers) {
    const header = `${field}.${key.toWellFormed()}`;
    name(key, header);
    name(headers[key as keyof typeof headers], header);
  }
}

/**
 * The mailbox of a capability.
 *
 * @throws HubError `invalid`, naming the field, also if the value already has the `type:` prefix. Users copy that from
 * the command line, and `type:type:summarize` would have no worker.
 */
export function mailboxFor(capability: unknown, field: string): string {
  const word = name(capability, field);
  if (capabilityOf(word) !== '')
    throw invalidField(field, `must not start with "type:"; use ${capabilityOf(word)}`);
  return capabilityMailbox(word);
}

/**
 * Checks that a handler is a function; otherwise every task would fail. @throws HubError `invalid`, naming the field.
 */
export function checkHandler(value: unknown, field = 'handler'): void {
  if (typeof value !== 'function') throw invalidField(field, 'must be a function');
}

/** Checks for an AbortSignal, which is easily confused with its AbortController. @throws HubError `invalid`. */
export function checkSignal(value: unknown, field: string): void {
  if (value === undefined || value === null) return;
  if (typeof value === 'object' && 'aborted' in value && 'addEventListener' in value) return;
  throw invalidField(field, 'must be an AbortSignal; an AbortController has it as its `signal`');
}

/**
 * The position of a value among the choices, from 1; 0 if it is undefined. @throws HubError `invalid`, naming the
 * field.
 */
export function enumNumber<T extends string>(
  choices: readonly T[],
  value: T | undefined,
  field: string,
): number {
  if (value === undefined) return 0;
  const index = choices.indexOf(value);
  if (index < 0) throw invalidField(field, `must be one of ${choices.join(', ')}`);
  return index + 1;
}

/** Checks a count; 0 if it is undefined. @throws HubError `invalid`, naming the field. */
export function count(value: number | undefined, field: string, min = 0, max = MAX_UINT32): number {
  if (value === undefined) return 0;
  if (!Number.isInteger(value) || value < min || value > max)
    throw invalidField(field, `must be a whole number from ${min} to ${max}`);
  return value;
}

/** Checks a timeout in milliseconds; `Infinity` means no limit. @throws HubError `invalid`, naming the field. */
export function checkTimeout(value: unknown, field: string): void {
  if (value === undefined || (typeof value === 'number' && value >= 0)) return;
  throw invalidField(field, `must be milliseconds, not ${messageOf(value)}`);
}

/** Checks a time in Unix milliseconds. @throws HubError `invalid`, naming the field. */
export function time(value: number, field: string): number {
  if (!(value >= 0 && value <= 8.64e15)) throw invalidField(field, 'must be a Date or milliseconds');
  return Math.floor(value);
}

/** Clamps milliseconds to what the protocol can carry: at most 49 days, and 0 for NaN. */
export function clampMs(ms: number): number {
  return Math.min(MAX_UINT32, Math.max(0, Math.ceil(ms) || 0));
}

/** Checks the name of a step or an input. @throws HubError `invalid`, naming the field. */
export function requiredName(value: unknown, field: string): string {
  if (value === '') throw invalidField(field, 'must not be empty');
  return shortName(value, field);
}

/** Checks a name or a key, which may be empty. @throws HubError `invalid`, naming the field. */
export function shortName(value: unknown, field: string): string {
  const given = name(value, field);
  if (Buffer.byteLength(given) > MAX_NAME_BYTES)
    throw invalidField(field, `must have at most ${MAX_NAME_BYTES} bytes`);
  return given;
}
