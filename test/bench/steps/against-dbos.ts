import { pythonVersions } from '../compare/versions.ts';
import { median, short } from '../figures.ts';
import { timing } from '../report.ts';
import type { Rig } from '../rig.ts';
import { PYTHON } from '../round-trips/program.ts';
import type { Figures, Target } from './load.ts';
import { runLoad } from './load.ts';
import type { Part } from '../part.ts';
import { postgresVersion, withPostgres } from './postgres.ts';

const TASKS = 200;
const STEPS = 50;

interface Contender {
  readonly name: string;
  readonly system: Target['system'];
  readonly threads: boolean;
  readonly pool?: number;
}

/** A connection for each task is not always faster than DBOS's default pool, so both run. */
const CONTENDERS: readonly Contender[] = [
  { name: 'AgentHub, asyncio', system: 'agenthub', threads: false },
  { name: 'AgentHub, threads', system: 'agenthub', threads: true },
  ...[20, TASKS].flatMap((pool): Contender[] => [
    { name: `DBOS, asyncio, ${pool} connections`, system: 'dbos', threads: false, pool },
    { name: `DBOS, threads, ${pool} connections`, system: 'dbos', threads: true, pool },
  ]),
];

/** One turn of a contender. With one task, the size of the pool makes no difference. */
interface Run {
  readonly contender: Contender;
  readonly many: Figures;
  readonly one: Figures | undefined;
}

const method = (versions: readonly string[]): string => `
**Against DBOS.** One Python process starts tasks of ${STEPS} steps and works on them, ${TASKS} at once or one at a time. Each
step returns 2 KB of JSON at once. The broker has its defaults: the file log flushes every commit. PostgreSQL has \`fsync\` and
\`synchronous_commit\` on, and its data on the same disk. Both are reached over TCP. DBOS calls its workflows directly, without
a queue. The results compare the best row of each system. Versions: ${versions.join(', ')}.`;

/** Measures the rate and the latency of steps, here and in DBOS. */
export async function againstDbos(rig: Rig): Promise<Part> {
  const versions = [postgresVersion(), ...pythonVersions(PYTHON, ['dbos', 'psycopg', 'uvloop'])];
  const turns = rig.quick ? 1 : 3;
  const span = rig.quick ? { warmMs: 500, measureMs: 1000 } : { warmMs: 1000, measureMs: 2500 };
  const runs: Run[] = [];
  const measure = async (system: Target['system'], port: number): Promise<void> => {
    for (const contender of CONTENDERS.filter((each) => each.system === system)) {
      rig.showProgress(contender.name);
      const options = { ...contender, ...span, steps: STEPS };
      const loop = (tasks: number) => runLoad({ system, port }, 'loop', { ...options, tasks });
      runs.push({
        contender,
        many: await loop(TASKS),
        one: contender.pool === TASKS ? undefined : await loop(1),
      });
    }
  };
  for (let turn = 0; turn < turns; turn++) {
    await rig.broker({}, ({ port }) => measure('agenthub', port));
    await withPostgres(rig.folder, (port) => measure('dbos', port));
  }
  return { text: method(versions) + timing(turns, span), ...summaryOf(runs), raw: runs };
}

function summaryOf(runs: readonly Run[]): Pick<Part, 'results' | 'tables'> {
  const rows = [...Map.groupBy(runs, ({ contender }) => contender)].map(([contender, own]) => ({
    ...contender,
    perSecond: median(own.map(({ many }) => many.perSecond)),
    cpuUs: median(own.map(({ many }) => many.cpuUs)),
    p50Ms: median(own.map(({ one }) => one?.p50Ms ?? Infinity)),
  }));
  const [ours, dbos] = ['agenthub', 'dbos'].map((system) => {
    const own = rows.filter((row) => row.system === system);
    return {
      perSecond: Math.max(...own.map(({ perSecond }) => perSecond)),
      p50Ms: Math.min(...own.map(({ p50Ms }) => p50Ms)),
    };
  });
  return {
    results: [
      {
        name: `Python steps of 2 KB, ${TASKS} tasks at once, flushed (goal ≥ 3 × DBOS)`,
        value: `${short(ours!.perSecond)}/s, ${short(ours!.perSecond / dbos!.perSecond)} × DBOS`,
      },
      {
        name: 'One step at a time, p50 (goal ≤ DBOS)',
        value: `${short(ours!.p50Ms)} ms, ${short(ours!.p50Ms / dbos!.p50Ms)} × DBOS`,
      },
    ],
    tables: [
      {
        title: 'Steps',
        columns: ['', `steps/s, ${TASKS} tasks`, 'CPU of Python per step, µs', 'p50, one task, ms'],
        rows: rows.map(({ name, perSecond, cpuUs, p50Ms }) => [
          name,
          short(perSecond),
          short(cpuUs),
          Number.isFinite(p50Ms) ? short(p50Ms) : '',
        ]),
      },
    ],
  };
}
