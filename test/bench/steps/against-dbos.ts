import { pythonVersions } from '../compare/versions.ts';
import type { Part } from '../part.ts';
import { durations } from '../report.ts';
import type { Rig } from '../rig.ts';
import { PYTHON } from '../round-trips/program.ts';
import { alternateRows, HEADLINE_MS, tableOf } from '../rounds.ts';
import type { Figures, Target } from './load.ts';
import { resumeMs, runLoad } from './load.ts';
import { postgresVersion, withPostgres } from './postgres.ts';

const TASKS = 200;
/** DBOS is fastest with this number of tasks. */
const FEW_TASKS = 4;
const STEPS = 50;

interface Run {
  readonly many: Figures;
  readonly few: Figures;
  readonly one: Figures;
  readonly resumeMs?: number;
}

/** Measures the rate and the latency of steps, here and in DBOS. */
export async function againstDbos(rig: Rig): Promise<Part> {
  const versions = [postgresVersion(), ...pythonVersions(PYTHON, ['dbos', 'psycopg', 'uvloop'])];
  const span = rig.quick ? { warmMs: 500, measureMs: 1000 } : { warmMs: 1000, measureMs: 2000 };
  const long = rig.quick ? span : { ...span, measureMs: HEADLINE_MS };
  const measure = async (
    target: Target,
    threads: boolean,
    { many = span, few = span } = {},
  ): Promise<Run> => {
    const options = { steps: STEPS, threads };
    return {
      many: await runLoad(target, 'loop', { ...options, ...many, tasks: TASKS }),
      few: await runLoad(target, 'loop', { ...options, ...few, tasks: FEW_TASKS }),
      one: await runLoad(target, 'loop', { ...options, warmMs: 300, measureMs: 1000, tasks: 1 }),
    };
  };
  const runs = await alternateRows<Run>(rig, {
    AgentHub: () =>
      rig.broker({}, async ({ port }) => {
        const target = { system: 'agenthub', port } as const;
        return {
          'AgentHub, asyncio': {
            ...(await measure(target, false, { many: long })),
            resumeMs: await resumeMs(target),
          },
          'AgentHub, threads': await measure(target, true),
        };
      }),
    DBOS: () =>
      withPostgres(rig.folder, async (port) => ({
        DBOS: await measure({ system: 'dbos', port }, true, { few: long }),
      })),
  });
  return {
    text: `
**Steps.** One Python process starts tasks of ${STEPS} [steps](../guides/steps.md) and works on them, ${TASKS} at once. Each step returns 2 KB of JSON at once, so
the figures are the overhead that a model call or a tool would get. With AgentHub, the process has one connection. ${durations(span)}
The fastest load of each system is measured for ${long.measureMs / 1000} s instead: ${TASKS} tasks on asyncio, and ${FEW_TASKS} tasks in DBOS.
_One step_ is measured for another second, with one task at a time. _Resuming_ lasts from the answer to a question until a handler with
1,000 recorded steps has passed that question. It was not measured for DBOS.

The broker has its default settings, and flushes every commit. PostgreSQL has \`fsync\` and \`synchronous_commit\` on, and its data on the
same disk. Both are reached over TCP. DBOS has the fastest of the configurations that were tried: threads, its default pool of connections, and workflows
that are called directly, without a queue. Of 1, 2, 4, 8, 16 and ${TASKS} tasks at once, DBOS is fastest with ${FEW_TASKS}.
The Python process limits the rate of both systems.
Versions: ${versions.join(', ')}.`,
    tables: [
      tableOf('Steps in Python', runs, {
        'steps/s': ({ many }) => many.perSecond,
        [`steps/s, ${FEW_TASKS} tasks`]: ({ few }) => few.perSecond,
        'steps/s, one task': ({ one }) => one.perSecond,
        'CPU of Python, µs/step': ({ many }) => many.cpuUs,
        'one step, p50, ms': ({ one }) => one.p50Ms,
        'resuming, ms': (run) => run.resumeMs,
      }),
    ],
    raw: runs,
  };
}
