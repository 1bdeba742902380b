import { Child } from '../child.ts';
import { short } from '../figures.ts';
import { onReplicas, withThreeNats } from '../nats.ts';
import type { Part } from '../part.ts';
import type { Rig, RunningBroker } from '../rig.ts';
import { HEAP_OPTION } from '../rig.ts';
import { alternate, tableOf } from '../rounds.ts';
import type { TreeLoadCalls } from './tree-load.ts';

const TREES = { inFlight: 32, children: 3 };
const ROUNDS = 5;
const WARM_UP_ROUNDS = 2;

/** The brokers' CPU time in one round, in microseconds. */
interface Round {
  readonly requestUs: number;
  readonly subtaskUs: number;
}

/** Compares the CPU time of a sub-task with that of a plain request, on one broker and in a cluster. */
export async function subtasks(rig: Rig): Promise<Part> {
  const [alone, clustered] = rig.quick ? [200, 100] : [800, 200];
  const runs = {
    'one broker': await rig.broker({}, (broker) => compare(rig, [broker], alone)),
    'three brokers, three replicas': await withThreeNats((servers) =>
      rig.brokers(
        () => onReplicas(servers),
        3,
        (brokers) => compare(rig, brokers, clustered),
      ),
    ),
  };
  return {
    text: `
**Sub-tasks.** A parent makes ${TREES.children} requests at once, and waits for them. All four tasks have 8 KB and answers of 2 KB, and ${TREES.inFlight} such trees run
at a time, through the TypeScript SDK. The parent's requests are either plain (\`hub.request\`) or [sub-tasks](../guides/subtasks.md) (\`context.request\`).
A _plain request_ is a quarter of the first kind of tree. A _sub-task_ is a third of what the second kind costs beyond one plain request, so it
includes the cost of making its parent the root of a tree.

The brokers have their default settings. The two kinds alternate on the same brokers, for ${ROUNDS} rounds after a warm-up. A round has ${short(alone)} trees of each kind, or
${short(clustered)} in the cluster. The CPU time of NATS is not included, and the history's indexer does not run in the cluster.`,
    tables: [
      tableOf('Broker CPU per sub-task', runs, {
        'plain request, µs': ({ requestUs }) => requestUs,
        'sub-task, µs': ({ subtaskUs }) => subtaskUs,
        ratio: ({ requestUs, subtaskUs }) => subtaskUs / requestUs,
      }),
    ],
    raw: runs,
  };
}

async function compare(rig: Rig, brokers: readonly RunningBroker[], count: number): Promise<Round[]> {
  const load = new Child<TreeLoadCalls>('steps/tree-load.ts', [HEAP_OPTION]);
  const treeUs = async (asSubtasks: boolean): Promise<number> => {
    const before = await cpuUsOf(brokers);
    await load.call('run', { ...TREES, count, asSubtasks });
    return ((await cpuUsOf(brokers)) - before) / count;
  };
  const contenders = { plain: () => treeUs(false), nested: () => treeUs(true) };
  try {
    await load.call(
      'start',
      brokers.map(({ port }) => port),
    );
    await alternate(rig, contenders, WARM_UP_ROUNDS);
    const { plain = [], nested = [] } = await alternate(rig, contenders, ROUNDS);
    return plain.map((plainUs, round) => {
      const requestUs = plainUs / (1 + TREES.children);
      return { requestUs, subtaskUs: (nested[round]! - requestUs) / TREES.children };
    });
  } finally {
    await load.end();
  }
}

async function cpuUsOf(brokers: readonly RunningBroker[]): Promise<number> {
  const usages = await Promise.all(brokers.map(({ child }) => child.call('usage', { collect: false })));
  return usages.reduce((sum, { cpuUs }) => sum + cpuUs, 0);
}
