import { pythonVersions } from '../compare/versions.ts';
import { median, short } from '../figures.ts';
import type { Report } from '../report.ts';
import { timing } from '../report.ts';
import type { Rig } from '../rig.ts';
import { PYTHON } from '../round-trips/program.ts';
import type { Figures, Target } from '../steps/load.ts';
import { runLoad } from '../steps/load.ts';
import { postgresVersion, withPostgres } from '../steps/postgres.ts';

/** DBOS's default number of database connections. */
const POOL = 20;
const NAMES = { agenthub: 'AgentHub', dbos: 'DBOS' };

/** The figures of each turn, by system. */
type Turns = Record<Target['system'], Figures[]>;

const method = (versions: readonly string[]): string => `
One Python process runs the same agent with \`AgentHubDurability\` or with \`DBOSDurability\`, one run at a time. A run has ten
steps: five calls of a model that answers at once, and five calls of a tool that returns 2 KB of JSON. The first response calls
the tool twice.

On AgentHub, a run is a request: its time includes publishing the task, delivering it and returning its result. The model is
streamed, and its answer is stored as output. Before each model call, the worker asks the broker whether the budget and the token
limits allow the call. DBOS calls its workflow directly, without a queue, a stream or a limit. Most of either time is CPU time
of Python.

The broker and PostgreSQL flush every commit, as in [durable steps](steps.md). Versions: ${versions.join(', ')}.`;

/** Measures runs of a Pydantic AI agent, here and on DBOS. */
export async function pydanticAi(rig: Rig): Promise<Report> {
  const packages = ['pydantic-ai-slim', 'dbos', 'psycopg', 'uvloop'];
  const versions = [postgresVersion(), ...pythonVersions(PYTHON, packages)];
  const count = rig.quick ? 1 : 5;
  const span = { warmMs: 2000, measureMs: 3000 };
  const turns: Turns = { agenthub: [], dbos: [] };
  const measure = async (system: Target['system'], port: number): Promise<void> => {
    rig.showProgress(NAMES[system]);
    turns[system].push(await runLoad({ system, port }, 'pydantic_ai', { ...span, tasks: 1, pool: POOL }));
  };
  for (let turn = 0; turn < count; turn++) {
    await rig.broker({}, ({ port }) => measure('agenthub', port));
    await withPostgres(rig.folder, (port) => measure('dbos', port));
  }
  return { text: method(versions) + timing(count, span), ...summaryOf(turns), charts: [], raw: turns };
}

function summaryOf(turns: Turns): Pick<Report, 'results' | 'tables'> {
  const rowOf = (system: Target['system']) => ({
    name: NAMES[system],
    p50Ms: median(turns[system].map(({ p50Ms }) => p50Ms)),
    cpuMs: median(turns[system].map(({ cpuUs }) => cpuUs / 1000)),
  });
  const [ours, dbos] = [rowOf('agenthub'), rowOf('dbos')];
  return {
    results: [
      {
        name: 'A Pydantic AI run of ten steps, p50 (goal ≤ DBOS)',
        value: `${short(ours.p50Ms)} ms, ${short(ours.p50Ms / dbos.p50Ms)} × DBOS`,
      },
    ],
    tables: [
      {
        title: 'Runs',
        columns: ['', 'p50, ms', 'CPU of Python per run, ms'],
        rows: [ours, dbos].map(({ name, p50Ms, cpuMs }) => [name, short(p50Ms), short(cpuMs)]),
      },
    ],
  };
}
