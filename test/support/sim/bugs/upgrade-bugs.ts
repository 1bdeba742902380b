import { Coordinator } from '../../../../src/cluster/coordinator.ts';
import { FailureDetector } from '../../../../src/cluster/failure-detector.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace } from './planted.ts';

/** The bugs, by description. */
export const UPGRADE_BUGS: Readonly<Record<string, PlantedBug>> = {
  'the feature level rises as soon as the last old broker counts as dead': {
    plant: () => replace(Coordinator, 'awaitedBrokers', () => []),
    simulation: 'upgrades',
    symptom: /rises too early/,
    hint: 1,
  },
  'a broker that has stopped holds the feature level': {
    plant: () => replace(FailureDetector, 'hasLeft', () => false),
    simulation: 'upgrades',
    symptom: /rises too late/,
    hint: 1,
  },
};
