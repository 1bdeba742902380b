import type { Clock } from '../../src/std/clock.ts';
import { KubeError } from '../kube/errors.ts';
import type { Kube } from '../kube/kube.ts';
import type { NodeView } from '../plan/nodes.ts';
import { NODE } from './kinds.ts';
import type { NodeObject } from './kinds.ts';
import { RecentObjects } from './recent-objects.ts';

const TTL_MS = 20_000;

/** Lists the nodes on demand. A watch would cost memory all the time, and only clusters with a fault need the list. */
export class NodeList {
  readonly #kube: Kube;
  readonly #recent: RecentObjects<{ readonly nodes?: readonly NodeView[] }>;

  constructor(kube: Kube, clock: Clock) {
    this.#kube = kube;
    this.#recent = new RecentObjects(clock, TTL_MS);
  }

  /** All nodes; undefined if they can't be listed. */
  async read(signal: AbortSignal): Promise<readonly NodeView[] | undefined> {
    const listed = await this.#recent.read('all', async () => {
      try {
        return { nodes: (await this.#kube.list(NODE, { signal })).items.map(viewNode) };
      } catch (error) {
        if (error instanceof KubeError) return {};
        throw error;
      }
    });
    return listed?.nodes;
  }
}

function viewNode({ metadata, spec, status }: NodeObject): NodeView {
  const ready = status?.conditions?.find(({ type }) => type === 'Ready')?.status;
  return {
    name: metadata.name,
    labels: metadata.labels ?? {},
    taints: spec?.taints ?? [],
    schedulable: ready === 'True' && spec?.unschedulable !== true,
    unreachable: ready === 'Unknown',
  };
}
