import { cpSync, mkdtempSync, symlinkSync } from 'node:fs';
import { basename, join } from 'node:path';
import { CURRENT, RELEASES, Version } from '../../release/versions.ts';
import { median, short, spread } from '../figures.ts';
import type { Span } from '../load/meter.ts';
import type { Report } from '../report.ts';
import { timing } from '../report.ts';
import { extractRevision } from '../revisions.ts';
import type { Rig } from '../rig.ts';
import { runLoad } from '../steps/load.ts';
import { sessionThroughput, withVersion } from '../versions.ts';

const SDK = 'packages/python/agenthub';
const TASKS = 200;
const RESUMPTIONS = 5;
/** On a slow machine, a run has fewer turns. */
const LIMIT_MS = 220_000;

const FIGURES = [
  { key: 'steps', name: 'Python steps a second', goal: '≥ 0.9' },
  { key: 'resumeMs', name: 'Milliseconds to resume 1,000 steps', goal: '≤ 1.5' },
  { key: 'sessions', name: 'Tasks without steps a second, in sessions', goal: '≥ 0.97' },
  { key: 'python', name: 'Tasks without steps a second, from Python', goal: '≥ 0.97' },
] as const;

type Figures = Record<(typeof FIGURES)[number]['key'], number>;

const method = (baseline: Version): string => `
This checkout and ${baseline.name} run back to back, in alternating order, each with its own broker and Python SDK. The file log
flushes every commit. The history is off, which is not the default. A ratio is the median of the ratios within each turn.

- **Steps**: ${TASKS} tasks at once on asyncio, each with 50 steps of 2 KB.
- **Resuming**: from an answer until a handler with 1,000 steps has passed its question; the median of ${RESUMPTIONS} answers.
- **Tasks without steps**: the load of [session throughput](native.md), and ${TASKS} requests at once from Python.

The CPU of the Python process limits the steps. Its time for the order of outcomes, for retries and for replay warnings is spread
over many functions, none of which takes more than 4 %.
`;

/** Compares tasks with and without steps with the revision `--baseline`, or with the latest release. */
export async function stepsRelease(rig: Rig): Promise<Report> {
  const baseline =
    rig.baseline === undefined
      ? RELEASES.at(-1)!
      : new Version(`commit ${rig.baseline}`, extractRevision(rig.baseline));
  const turns = rig.quick ? 1 : 5;
  const span = rig.quick ? { warmMs: 500, measureMs: 1000 } : { warmMs: 1000, measureMs: 1500 };
  const measure = (version: Version): Promise<Figures> => figuresOf(rig, version, span);
  const pairs: { now: Figures; before: Figures }[] = [];
  const start = performance.now();
  const fits = (turn: number): boolean =>
    turn === 0 || ((performance.now() - start) * (turn + 1)) / turn < LIMIT_MS;
  for (let turn = 0; turn < turns && fits(turn); turn++) {
    if (turn % 2 === 0) pairs.push({ now: await measure(CURRENT), before: await measure(baseline) });
    else pairs.push({ before: await measure(baseline), now: await measure(CURRENT) });
  }
  const rows = FIGURES.map(({ key, name, goal }) => ({
    name,
    goal,
    now: median(pairs.map(({ now }) => now[key])),
    before: median(pairs.map(({ before }) => before[key])),
    ratios: pairs.map(({ now, before }) => now[key] / before[key]),
  }));
  return {
    text: method(baseline) + timing(pairs.length, span),
    results: rows.map(({ name, goal, ratios }) => ({
      name: `${name}, relative to ${baseline.name} (goal ${goal} ×)`,
      value: `${median(ratios).toFixed(2)} ×`,
    })),
    tables: [
      {
        title: 'Figures',
        columns: ['', CURRENT.name, baseline.name, 'range of the ratio'],
        rows: rows.map(({ name, now, before, ratios }) => [name, short(now), short(before), spread(ratios)]),
      },
    ],
    charts: [],
    raw: pairs,
  };
}

function figuresOf(rig: Rig, version: Version, span: Span): Promise<Figures> {
  rig.showProgress(version.name);
  return withVersion(rig, version, {}, async (port) => {
    const target = { system: 'agenthub', port, sdk: copySdk(version, rig.folder) } as const;
    const sessions = await sessionThroughput(rig, port, span);
    const plain = await runLoad(target, 'plain', { ...span, tasks: TASKS });
    const loop = await runLoad(target, 'loop', { ...span, tasks: TASKS, steps: 50, threads: false });
    // The first answer is the warm-up.
    const [, ...resumeMs] = await runLoad(target, 'resume_often', { steps: 1000, answers: 1 + RESUMPTIONS });
    return { sessions, python: plain.perSecond, steps: loop.perSecond, resumeMs: median(resumeMs) };
  });
}

/** Returns a folder with the version's Python SDK. It gets the stubs of this checkout, because git has none. */
function copySdk(version: Version, folder: string): string {
  const dir = mkdtempSync(join(folder, 'sdk-'));
  const filter = (path: string): boolean => basename(path) !== 'v1';
  cpSync(version.path(SDK), join(dir, 'agenthub'), { recursive: true, filter });
  symlinkSync(CURRENT.path(`${SDK}/v1`), join(dir, 'agenthub/v1'));
  return dir;
}
