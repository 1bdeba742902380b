import type { Argument, ErrorOptions } from 'commander';
import { Command as BaseCommand, Option } from 'commander';
import { parsePathArg, withChoices } from './options.ts';

/** The names of the values and arguments that are paths. */
const PATH_NAMES = ['path', 'file', 'folder', 'new-folder'];

/** A command of Commander, with shorthands for what many of our commands declare. */
export class Command extends BaseCommand {
  override createCommand(name?: string): Command {
    return new Command(name);
  }

  /** Reads the value of `--name <path>`, `<file>` or `<folder>` as a path. */
  override addOption(option: Option): this {
    const isPath = PATH_NAMES.some((name) => option.flags.endsWith(`<${name}>`));
    return super.addOption(isPath ? option.argParser(parsePathArg) : option);
  }

  /** Like {@link addOption}. */
  override addArgument(argument: Argument): this {
    return super.addArgument(
      PATH_NAMES.includes(argument.name()) ? argument.argParser(parsePathArg) : argument,
    );
  }

  /** Commander suggests only names with few other letters, so it would not find `dead` for `deadletters`. */
  override error(message: string, options?: ErrorOptions): never {
    const [typed = ''] = this.args;
    const known = this.commands.find((command) => typed.startsWith(command.name()));
    if (options?.code !== 'commander.unknownCommand' || !known) return super.error(message, options);
    return super.error(`unknown command '${typed}' (Did you mean ${known.name()}?)`, options);
  }

  /** Adds examples to the help: what to type, and what it does. */
  examples(...lines: readonly (readonly [type: string, does: string])[]): this {
    const text = lines.map(([type, description]) => `  $ ${type}\n      ${description}`).join('\n');
    return this.addHelpText('after', `\nExamples:\n${text}`);
  }

  /** Adds an option whose value is one of `words`, which can be typed in any case. */
  choiceOption(flags: string, description: string, words: readonly string[], fallback?: string): this {
    return this.addOption(withChoices(new Option(flags, description), words).default(fallback));
  }
}
