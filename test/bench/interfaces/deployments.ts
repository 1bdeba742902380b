import { setTimeout as sleep } from 'node:timers/promises';
import { onReplicas, withThreeNats } from '../nats.ts';
import type { Rig, RunningBroker } from '../rig.ts';

/** Running servers. Workers connect to the first broker, and requesters to the last. */
export interface Servers {
  readonly brokers: readonly RunningBroker[];
  readonly natsPids: readonly number[];
}

type Deploy = <T>(rig: Rig, use: (servers: Servers) => Promise<T>) => Promise<T>;

/** The time in which the shards spread over the brokers. */
const SPREAD_MS = 2000;

/** Each runs `use` with new servers. */
export const DEPLOYMENTS: Readonly<Record<string, Deploy>> = {
  'One broker': (rig, use) => rig.broker({}, (broker) => use({ brokers: [broker], natsPids: [] })),
  Cluster: (rig, use) =>
    withThreeNats(
      (nats) =>
        rig.brokers(
          () => ({ ...onReplicas(nats), 'cluster-sessions': 'stay' }),
          2,
          async (brokers) => {
            await sleep(SPREAD_MS);
            return use({ brokers, natsPids: nats.map(({ pid }) => pid!) });
          },
        ),
      { folder: rig.folder },
    ),
};
