/**
 * `main.ts <entry point>`: prints every command, alias, flag and accepted number of arguments of a command line, one a
 * line. Flags that its help hides are omitted.
 *
 * Intercepts Commander's `parseAsync`, and so depends on no internal name of the version under test.
 */
import { createRequire } from 'node:module';
import type * as Commander from 'commander';

const [, , cli = ''] = process.argv;
const { Command } = createRequire(cli)('commander') as typeof Commander;

Command.prototype.parseAsync = function (this: Commander.Command) {
  for (const line of describe(this, this.name())) console.log(line);
  return Promise.resolve(this);
};
await import(cli);

function* describe(command: Commander.Command, path: string): Generator<string> {
  const { registeredArguments: args, options, commands } = command;
  const fewest = args.filter(({ required }) => required).length;
  for (let count = fewest; count <= args.length; count++) yield `${path} with ${count} arguments`;
  if (args.at(-1)?.variadic) yield `${path} with any number of arguments`;
  for (const { short, long, required, optional, hidden } of options) {
    if (hidden) continue;
    for (const flag of [short, long].filter((spelling) => spelling !== undefined)) {
      if (!required) yield `${path} ${flag}`;
      if (required || optional) yield `${path} ${flag} <value>`;
    }
  }
  for (const child of commands) {
    for (const name of [child.name(), ...child.aliases()]) yield* describe(child, `${path} ${name}`);
  }
}
