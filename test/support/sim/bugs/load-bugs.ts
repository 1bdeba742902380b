import { Coordinator } from '../../../../src/cluster/coordinator.ts';
import { ShardBalancer } from '../../../../src/core/placement/shard-balancer.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace } from './planted.ts';

/** The bugs, by description. */
export const LOAD_BUGS: Readonly<Record<string, PlantedBug>> = {
  'a shard moves as soon as its broker is busy': {
    plant: () => replace(ShardBalancer, 'hasLasted', (_, __, [, isImbalanced]) => isImbalanced),
    simulation: 'load-moves',
    hint: 1,
    symptom: /because of a burst/,
  },
  'a pinned shard moves because of load': {
    plant: () => replace(ShardBalancer, 'isPinned', () => false),
    simulation: 'load-moves',
    hint: 1,
    symptom: /a pinned shard moves/,
  },
  'the coordinator ignores load': {
    plant: () => replace(Coordinator, 'balance', () => undefined),
    simulation: 'load-moves',
    hint: 1,
    symptom: /hot shards are on different brokers/,
  },
};
