import type { Command as BaseCommand } from 'commander';
import { Help, Option } from 'commander';
import type { Cli } from './cli.ts';
import { Command } from './command.ts';
import { addAgents } from './commands/agents.ts';
import { addAuth } from './commands/auth/auth.ts';
import { addBackup } from './commands/backup.ts';
import { addBench } from './commands/bench.ts';
import { addCluster } from './commands/cluster/cluster.ts';
import { addConfig } from './commands/config/config.ts';
import { addDead } from './commands/dead/dead.ts';
import { addImport } from './commands/import.ts';
import { addIndexer } from './commands/indexer.ts';
import { addMailboxes } from './commands/mailboxes.ts';
import { addMcp } from './commands/mcp.ts';
import { addPause } from './commands/pause.ts';
import { addPlacement } from './commands/placement/placement.ts';
import { addRepair } from './commands/repair.ts';
import { addRestore } from './commands/restore.ts';
import { addResume } from './commands/resume.ts';
import { addRun } from './commands/run.ts';
import { addSchedule } from './commands/schedule/schedule.ts';
import { addServe } from './commands/serve.ts';
import { addShards } from './commands/shards/shards.ts';
import { addCost } from './commands/cost.ts';
import { addTail } from './commands/tail.ts';
import { addTask } from './commands/task/task.ts';
import { addThrottle } from './commands/throttle/throttle.ts';
import { addTop } from './commands/top.ts';
import { addWork } from './commands/work.ts';
import { EXIT_CODES } from './failure.ts';

/** Builds the tree of all commands. */
export function createProgram(cli: Cli): Command {
  const { stdout, stderr } = cli.terminal;
  const help = new Help();
  const program = new Command('agenthub')
    .description('A message broker for AI agents.')
    .version(cli.version)
    .exitOverride()
    .configureHelp({
      showGlobalOptions: true,
      subcommandTerm: (command) => withoutAlias(command, help.subcommandTerm(command)),
      commandUsage: (command) => withoutAlias(command, help.commandUsage(command)),
    })
    .configureOutput({
      writeOut: (text) => stdout.write(text),
      writeErr: (text) => stderr.write(text),
      // The error is also thrown, and reported like all others.
      outputError() {},
      getOutHelpWidth: () => width(stdout.columns),
      getErrHelpWidth: () => width(stderr.columns),
    })
    .choiceOption('-o, --output <format>', 'output format', ['table', 'json'], 'table')
    // The conventional spelling in other programs.
    .addOption(new Option('--json').implies({ output: 'json' }).hideHelp())
    .option(
      '--broker <host:port>',
      'broker to connect to, or a comma-separated list (default: client.host and client.port)',
    )
    .option('--token <token>', 'bearer token; safer in AGENTHUB_CLIENT_TOKEN')
    .option('--token-file <path>', 'file with the bearer token, read again for each connection')
    .option('--namespace <name>', 'namespace to work in, for administrators')
    .option('--tls', 'use TLS, with the system root CAs')
    .option('--ca-file <path>', 'use TLS, with these CA certificates (PEM)')
    .option('--cert-file <path>', 'use TLS, with this client certificate (PEM); needs --key-file')
    .option('--key-file <path>', 'private key of that certificate (PEM)')
    .option('--server-name <name>', "use TLS, and expect this name in the broker's certificate")
    .option('--config <path>', 'configuration file (default: AGENTHUB_CONFIG)')
    .option('--debug', 'log details, and print stack traces')
    .examples(
      ['agenthub serve', 'run a broker in this terminal'],
      ['agenthub work echo --exec cat', 'answer each task for the agent `echo` with its own payload'],
      ["agenthub task publish echo 'hello' --wait", 'send it a task, and wait for the result'],
    )
    .addHelpText('after', `\n${EXIT_CODES}`);

  program.commandsGroup('Run:');
  addServe(program, cli);
  addRun(program);
  addIndexer(program, cli);
  addTop(program, cli);
  addBench(program, cli);
  addBackup(program, cli);
  addRestore(program, cli);
  addImport(program, cli);
  addRepair(program, cli);
  program.commandsGroup('Tasks:');
  addTask(program, cli);
  addSchedule(program, cli);
  addWork(program, cli);
  addMcp(program, cli);
  addDead(program, cli);
  program.commandsGroup('Control:');
  addPause(program, cli);
  addResume(program, cli);
  addThrottle(program, cli);
  program.commandsGroup('Inspect:');
  addTail(program, cli);
  addMailboxes(program, cli);
  addCost(program, cli);
  addAgents(program, cli);
  addShards(program, cli);
  addPlacement(program, cli);
  addCluster(program, cli);
  addConfig(program, cli);
  addAuth(program, cli);
  addSynonyms(program);
  return program;
}

/** Verbs that are easily confused. Commands accept both, and the help shows one. */
const SYNONYMS: Readonly<Record<string, string>> = { ls: 'list', list: 'ls', get: 'show', show: 'get' };

function addSynonyms(command: BaseCommand): void {
  const synonym = SYNONYMS[command.name()];
  if (synonym !== undefined) command.alias(synonym);
  command.commands.forEach(addSynonyms);
}

function withoutAlias(command: BaseCommand, text: string): string {
  return text.replace(`|${command.alias()}`, '');
}

const MAX_WIDTH = 110;

function width(columns = MAX_WIDTH): number {
  return Math.min(columns, MAX_WIDTH);
}
