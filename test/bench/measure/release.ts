import type { Version } from '../../release/versions.ts';
import { CURRENT, RELEASES } from '../../release/versions.ts';
import { median, short, spread } from '../figures.ts';
import { withNats } from '../nats.ts';
import type { Report } from '../report.ts';
import { timing } from '../report.ts';
import type { Rig } from '../rig.ts';
import type { Flags } from '../versions.ts';
import { sessionThroughput, withVersion } from '../versions.ts';

const RELEASE = RELEASES.at(-1)!;

const TEXT = `
This checkout and ${RELEASE.name} run as \`agenthub serve\`, each with its own dependencies and the Node options of its own
launcher. Both get the load of [session throughput](native.md) from the same client code: batches of 100 tasks of 150 bytes
to 16 mailboxes, counted when their completion is acknowledged. The file log syncs every commit. JetStream is one server
with file storage and \`sync_interval: 1s\`. The history is off in both; [its overhead](history.md) is measured separately.

The versions run back to back in new processes, and their order alternates from turn to turn. A ratio is the median of the
ratios within each turn.
`;

/** Tasks per second of both versions in one turn. */
interface Round {
  readonly current: number;
  readonly release: number;
}

/** Compares the session throughput of this checkout with that of the latest release. */
export async function release(rig: Rig): Promise<Report> {
  const turns = rig.quick ? 1 : 5;
  const span = rig.quick ? { warmMs: 500, measureMs: 1000 } : { warmMs: 3000, measureMs: 2500 };
  const throughput = (version: Version, flags: Flags): Promise<number> =>
    withVersion(rig, version, flags, (port) => sessionThroughput(rig, port, span));
  const logs: Readonly<Record<string, (version: Version) => Promise<number>>> = {
    'file log': (version) => throughput(version, { 'data-sync': 'always' }),
    JetStream: (version) =>
      withNats(({ url }) => throughput(version, { 'data-log': 'jetstream', 'nats-servers': url })),
  };
  const results = new Map<string, Round[]>();
  for (let turn = 1; turn <= turns; turn++) {
    for (const [log, measure] of Object.entries(logs)) {
      if (!log.includes(rig.match)) continue;
      const rates = new Map<Version, number>();
      for (const version of turn % 2 === 1 ? [CURRENT, RELEASE] : [RELEASE, CURRENT]) {
        rig.showProgress(`turn ${turn} of ${turns}: ${log}, ${version.name}`);
        rates.set(version, await measure(version));
      }
      const pair = { current: rates.get(CURRENT)!, release: rates.get(RELEASE)! };
      results.set(log, [...(results.get(log) ?? []), pair]);
    }
  }
  const ratios = (pairs: readonly Round[]): number[] =>
    pairs.map(({ current, release }) => current / release);
  return {
    text: TEXT + timing(turns, span),
    results: [...results].map(([log, pairs]) => ({
      name: `Session throughput relative to ${RELEASE.name}, ${log}`,
      value: `${median(ratios(pairs)).toFixed(2)} ×`,
    })),
    tables: [
      {
        title: 'Tasks per second',
        columns: ['log', CURRENT.name, RELEASE.name, 'ratio', 'range of the ratio'],
        rows: [...results].map(([log, pairs]) => [
          log,
          short(median(pairs.map(({ current }) => current))),
          short(median(pairs.map(({ release }) => release))),
          median(ratios(pairs)).toFixed(2),
          spread(ratios(pairs)),
        ]),
      },
    ],
    charts: [],
    raw: Object.fromEntries(results),
  };
}
