import { LogWriter } from '../../../../src/broker/owner/log/log-writer.ts';
import { OwnershipCheck } from '../../../../src/broker/owner/log/ownership-check.ts';
import { FailureDetector } from '../../../../src/cluster/failure-detector.ts';
import { Membership } from '../../../../src/cluster/membership.ts';
import { PartitionGuard } from '../../../../src/cluster/partition-guard.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace } from './planted.ts';

const UNSERVED = /is not served in time/;

/** The private state of `Membership`. */
interface WithDetector {
  readonly detector: FailureDetector;
}

/** The bugs, by description. */
export const CUT_OFF_BUGS: Readonly<Record<string, PlantedBug>> = {
  'an owner trusts its own heartbeats instead of the log': {
    plant: () =>
      replace<{ options: { cluster: WithDetector } }>(
        OwnershipCheck,
        'confirmed',
        ({ options }, original) => original() === true || options.cluster.detector.isReachable,
      ),
    hint: 4,
    simulation: 'zones',
    symptom: /is delivered again/,
  },
  'a cut-off broker that hears itself does not tell its clients': {
    plant: () => replace(PartitionGuard, 'isInMinority', () => false),
    hint: 1,
    simulation: 'zones',
    symptom: UNSERVED,
  },
  'an isolated broker tells a client that the other brokers are dead': {
    plant: () => replace(Membership, 'isReachable', () => true),
    hint: 2,
    simulation: 'zones',
    symptom: /says that a working broker is dead/,
  },
  'a confirmation over a slow link never leads to a delivery': {
    plant: () => replace(LogWriter, 'usualCommitMs', () => 0),
    hint: 3,
    simulation: 'slow-links',
    symptom: UNSERVED,
  },
  'a broker that has lost only the log keeps its shards': {
    plant: () => replace(FailureDetector, 'withdraw', () => {}),
    hint: 3,
    simulation: 'lost-logs',
    symptom: UNSERVED,
  },
  'brokers that have no route to each other stay at their servers': {
    plant: () => replace(PartitionGuard, 'rejoinIfSplit', () => {}),
    hint: 1,
    simulation: 'lost-routes',
    symptom: UNSERVED,
  },
};
