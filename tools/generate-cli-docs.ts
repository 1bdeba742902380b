import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import type { Command } from 'commander';
import { Cli } from '../src/cli/cli.ts';
import { createProgram } from '../src/cli/program.ts';
import { systemClock } from '../src/std/system.ts';

const INTRODUCTION = `# Command line

<!-- Written by tools/generate-cli-docs.ts from src/cli; make generate writes it again. -->

All commands have the form \`agenthub <noun> <verb>\`; in a checkout it is \`./agenthub\`. Results go to standard output,
everything else to standard error. [Configuration](configuration.md) lists all flags of \`serve\`.

For programs, \`-o json\` prints one JSON document or, for commands that keep running (\`work\`, \`tail\`,
\`top\`, \`task follow\`, \`task result --follow\`), a line of JSON for each event. Errors are then JSON, too:
\`{"error":{"code":"not_found","message":"…"}}\`.

In the output for people, a text of several lines, such as a payload or an error, continues after \`|\`. Control characters
become spaces, and invisible ones appear as \`<U+202E>\`. JSON is exact, and so is \`--raw\` in a pipe or a file.`;

/** The options that all commands have are shown only once. */
const GLOBAL = /\nGlobal Options:\n(?: .*\n)+/;

function* leaves(command: Command): Generator<Command> {
  if (command.commands.length === 0) yield command;
  for (const inner of command.commands) yield* leaves(inner);
}

function nameOf(command: Command): string {
  return command.parent === null ? command.name() : `${nameOf(command.parent)} ${command.name()}`;
}

function helpOf(command: Command): string {
  let text = '';
  const write = (part: string): void => {
    text += part;
  };
  command.configureOutput({ writeOut: write, getOutHelpWidth: () => 110, getOutHasColors: () => false });
  command.outputHelp();
  return text.replace(command.parent === null ? '' : GLOBAL, '').trim();
}

function section(command: Command): string {
  return `## ${nameOf(command)}\n\n\`\`\`text\n${helpOf(command)}\n\`\`\``;
}

const nowhere = new PassThrough();
const terminal = {
  stdin: nowhere,
  stdout: nowhere,
  stderr: nowhere,
  env: {},
  untilInterrupted() {
    throw new Error('no command is run');
  },
};
const program = createProgram(new Cli(terminal, systemClock, '0.0.0'));
const folder = join(process.argv[2] ?? '.', 'docs/reference');
const parts = [INTRODUCTION, section(program), ...[...leaves(program)].map(section)];
await mkdir(folder, { recursive: true });
await writeFile(join(folder, 'cli.md'), `${parts.join('\n\n')}\n`);
