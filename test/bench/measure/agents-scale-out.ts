import { join } from 'node:path';
import { median, ranged } from '../figures.ts';
import type { Figures, Load } from '../many-agents/agents.ts';
import { runFleet, SIZE } from '../many-agents/agents.ts';
import { programOf } from '../many-agents/build.ts';
import { shortened } from '../many-agents/loads.ts';
import { cpuOf, rssMibOf } from '../processes.ts';
import type { Report, Table } from '../report.ts';
import type { Rig } from '../rig.ts';
import type { Runs } from '../rounds.ts';
import { alternate, roundsNote } from '../rounds.ts';
import { BrokerProcesses } from '../scale-out/broker-processes.ts';
import { PERIOD_US } from '../scale-out/cpu-limits.ts';
import { LARGEST } from '../scale-out/rows.ts';

/** The CPU limit of a broker, in cores. Agents in Go leave more of two cores to the brokers than chats in TypeScript do. */
const LIMIT = 0.2;

/** The agents of a cluster with so many brokers, by the name of the load. */
const FLEETS: Readonly<Record<string, (brokers: number) => number>> = {
  '150 agents for each broker': (brokers) => 150 * brokers,
  '200 agents in all': () => 200,
};

/** The agents move to the owners of their mailboxes during the ramp, which has no limit. */
const PHASES = { rampMs: 6000, warmMs: 2000, measureMs: 9000 };
const COMPILING = { rampMs: 1000, warmMs: 20_000, measureMs: 1000 };

/** Measures how the requests between agents grow with the brokers. `rig.match` selects loads by a part of their name. */
export async function agentsScaleOut(rig: Rig): Promise<Report> {
  const fleets = Object.entries(FLEETS).filter(([name]) => name.includes(rig.match));
  if (fleets.length === 0)
    throw new Error(`--match ${rig.match} selects none of the loads: ${Object.keys(FLEETS).join(', ')}`);
  const checkout = join(import.meta.dirname, '../../..');
  await using processes = await BrokerProcesses.start({ checkout, brokers: LARGEST, folder: rig.folder });
  const program = await programOf(rig.folder);
  const run = (brokers: number, fullFleet: number, phases: Load, cores: number): Promise<Figures> =>
    processes.withCluster({ brokers, replicas: 1 }, async (cluster) => {
      const agents = rig.quick ? fullFleet / 10 : fullFleet;
      const sum = (read: (pid: number) => number): number =>
        cluster.brokers.reduce((total, { pid }) => total + read(pid), 0);
      const limit = (): Disposable => {
        processes.limits.set(cores);
        return { [Symbol.dispose]: () => processes.limits.set(Infinity) };
      };
      const loads = shortened(rig, { saturation: { ...phases, inFlight: agents } });
      const { saturation } = await runFleet(
        program,
        { system: 'agenthub', addresses: cluster.addresses, agents, loads },
        { cpuUs: () => sum(cpuOf), rssMib: () => sum(rssMibOf), limit },
      );
      return saturation;
    });
  rig.showProgress('warm-up');
  await run(LARGEST, 200, COMPILING, Infinity);
  const rows = fleets.flatMap(([name, agentsOf]) =>
    [1, LARGEST].map(
      (brokers) => [rowOf(name, brokers), () => run(brokers, agentsOf(brokers), PHASES, LIMIT)] as const,
    ),
  );
  const runs = await alternate(rig, Object.fromEntries(rows));
  return {
    text: `${roundsNote(rig)}\n${METHOD}`,
    results: [],
    tables: fleets.map(([name]) => fleetTable(name, runs)),
    charts: [],
    raw: runs,
  };
}

function rowOf(fleet: string, brokers: number): string {
  return `${fleet} on ${brokers}`;
}

function fleetTable(fleet: string, runs: Runs<Figures>): Table {
  const single = runs[rowOf(fleet, 1)]!;
  return {
    title: fleet,
    columns: [
      'brokers',
      'requests/s',
      '× one broker',
      'p50, ms',
      'p99, ms',
      'CPU of the brokers, µs/request',
      'brokers busy, %',
      'machine idle, %',
    ],
    rows: [1, LARGEST].map((brokers) => {
      const own = runs[rowOf(fleet, brokers)]!;
      const cell = (figure: keyof Figures): string => ranged(own.map((run) => run[figure]!));
      const percent = (share: (run: Figures) => number): string =>
        `${Math.round(median(own.map(share)) * 100)}`;
      return [
        `${brokers}`,
        cell('perSecond'),
        ranged(brokers === 1 ? [] : own.map((run, round) => run.perSecond / single[round]!.perSecond)),
        cell('p50Ms'),
        cell('p99Ms'),
        cell('cpuUs'),
        percent(({ cores }) => cores / (brokers * LIMIT)),
        percent(({ idle }) => idle),
      ];
    }),
  };
}

const METHOD = `
The load is that of [Many agents](many-agents.md) at saturation: each agent has its own connection, and one request of ${SIZE} bytes in flight to a
random other agent. Every answer is checked. Each agent knows all brokers, which direct it to the owner of its mailbox.

One machine stands in for a cluster, as in [Scale-out](scale-out.md): a cgroup limits each broker to ${LIMIT} cores, in periods of ${PERIOD_US / 1000} ms. The brokers have their
default settings, and one NATS server. NATS and the agents have no limit. Each run forms a new cluster in processes that are already warm. A load runs for
${PHASES.rampMs / 1000} s without the limit and ${PHASES.warmMs / 1000} s with it, and is then measured for ${PHASES.measureMs / 1000} s. Ratios compare runs of the same round.

- **Read the ratios, not the rates.** The brokers share cores, caches and one disk with NATS and the agents, so a ratio can exceed the number of brokers.
- **With the same agents on more brokers**, each broker has fewer requests in flight, so fewer requests share a commit or a message between brokers.
- **If the brokers are not busy**, the latency or the machine has limited the row, and not the CPU limit.
`;
