import { Command, Option } from 'commander';
import { startProcessRun } from '../../support/brokers/run-logs.ts';
import { grid } from '../report.ts';
import { DEFAULT_FOLDER, progress, temporaryFolder, within } from '../terminal.ts';
import type { Run } from './contenders.ts';
import { runContender, VARIANTS } from './contenders.ts';
import type { LoadName } from './loads.ts';
import { agentsOf, loadsOf, MEASURE_MS } from './loads.ts';
import { tablesOf } from './page.ts';

const LOADS: readonly LoadName[] = ['saturation', 'light', 'steady', 'slow'];

const command = new Command('node test/bench/many-agents/main.ts')
  .description('Measures rows of the many-agents benchmark once, and prints their figures')
  .option('--match <regexp>', 'the rows', '^AgentHub$')
  .addOption(new Option('--loads <names...>').choices(LOADS).default(['saturation']))
  .option('--agents <n>', 'agents, each on its own connection', within(2, 9000), agentsOf({ quick: false }))
  .option('--seconds <seconds>', 'measured time at saturation', within(1, 120), MEASURE_MS / 1000)
  .addHelpText('after', `\nRows:\n${VARIANTS.map(({ name }) => `  ${name}`).join('\n')}`)
  .parse();
const { match, loads, agents, seconds } = command.opts<{
  match: string;
  loads: LoadName[];
  agents: number;
  seconds: number;
}>();

const wanted = VARIANTS.filter(({ name }) => new RegExp(match).test(name));
if (wanted.length === 0) command.error(`--match ${match} selects no row; --help lists them`);
startProcessRun('many-agents');
const folder = temporaryFolder(DEFAULT_FOLDER);
const showProgress = progress('many-agents');
const all = loadsOf(agents, seconds * 1000);
const runs: Record<string, Run[]> = {};
for (const contender of wanted) {
  showProgress(contender.name);
  try {
    const chosen = loads.map((name) => [name, all[name]] as const);
    runs[contender.name] = [await runContender(folder, contender, agents, chosen)];
  } catch (error) {
    // One failure must not discard the other rows.
    console.error(`The row ${contender.name} failed:`, error);
    process.exitCode = 1;
  }
}
showProgress(undefined);
for (const { title, columns, rows } of tablesOf({ agents, runs, curve: [] }))
  console.log(`## ${title}\n\n${grid(columns, rows)}\n`);
