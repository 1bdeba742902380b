/** Pods that are cut off, full or silent, although Kubernetes reports most of them as ready. */
import { describe, expect, test } from '@jest/globals';
import { LABEL } from '../../../operator/plan/context.ts';
import { plan } from '../../../operator/plan/plan.ts';
import type { Plan } from '../../../operator/plan/plan.ts';
import type { PodView } from '../../../operator/plan/pod-view.ts';
import { find } from '../../../operator/plan/snapshot.ts';
import type { Snapshot } from '../../../operator/plan/snapshot.ts';
import {
  reconciled,
  runningCluster,
  verdict,
  withBrokers,
  withServers,
  withSpec,
} from './running-cluster.ts';
import { BLOATED, SimulatedCluster } from './simulated-cluster.ts';
import { SERVING, shard } from './support.ts';

const SPEC = {
  autoscaling: { mode: 'Manual' },
  durability: { replicas: 3 },
  nats: { managed: { servers: 3 } },
};
const RUNNING = runningCluster(SPEC);
const SHARDS = Array.from({ length: 16 }, (_, at) => shard(at));

/** `isolated` is cut off from the operator too. `silent` serves, but the operator can't reach it. */
const BROKER_STATES = ['serving', 'full', 'cut off', 'isolated', 'silent'] as const;
/** `unnoticed` is cut off, but passes its readiness probe. */
const SERVER_STATES = ['connected', 'cut off', 'unnoticed'] as const;
type BrokerState = (typeof BROKER_STATES)[number];
type ServerState = (typeof SERVER_STATES)[number];

const isMember = (state: BrokerState) => state !== 'cut off' && state !== 'isolated';
const accepts = (state: BrokerState) => state === 'serving' || state === 'silent';
const triples = <T>(values: readonly T[]) =>
  values.flatMap((a) => values.flatMap((b) => values.map((c) => [a, b, c])));

/** What the operator observes of a cluster in that state. */
function observed(
  brokers: readonly BrokerState[],
  servers: readonly ServerState[] = ['connected', 'connected', 'connected'],
  base = RUNNING,
): Snapshot {
  const members = [0, 1, 2].filter((ordinal) => isMember(brokers[ordinal]));
  const disconnectedServers = [0, 1, 2]
    .filter((at) => servers[at] !== 'connected')
    .map((at) => `hub-nats-${at}`);
  const reportsOf = ({ ordinal, reports }: PodView) => {
    const state = brokers[ordinal];
    const capacity = {
      ...reports.capacity,
      liveBrokers: (isMember(state) ? members : [ordinal]).map((at) => `hub-default-${at}-4f9a1c`),
      ...(isMember(state) && {
        disconnectedServers,
        shards: SHARDS.filter((_, at) => members[at % members.length] === ordinal),
      }),
      ...(state === 'full' && { memory: 2 ** 30 }),
    };
    if (state === 'isolated' || state === 'silent') return { ...reports, capacity, failure: 'no response' };
    return {
      ...reports,
      capacity,
      drain: SERVING,
      ...(state === 'cut off' && { impairment: 'NATS is unreachable' }),
    };
  };
  const snapshot = withServers(
    withBrokers(base, (pod) => ({ reports: reportsOf(pod) })),
    ({ ordinal }) => ({
      reports: {},
      hasStarted: true,
      ...(servers[ordinal] === 'cut off' && { ready: false, since: base.now }),
    }),
  );
  const dependents = snapshot.pods['default'].map(({ name, uid }) => ({
    kind: 'Pod',
    metadata: { name, uid, labels: { [LABEL.component]: 'broker', [LABEL.inService]: 'true' } },
  }));
  return { ...snapshot, dependents };
}

const outdatedIf = (isOutdated: readonly boolean[]) => (pod: PodView) =>
  isOutdated[pod.ordinal] && { revision: 'old' };
const stoppedBy = ({ evacuate, removePods }: Plan) => [...evacuate, ...removePods.map(({ pod }) => pod)];
const labelledOut = ({ relabel }: Plan) =>
  relabel
    .filter(({ metadata }) => metadata.labels?.[LABEL.inService] === 'false')
    .map(({ object }) => object.metadata.name);
const conditionOf = (snapshot: Snapshot, type: string) =>
  plan(snapshot).status.conditions.find((each) => each.type === type);

describe('for any mix of serving, full, cut-off and silent brokers', () => {
  const mixes = triples(BROKER_STATES);

  test('an update stops a broker that is known to serve only if the two others serve', () => {
    const wrong = mixes.flatMap((states) =>
      triples([true, false])
        .filter((isOutdated) => {
          const stopped = stoppedBy(plan(withBrokers(observed(states), outdatedIf(isOutdated))));
          return stopped.some(({ ordinal }) => {
            const others = states.filter((_, at) => at !== ordinal);
            if (states[ordinal] === 'serving') return !others.every(accepts);
            return states[ordinal] === 'silent' && !others.some(accepts);
          });
        })
        .map((isOutdated) => `${states.join()} with the outdated ${isOutdated.join()}`),
    );
    expect(wrong).toEqual([]);
  });

  test('a scale-down never stops the last broker that accepts tasks', () => {
    const wrong = mixes.filter((states) => {
      const stopped = stoppedBy(plan(withSpec(observed(states), { ...SPEC, replicas: 2 })));
      return stopped.length > 0 && accepts(states[2]) && !states.slice(0, 2).some(accepts);
    });
    expect(wrong).toEqual([]);
  });

  test('the cluster is available only if every shard accepts tasks', () => {
    const wrong = mixes.filter((states) => {
      const members = states.filter(isMember);
      const later = reconciled(observed(states), 20_000);
      return (
        verdict(later, 'Available').startsWith('True') && !(members.length > 0 && members.every(accepts))
      );
    });
    expect(wrong).toEqual([]);
  });

  test('exactly the cut-off brokers leave the Service, if a broker that answers remains', () => {
    for (const states of mixes) {
      const hasWitness = states.some((state) => state === 'serving' || state === 'full');
      const expected = [0, 1, 2]
        .filter((at) => hasWitness && !isMember(states[at]))
        .map((at) => `hub-default-${at}`);
      expect([states, labelledOut(plan(observed(states)))]).toEqual([states, expected]);
    }
  });
});

describe('for any mix of connected and cut-off NATS servers', () => {
  const brokers = ['serving', 'serving', 'serving'] as const;
  const mixes = triples(SERVER_STATES);

  test('an update stops a connected server only if the two others are connected', () => {
    const wrong = mixes.flatMap((states) =>
      triples([true, false])
        .filter((isOutdated) =>
          stoppedBy(plan(withServers(observed(brokers, states), outdatedIf(isOutdated)))).some(
            ({ ordinal }) => states[ordinal] === 'connected' && states.some((state) => state !== 'connected'),
          ),
        )
        .map((isOutdated) => `${states.join()} with the outdated ${isOutdated.join()}`),
    );
    expect(wrong).toEqual([]);
  });

  test('the budget allows an eviction, and the cluster is ready, only if all are connected', () => {
    for (const states of mixes) {
      const { apply, status } = plan(observed(brokers, states));
      const { maxUnavailable } = find(apply, 'PodDisruptionBudget', 'hub-nats').spec;
      const allowed = maxUnavailable - states.filter((state) => state === 'cut off').length;
      const isWhole = states.every((state) => state === 'connected');
      expect([states, allowed > 0, status.phase === 'Ready']).toEqual([states, isWhole, isWhole]);
    }
  });

  test.each(['cut off', 'unnoticed'] as const)(
    'the status and an Event name a server that is %s',
    (state) => {
      const { events } = plan(observed(brokers, [state, 'connected', 'connected']));
      expect(events).toContainEqual({
        type: 'Warning',
        reason: 'NatsServerCutOff',
        message:
          'hub-nats-0 runs without contact to another NATS server; check the network and the NetworkPolicies for port 6222',
      });
    },
  );

  test('a server that has just been replaced is not reported', () => {
    const snapshot = observed(brokers, ['unnoticed', 'connected', 'connected']);
    const replaced = withServers(snapshot, ({ ordinal }) => ordinal === 0 && { since: snapshot.now - 2000 });
    expect(verdict(replaced, 'Degraded')).toBe('False AsExpected');
  });

  test.each([
    ['memory', true, []],
    ['memory', false, ['hub-nats-0']],
    ['file', true, ['hub-nats-0']],
  ])(
    'after a long outage with storage in %s, and servers that had started: %s, an update replaces %j',
    (storage, hasStarted, names) => {
      const base = runningCluster({ ...SPEC, durability: { replicas: 3, storage } });
      const snapshot = withServers(base, () => ({ ready: false, revision: 'old', hasStarted }));
      expect(stoppedBy(plan(snapshot)).map(({ name }) => name)).toEqual(names);
    },
  );
});

describe('a broker that the others have lost', () => {
  const states = ['serving', 'isolated', 'serving'] as const;

  test('is named with its node, and the HTTP port is not blamed', () => {
    const snapshot = reconciled(observed(states), 60_000);
    expect(plan(snapshot).status.ready).toBe('2/3');
    expect(verdict(snapshot, 'Available')).toBe('True BrokersReady');
    expect(verdict(snapshot, 'CapacityStale')).toBe('False Fresh');
    expect(conditionOf(snapshot, 'Degraded')).toMatchObject({
      reason: 'BrokerCutOff',
      message: expect.stringContaining(
        'hub-default-1 is failing, BrokerCutOff: it runs on node node-1, but the other brokers have lost it',
      ),
    });
  });

  test('is named with the other pods of its node that are cut off', () => {
    const { message } = conditionOf(observed(states, ['connected', 'cut off', 'connected']), 'Degraded');
    expect(message).toContain(
      'hub-default-1 and hub-nats-1 have lost their peers, and all run on node node-1',
    );
  });

  test('is the only broker that the budget does not protect', () => {
    expect(find(plan(observed(states)).apply, 'PodDisruptionBudget', 'hub-default').spec).toMatchObject({
      maxUnavailable: 0,
      selector: { matchExpressions: [{ key: LABEL.inService, operator: 'NotIn', values: ['false'] }] },
    });
  });

  test('returns to the Service when the others hear it again', () => {
    const healed = observed(['serving', 'serving', 'serving']);
    healed.dependents[1].metadata.labels[LABEL.inService] = 'false';
    expect(plan(healed).relabel).toMatchObject([
      {
        object: { metadata: { name: 'hub-default-1' } },
        metadata: { labels: { [LABEL.inService]: 'true' } },
      },
    ]);
  });

  test('stays in the Service if the others are not named after their pods', () => {
    const snapshot = withBrokers(observed(states), ({ reports }) => ({
      reports: { ...reports, capacity: { ...reports.capacity, liveBrokers: ['custom-4f9a1c'] } },
    }));
    expect(labelledOut(plan(snapshot))).toEqual([]);
  });

  test('is not confused with a silent broker that has several processes', () => {
    const liveBrokers = [0, 1, 2].map((at) => `hub-default-${at}.w1-4f9a1c`);
    const snapshot = withBrokers(observed(['serving', 'silent', 'serving']), ({ reports }) => ({
      reports: { ...reports, capacity: { ...reports.capacity, liveBrokers } },
    }));
    expect(labelledOut(plan(snapshot))).toEqual([]);
  });
});

test('the Service selects by the label only when the pods of an older operator have got it', () => {
  const snapshot = observed(['serving', 'serving', 'serving']);
  const selectorOf = (planned: Plan) => find(planned.apply, 'Service', 'hub').spec.selector;
  expect(selectorOf(plan(snapshot))).toMatchObject({ [LABEL.inService]: 'true' });

  delete snapshot.dependents[2].metadata.labels[LABEL.inService];
  const planned = plan(snapshot);
  expect(Object.keys(selectorOf(planned))).not.toContain(LABEL.inService);
  expect(planned.relabel).toMatchObject([{ object: { metadata: { name: 'hub-default-2' } } }]);
});

describe('an update', () => {
  function run(world: SimulatedCluster, image: string): string[] {
    world.change({ image });
    for (let turn = 0; turn < 100; turn++) world.tick();
    expect([...world.violations]).toEqual([]);
    return world.pods
      .filter(({ pool }) => pool !== undefined)
      .map((pod) => pod.image)
      .sort();
  }

  test('stops at the first broker that refuses all tasks', () => {
    const world = new SimulatedCluster(1);
    run(world, 'agenthub:1');
    expect(run(world, BLOATED)).toEqual(['agenthub:1', 'agenthub:1', BLOATED]);
    expect(world.status.conditions).toEqual(
      expect.arrayContaining([
        expect.objectContaining({ type: 'Progressing', reason: 'UpdateStuck' }),
        expect.objectContaining({ type: 'Available', status: 'False', reason: 'MemoryFull' }),
      ]),
    );
    expect(run(world, 'agenthub:1')).toEqual(Array(3).fill('agenthub:1'));
  });

  test('replaces brokers that are all full', () => {
    const world = new SimulatedCluster(1);
    run(world, BLOATED);
    expect(run(world, 'agenthub:2')).toEqual(Array(3).fill('agenthub:2'));
    expect(world.status.phase).toBe('Ready');
  });
});
