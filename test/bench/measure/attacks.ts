import { quantile } from '../figures.ts';
import type { AttackName } from '../load/attack.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';

const MIB = 2 ** 20;

const ATTACKS: Readonly<Record<string, AttackName>> = {
  'calls left open': 'openCalls',
  'rapid reset': 'resetCalls',
  'provoked resets': 'provokedResets',
  'PING flood': 'pings',
  'SETTINGS flood': 'settings',
  'CONTINUATION flood': 'endlessHeaders',
  'empty DATA frames': 'emptyData',
  'unsolicited PING acknowledgements': 'strayAnswers',
  'incomplete connection preface': 'silence',
  'incomplete large messages': 'hoard',
  'decompression bombs': 'bombs',
};

const TEXT = `
A requester and a worker exchange one task of 150 bytes at a time, as in [single-task latency](latency.md), through a broker
with the memory log and default limits. Another process attacks the same port over eight connections, as fast as it can, and
reconnects when the broker closes one. All processes share the cores of one machine. The attacker has the lowest scheduling
priority, because it would normally run on its own machine.

Each attack gets a new broker, on which the same clients are first measured without the attack. Ratios are relative to that
baseline.
`;

interface AttackResult {
  /** The 50th and the 99th percentile, in milliseconds. */
  readonly alone: readonly [number, number];
  readonly attacked: readonly [number, number];
  /** By how many bytes the broker's memory had grown at the end of the attack. */
  readonly grownBytes: number;
}

/** Measures how attacks on a broker affect its legitimate clients. */
export async function attacks(rig: Rig): Promise<Report> {
  const pings = rig.quick ? { warm: 200, count: 500, maxMs: 2000 } : { warm: 2000, count: 5000, maxMs: 5000 };
  const results = new Map<string, AttackResult>();
  for (const [title, name] of Object.entries(ATTACKS)) {
    if (!title.includes(rig.match)) continue;
    rig.showProgress(title);
    const result = await rig.broker({ 'data-log': 'memory' }, ({ child, port }) =>
      rig.load(async (clients) => {
        const ping = async (first: number, warm: number): Promise<[number, number]> => {
          const samples = await clients.call('pingLoad', { ...pings, warm, port, taskBytes: 150, first });
          return [quantile(samples, 0.5), quantile(samples, 0.99)];
        };
        const resident = async (): Promise<number> =>
          (await child.call('usage', { collect: false })).rssBytes;
        const alone = await ping(0, pings.warm);
        const before = await resident();
        return rig.load(async (attacker) => {
          await attacker.call('attackLoad', { port, name });
          const attacked = await ping(1e9, 0);
          const grownBytes = (await resident()) - before;
          attacker.kill();
          return { alone, attacked, grownBytes };
        });
      }),
    );
    results.set(title, result);
  }
  const slowdown = ({ alone, attacked }: AttackResult): number => attacked[1] / alone[1];
  const grownMiB = ({ grownBytes }: AttackResult): number => grownBytes / MIB;
  const worst = (metric: (result: AttackResult) => number, digits: number, unit: string): string => {
    const [title, result] = [...results].toSorted(([, a], [, b]) => metric(b) - metric(a))[0]!;
    return `${metric(result).toFixed(digits)} ${unit} (${title})`;
  };
  return {
    text: `${TEXT}\nOne run per attack: ${pings.count} tasks, or as many as complete in ${pings.maxMs / 1000} s.`,
    results: [
      { name: 'Largest increase of the p99 latency under attack', value: worst(slowdown, 1, '×') },
      { name: 'Largest memory growth under attack', value: worst(grownMiB, 0, 'MiB') },
    ],
    tables: [
      {
        title: 'Latency from publish to delivery, and memory',
        columns: ['attack', 'p50, ms', '× baseline', 'p99, ms', '× baseline', 'RSS growth, MiB'],
        rows: [...results].map(([title, result]) => [
          title,
          result.attacked[0].toFixed(2),
          (result.attacked[0] / result.alone[0]).toFixed(1),
          result.attacked[1].toFixed(2),
          slowdown(result).toFixed(1),
          grownMiB(result).toFixed(0),
        ]),
      },
    ],
    charts: [],
    raw: Object.fromEntries(results),
  };
}
