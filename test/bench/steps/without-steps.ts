import { cpSync, mkdtempSync, symlinkSync } from 'node:fs';
import { basename, join } from 'node:path';
import { CURRENT, RELEASES, Version } from '../../release/versions.ts';
import { median, short, spread } from '../figures.ts';
import { timing } from '../report.ts';
import { extractRevision } from '../revisions.ts';
import type { Rig } from '../rig.ts';
import { sessionThroughput, withVersion } from '../versions.ts';
import { runLoad } from './load.ts';
import type { Part } from '../part.ts';

const SDK = 'packages/python/agenthub';
const LOADS = { sessions: 'session throughput', python: 'Python round trips' } as const;

/** Tasks per second. */
type Rates = Record<keyof typeof LOADS, number>;

const method = (baseline: Version): string => `
**Tasks without steps.** This checkout and ${baseline.name} run back to back, in alternating order, on the file log without a
history. Each broker gets the load of [session throughput](native.md), and then 200 requests at once from the Python SDK of its
own version. A ratio is the median of the ratios within each turn.`;

/** Compares the rate of tasks without steps with that of the revision `--baseline`, or of the latest release. */
export async function withoutSteps(rig: Rig): Promise<Part> {
  const baseline =
    rig.baseline === undefined
      ? RELEASES.at(-1)!
      : new Version(`commit ${rig.baseline}`, extractRevision(rig.baseline));
  const turns = rig.quick ? 1 : 5;
  const span = rig.quick ? { warmMs: 500, measureMs: 1000 } : { warmMs: 1500, measureMs: 2000 };
  const measure = (version: Version): Promise<Rates> => {
    rig.showProgress(`without steps: ${version.name}`);
    return withVersion(rig, version, {}, async (port) => {
      const target = { system: 'agenthub', port, sdk: copySdk(version, rig.folder) } as const;
      const sessions = await sessionThroughput(rig, port, span);
      return { sessions, python: (await runLoad(target, 'plain', { ...span, tasks: 200 })).perSecond };
    });
  };
  const pairs: { now: Rates; before: Rates }[] = [];
  for (let turn = 0; turn < turns; turn++) {
    if (turn % 2 === 0) pairs.push({ now: await measure(CURRENT), before: await measure(baseline) });
    else pairs.push({ before: await measure(baseline), now: await measure(CURRENT) });
  }
  const rows = (['sessions', 'python'] as const).map((load) => ({
    name: LOADS[load],
    now: median(pairs.map(({ now }) => now[load])),
    before: median(pairs.map(({ before }) => before[load])),
    ratios: pairs.map(({ now, before }) => now[load] / before[load]),
  }));
  return {
    text: method(baseline) + timing(turns, span),
    results: [
      {
        name: `Tasks without steps, relative to ${baseline.name} (goal ≥ 0.95 ×)`,
        value: rows.map(({ name, ratios }) => `${name} ${median(ratios).toFixed(2)} ×`).join(', '),
      },
    ],
    tables: [
      {
        title: 'Tasks without steps, per second',
        columns: ['load', CURRENT.name, baseline.name, 'range of the ratio'],
        rows: rows.map(({ name, now, before, ratios }) => [name, short(now), short(before), spread(ratios)]),
      },
    ],
    raw: pairs,
  };
}

/** Returns a folder with the version's Python SDK. It gets the stubs of this checkout, because git has none. */
function copySdk(version: Version, folder: string): string {
  const dir = mkdtempSync(join(folder, 'sdk-'));
  const filter = (path: string): boolean => basename(path) !== 'v1';
  cpSync(version.path(SDK), join(dir, 'agenthub'), { recursive: true, filter });
  symlinkSync(CURRENT.path(`${SDK}/v1`), join(dir, 'agenthub/v1'));
  return dir;
}
