import type { Command } from 'commander';
import { InvalidArgumentError, Option } from 'commander';
import type { ReceivedTask, TaskInput } from '../../client/index.ts';
import type { OptionName, OptionType, ShownName, TaskOption } from '../../wire/native/tasks/task-options.ts';
import {
  labelOf,
  OPTION_LIST,
  SHOWN_OPTIONS,
  unmetPrerequisite,
} from '../../wire/native/tasks/task-options.ts';
import { durationOption, integerParser, invalidFlag, withChoices } from '../options.ts';
import type { Fields } from '../output/output.ts';

type ShownOptions = Partial<Pick<ReceivedTask, ShownName>>;

/** Adds the flags of the task options. The caller defines the flags of the options that have a structure. */
export function addOptionFlags(command: Command, structured: Partial<Record<OptionName, Option[]>>): void {
  for (const { name, type, flag } of OPTION_LIST)
    for (const each of flag ? [flagOf(type, flag)] : (structured[name] ?? [])) command.addOption(each);
}

/**
 * The task options that the parsed flags set, except for those that have a structure.
 *
 * @throws HubError `invalid` if a flag lacks the flag that it requires.
 */
export function optionsOf(flags: object): TaskInput {
  const values = new Map<string, unknown>(Object.entries(flags));
  const valueOf = (option: TaskOption): unknown => values.get(new Option(flagName(option)).attributeName());
  const unmet = unmetPrerequisite(
    Object.fromEntries(OPTION_LIST.map((option) => [option.name, valueOf(option)])),
  );
  if (unmet) throw invalidFlag(flagName(unmet.option), `requires ${flagName(unmet.required)}`);
  const options = OPTION_LIST.filter(({ flag }) => flag);
  return Object.fromEntries(options.map((option) => [option.input ?? option.name, valueOf(option)]));
}

/** The options of a task as JSON. */
export function optionsView(task: ShownOptions): object {
  const options = SHOWN_OPTIONS.filter(({ name }) => task[name] !== undefined);
  return Object.fromEntries(options.map(({ name }) => [name, task[name]]));
}

/** The options of a task as human-readable fields. */
export function optionFields(task: ShownOptions): Fields {
  const label = (option: TaskOption): string => (option.name === 'cost' ? 'estimate' : labelOf(option));
  return Object.fromEntries(SHOWN_OPTIONS.map((option) => [label(option), task[option.name]]));
}

function flagName({ name, flag }: TaskOption): string {
  return flag?.name ?? `--${name}`;
}

function flagOf(type: OptionType, flag: NonNullable<TaskOption['flag']>): Option {
  const { name, alias, value, allowsEmpty, help } = flag;
  // Commander stores the value under the last name.
  const names = alias === undefined ? name : `${alias}, ${name}`;
  const withValue = (usual: string): Option => new Option(`${names} <${value ?? usual}>`, help);
  switch (type.kind) {
    case 'boolean':
      return new Option(names, help);
    case 'text':
      return allowsEmpty ? withValue('text') : withValue('key').argParser(parseKey);
    case 'integer':
      return withValue('number').argParser(integerParser(type.min, type.max));
    case 'choice':
      return withChoices(withValue('choice'), type.choices);
    case 'duration':
      return durationOption(names, help);
    case 'time':
    case 'structure':
      throw new Error(`${name}: an option of the kind ${type.kind} can't have a flag in the table`);
  }
}

/** An empty key is usually an unset variable, and the task would silently lose its order. */
function parseKey(input: string): string {
  if (input === '') throw new InvalidArgumentError('A key must not be empty.');
  return input;
}
