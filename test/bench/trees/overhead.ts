import { Child } from '../child.ts';
import { median, short, spread } from '../figures.ts';
import { onReplicas, withThreeNats } from '../nats.ts';
import type { Part } from '../part.ts';
import type { Rig, RunningBroker } from '../rig.ts';
import { HEAP_OPTION } from '../rig.ts';
import type { Batch, TreeLoadCalls } from './load.ts';

const SETUP = { mailboxes: 4, requestBytes: 8192, answerBytes: 2048 };
const BUSY = { parents: 32, requests: 25, pauseMs: 1 };
const IDLE = { parents: 1, requests: 20, pauseMs: 10 };
const WARM_UP_ROUNDS = 2;

const method = (rounds: number): string => `
**Overhead.** A handler makes requests of 8 KB with answers of 2 KB, one after the other: as plain requests with \`hub.request\`, or as
sub-tasks with \`context.request\`. Parents and requests are spread over ${SETUP.mailboxes} capabilities each. CPU time is that of all brokers,
for ${BUSY.parents} parents at a time with ${BUSY.requests} requests each. Latency is measured with one parent, which pauses for ${IDLE.pauseMs} ms before each request.
Each figure is the median of ${rounds} rounds, in which the two kinds alternate. In the cluster, each of three NATS servers has a replica, and the
two workers are connected to different brokers. A sub-task needs twice the [commits](../internals/architecture.md#sub-task-trees) of a
request, and also a node in its tree, a report and a kept result. That limits the ratio of CPU time: no part dominates a profile.
`;

interface Figures {
  /** Per request. */
  readonly cpuUs: number;
  readonly p50Ms: number;
}

/** Compares a sub-task with a plain request, on one broker with the file log. */
export async function onFileLog(rig: Rig): Promise<Part> {
  const part = await rig.broker({}, (broker) => compare(rig, 'one broker', [broker]));
  return { ...part, text: method(roundsOf(rig)) };
}

/** Compares a sub-task with a plain request, on three brokers and JetStream with three replicas. */
export function onThreeReplicas(rig: Rig): Promise<Part> {
  return withThreeNats((servers) =>
    rig.brokers(
      () => onReplicas(servers),
      3,
      (brokers) => compare(rig, 'three brokers, three replicas', brokers),
    ),
  );
}

/** A multiple of the number of capabilities, because each round's single parent has the next one. */
function roundsOf(rig: Rig): number {
  return rig.quick ? 1 : 2 * SETUP.mailboxes;
}

async function compare(rig: Rig, where: string, brokers: readonly RunningBroker[]): Promise<Part> {
  const load = new Child<TreeLoadCalls>('trees/load.ts', [HEAP_OPTION]);
  const rounds: { readonly plain: Figures; readonly subtask: Figures }[] = [];
  try {
    await load.call('start', { ...SETUP, ports: brokers.map(({ port }) => port) });
    for (let round = rig.quick ? 0 : -WARM_UP_ROUNDS; round < roundsOf(rig); round++) {
      rig.showProgress(`${where}, ${round < 0 ? 'warm-up' : `round ${round + 1}`}`);
      const plain = await measure(load, brokers, { asSubtasks: false, round });
      const subtask = await measure(load, brokers, { asSubtasks: true, round });
      if (round >= 0) rounds.push({ plain, subtask });
    }
  } finally {
    await load.end();
  }
  const rows = (
    [
      ['cpuUs', 'CPU time', 'µs'],
      ['p50Ms', 'p50 latency', 'ms'],
    ] as const
  ).map(([figure, name, unit]) => ({
    name,
    unit,
    plain: median(rounds.map(({ plain }) => plain[figure])),
    subtask: median(rounds.map(({ subtask }) => subtask[figure])),
    ratios: rounds.map(({ plain, subtask }) => subtask[figure] / plain[figure]),
  }));
  return {
    text: '',
    results: rows.map(({ name, ratios }) => ({
      name: `A sub-task against a plain request, ${name}, ${where} (goal ≤ 2 ×)`,
      value: `${short(median(ratios))} ×`,
    })),
    tables: [
      {
        title: `Overhead: ${where}`,
        columns: ['measure', 'plain request', 'sub-task', 'range of the ratio'],
        rows: rows.map(({ name, unit, plain, subtask, ratios }) => [
          `${name}, ${unit}`,
          short(plain),
          short(subtask),
          spread(ratios),
        ]),
      },
    ],
    raw: rounds,
  };
}

async function measure(
  load: Child<TreeLoadCalls>,
  brokers: readonly RunningBroker[],
  { asSubtasks, round }: Pick<Batch, 'asSubtasks'> & { readonly round: number },
): Promise<Figures> {
  const firstMailbox = round + WARM_UP_ROUNDS;
  const before = await cpuUsOf(brokers);
  const { length } = await load.call('run', { ...BUSY, asSubtasks, firstMailbox });
  const cpuUs = ((await cpuUsOf(brokers)) - before) / length;
  return { cpuUs, p50Ms: median(await load.call('run', { ...IDLE, asSubtasks, firstMailbox })) };
}

async function cpuUsOf(brokers: readonly RunningBroker[]): Promise<number> {
  const usages = await Promise.all(brokers.map(({ child }) => child.call('usage', { collect: false })));
  return usages.reduce((sum, { cpuUs }) => sum + cpuUs, 0);
}
