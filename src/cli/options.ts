import type { Argument, Command } from 'commander';
import { InvalidArgumentError, Option } from 'commander';
import type { Clock } from '../std/clock.ts';
import { HubError } from '../std/errors.ts';
import { expandHome } from '../std/system.ts';
import type { ConfigKey } from '../config/keys.ts';
import { describeConfig } from '../config/keys.ts';
import type { Kind } from '../config/kinds.ts';
import { adviceFor, count, duration, flag, size, UNBOUNDED } from '../config/kinds.ts';
import { pathMistake } from '../config/paths.ts';
import { requiredClaims } from '../config/required-claims.ts';

const YEAR_MS = 365 * 86_400_000;
const ISO_TIME = /^(\d{4}-\d\d-\d\d)(?:T\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:\d\d)?)?$/;

/** The events of a task have 32-bit numbers. */
export const MAX_EVENT_NUMBER = 2 ** 32 - 1;

/** Parses the value of an option like a value of the configuration. */
export function parserOf<T>(kind: Kind<T>): (input: string) => T {
  return (input) => {
    const value = kind.parse(input);
    if (value === undefined) throw refusedValue(adviceFor(kind, input));
    return value;
  };
}

/** Parses a path. A shell does not expand the `~` in `--file=~/a.txt`. */
export function parsePathArg(input: string): string {
  const mistake = pathMistake(input);
  if (mistake !== undefined) throw refusedValue(mistake);
  return expandHome(input);
}

function refusedValue(advice: string): InvalidArgumentError {
  return new InvalidArgumentError(`${advice[0]!.toUpperCase()}${advice.slice(1)}.`);
}

/** Parses a whole number from `min` to `max`. */
export function integerParser(min: number, max = 1_000_000): (input: string) => number {
  return parserOf(count(min, max));
}

const durationKind = { ...duration(0, YEAR_MS), hint: 'such as 500ms, 30s, 1h30m or 7d' };

/** Parses a duration to milliseconds. A unit is required, except for 0, because a bare number might mean seconds. */
export function parseDurationArg(input: string): number {
  const bare = input.trim();
  if (Number(bare.replaceAll('_', '')) > 0)
    throw new InvalidArgumentError(`Add a unit: ${bare}s or ${bare}ms.`);
  return parserOf(durationKind)(input);
}

/** An option for a duration, in milliseconds. Its help shows the default, or else an example. */
export function durationOption(flag: string, description: string, fallback?: string): Option {
  const value = fallback === undefined ? '<time, like 30s>' : '<duration>';
  const option = new Option(`${flag} ${value}`, description).argParser(parseDurationArg);
  return fallback === undefined ? option : option.default(parseDurationArg(fallback), fallback);
}

/** Parses a time to Unix milliseconds: ISO 8601, or a duration before now. */
export function pastTimeParser(clock: Clock): (input: string) => number {
  return (input) => {
    const day = ISO_TIME.exec(input)?.[1];
    const ms = Date.parse(input);
    // Date.parse moves 30 February into March.
    if (day !== undefined && ms >= 0 && new Date(day).toISOString().startsWith(day)) return ms;
    // A bare number might mean seconds, or a Unix time.
    const agoMs = /[a-z]/i.test(input) ? durationKind.parse(input) : undefined;
    if (agoMs !== undefined) return Math.floor(clock.now() - agoMs);
    throw new InvalidArgumentError(
      'Use a duration of up to 365d before now, such as 2h, or ISO 8601, such as 2026-12-24T18:00Z.',
    );
  };
}

/** The error for a flag that is used wrongly. `problem` continues a sentence that begins with the flag. */
export function invalidFlag(flag: string, problem: string): HubError {
  return new HubError('invalid', `${flag} ${problem}`, { field: flag });
}

/** Splits a value of `--header`. */
export function headerOf(text: string): [string, string] {
  const at = text.indexOf('=');
  if (at < 1) throw invalidFlag('--header', `must be name=value, not ${text}`);
  return [text.slice(0, at), text.slice(at + 1)];
}

/** Restricts an option or an argument to `words`, which can be typed in any case. */
export function withChoices<T extends Option | Argument>(target: T, words: readonly string[]): T {
  target.choices(words);
  const parseExact = target.parseArg!;
  target.argParser((input, previous: unknown) => {
    const typed = input.trim().toLowerCase();
    return parseExact(words.find((word) => word.toLowerCase() === typed) ?? input, previous);
  });
  return target;
}

/** Parses a size to bytes. */
export const parseSizeArg = parserOf(size(0, UNBOUNDED));

/** Collects the values of an option that can be repeated. */
export function collectValues(input: string, before: readonly string[] = []): readonly string[] {
  return [...before, input];
}

/** The filter `--fairness-key`. An empty value is usually an unset variable, and must not stand for all tasks. */
export function fairnessKeyFilter(description: string): Option {
  return new Option('--fairness-key <key>', description).argParser((input) => {
    if (input === '') throw new InvalidArgumentError('It must not be empty.');
    return input;
  });
}

/** Requires either ids or `--all`, so that omitting the ids does not select all tasks. */
export function checkChoice(ids: readonly string[], all: boolean): void {
  if (ids.length > 0 === all)
    throw new HubError('invalid', 'specify either task ids or --all', { field: '--all' });
}

/** Adds a flag for each configuration key of the broker, grouped by section. Hidden flags are not in the help. */
export function addConfigFlags(command: Command, hidden = false): Command {
  for (const { name, description, keys } of describeConfig()) {
    if (name === 'client') continue;
    command.optionsGroup(name === '' ? 'Options:' : `${name}: ${description}`);
    for (const key of keys) command.addOption(configOption(key).hideHelp(hidden));
  }
  return command;
}

function configOption({ flags, kind, description, default: value }: ConfigKey): Option {
  const names = flags.map((name) => `--${name}`).reverse();
  const argument = kind === flag ? '[yes]' : '<value>';
  const shown = value === '' || kind === flag ? '' : ` (default: ${value})`;
  const option = new Option(`${names.join(', ')} ${argument}`, `${description}${shown}`);
  if (kind !== requiredClaims) return option;
  // A repeated flag must not drop the earlier restriction.
  return option.argParser((input, before?: string) => (before === undefined ? input : `${before},${input}`));
}
