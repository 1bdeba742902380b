import { join } from 'node:path';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';
import { alternate, HEADLINE_MS } from '../rounds.ts';
import { ChatSearch } from '../scale-out/chat-search.ts';
import type { Method } from '../scale-out/page.ts';
import { reportOf } from '../scale-out/page.ts';
import { LARGEST, LIMIT, nameOf, REQUESTS_PER_BROKER, SETUPS, WHOLE_CORE_CHATS } from '../scale-out/rows.ts';
import type { Figures } from '../scale-out/samples.ts';
import type { Setup } from '../scale-out/testbed.ts';
import { Testbed } from '../scale-out/testbed.ts';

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
  const chats = new ChatSearch(rig.showProgress, method);
  const run = (setup: Setup): Promise<Figures> =>
    testbed.withCluster(setup, (measure) => {
      if (setup.workload === 'requests') return measure(setup.brokers * REQUESTS_PER_BROKER, method.phases);
      return setup.limit > LIMIT ? measure(WHOLE_CORE_CHATS, method.phases) : chats.run(setup, measure);
    });
  const runs = await alternate(
    rig,
    Object.fromEntries(setups.map((setup) => [nameOf(setup), () => run(setup)])),
  );
  return reportOf(
    setups.map((setup) => ({ ...setup, runs: runs[nameOf(setup)]! })),
    method,
  );
}
