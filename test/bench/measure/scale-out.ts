import { join } from 'node:path';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';
import { alternate, HEADLINE_MS } from '../rounds.ts';
import type { Method } from '../scale-out/page.ts';
import { reportOf } from '../scale-out/page.ts';
import {
  LARGEST,
  LIMIT,
  MAX_DELAY_MS,
  nameOf,
  REQUESTS_PER_BROKER,
  SETUPS,
  WHOLE_CORE_CHATS,
} from '../scale-out/rows.ts';
import type { Figures } from '../scale-out/samples.ts';
import type { Measure, Setup } from '../scale-out/testbed.ts';
import { Testbed } from '../scale-out/testbed.ts';
import { highestLoad } from '../streams/highest-load.ts';

const FULL: Method = {
  quick: false,
  compileMs: { requests: 10_000, turns: 30_000, 'keyed-turns': 10_000 },
  phases: { rampMs: 1500, warmMs: 1000, measureMs: 2500 },
  confirmMs: HEADLINE_MS,
  perDoubling: 6,
};
const QUICK: Method = {
  quick: true,
  compileMs: { requests: 2000, turns: 6000, 'keyed-turns': 6000 },
  phases: { rampMs: 1000, warmMs: 500, measureMs: 1500 },
  confirmMs: 1500,
  perDoubling: 2,
};
/** Where the first search for the most chats begins. */
const CHATS_PER_BROKER = 48;

/** Measures how the throughput of a cluster grows with its brokers. */
export async function scaleOut(rig: Rig): Promise<Report> {
  const method = rig.quick ? QUICK : FULL;
  const setups = SETUPS.filter((setup) => nameOf(setup).includes(rig.match));
  const checkout = join(import.meta.dirname, '../../..');
  await using testbed = await Testbed.start({ checkout, brokers: LARGEST, folder: rig.folder });
  for (const workload of new Set(setups.map((setup) => setup.workload))) {
    rig.showProgress(`warm-up: ${workload}`);
    const setup = { workload, brokers: LARGEST, replicas: 1, limit: LIMIT } as const;
    await testbed.withCluster(setup, () => Promise.resolve(), method.compileMs[workload]);
  }
  const chats = new ChatSearch(rig, method);
  const run = (setup: Setup): Promise<Figures> =>
    testbed.withCluster(setup, (measure) =>
      setup.workload === 'requests'
        ? measure(setup.brokers * REQUESTS_PER_BROKER, method.phases)
        : chats.run(setup, measure),
    );
  const runs = await alternate(
    rig,
    Object.fromEntries(setups.map((setup) => [nameOf(setup), () => run(setup)])),
  );
  return reportOf(
    setups.map((setup) => ({ ...setup, runs: runs[nameOf(setup)]! })),
    method,
  );
}

/** Searches the most chats of each cluster, beginning near an earlier result. */
class ChatSearch {
  private readonly rig: Rig;
  private readonly method: Method;
  /** The latest result for each workload and number of brokers, in chats per broker. */
  private readonly found = new Map<string, number>();

  constructor(rig: Rig, method: Method) {
    this.rig = rig;
    this.method = method;
  }

  /** With three replicas, it only repeats the load that one replica has reached. */
  async run({ workload, brokers, replicas, limit }: Setup, measureLoad: Measure): Promise<Figures> {
    const { phases, confirmMs, perDoubling } = this.method;
    const measure = async (chats: number, measureMs = phases.measureMs): Promise<Figures> => {
      const figures = await measureLoad(chats, { ...phases, measureMs });
      this.rig.showProgress(`${chats} chats on ${brokers}: p50 ${Math.round(figures.p50)} ms`);
      return figures;
    };
    if (limit > LIMIT) return measure(WHOLE_CORE_CHATS);
    const keyOf = (size: number): string => `${workload} ${size}`;
    const perBroker = this.found.get(keyOf(brokers)) ?? this.found.get(keyOf(brokers / 2));
    const expected = perBroker === undefined ? undefined : Math.round(perBroker * brokers);
    const chats = brokers * CHATS_PER_BROKER;
    if (replicas > 1) return measure(expected ?? chats);
    const confirm = (count: number): Promise<Figures> => measure(count, confirmMs);
    const keepsUp = ({ p50 }: Figures): boolean => p50 <= MAX_DELAY_MS;
    const highest = await highestLoad({ chats, perDoubling, measure, confirm, keepsUp }, expected);
    if (highest === undefined) throw new Error(`${brokers} brokers don't keep up with one chat`);
    this.found.set(keyOf(brokers), highest.users / brokers);
    return highest;
  }
}
