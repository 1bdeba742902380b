import { describe, expect, test } from '@jest/globals';
import { createAccount, fromSeed } from 'nkeys.js';
import { natsPublicKey, newNatsSeed } from '../../../../operator/plan/nats/seeds.ts';
import type { NatsKeys, NatsSecretData } from '../../../../operator/plan/nats/keys.ts';
import { NATS_KEYS as FIELDS, rotated } from '../../../../operator/plan/nats/keys.ts';
import { planNatsRotation } from '../../../../operator/plan/nats/rotation.ts';
import { plan } from '../../../../operator/plan/plan.ts';
import type { Snapshot } from '../../../../operator/plan/snapshot.ts';
import type { PodView } from '../../../../operator/plan/pod-view.ts';
import { brokerReports, cluster, NATS_KEYS, pod, newClusterSnapshot } from '../support.ts';

const ROTATION_REQUEST = { 'agenthub.io/rotate-nats-credentials': 'today' };
const { current } = NATS_KEYS;

function broker(ordinal: number, natsUser?: string, overrides: Partial<PodView> = {}): PodView {
  return pod(ordinal, {
    reports: brokerReports(`hub-default-${ordinal}`, natsUser ? { natsUser } : {}),
    ...overrides,
  });
}

interface RotationCase {
  readonly keys?: Partial<NatsKeys>;
  readonly requested?: string;
  /** Servers that have the newest configuration; default: all of three. */
  readonly updated?: number;
  readonly brokers?: readonly PodView[];
}

function step({ keys = {}, requested, updated = 3, brokers = [broker(0, current)] }: RotationCase) {
  const pods = [0, 1, 2].map((ordinal) => pod(ordinal, { revision: ordinal < updated ? 'new' : 'old' }));
  const rollout =
    updated === 3
      ? ({ state: 'done', updated: 3 } as const)
      : ({ state: 'waiting', updated, reason: 'a server is being replaced' } as const);
  return planNatsRotation({
    keys: { ...NATS_KEYS, ...keys },
    requested,
    servers: { rollout, pods, servers: 3 },
    brokers,
  }).step;
}

describe('the rotation of the NATS credential', () => {
  const next = 'UNEXT';
  const former = 'UFORMER';
  test.each<[string, RotationCase, ReturnType<typeof step>]>([
    ['does not start without the annotation', {}, undefined],
    ['starts with a new annotation value', { requested: 'today' }, 'begin'],
    [
      'does not start again for the same value',
      { requested: 'today', keys: { rotation: 'today' } },
      undefined,
    ],
    ['does not start when the annotation is removed', { keys: { rotation: 'today' } }, undefined],
    ['waits while the servers are being updated', { keys: { next }, updated: 2 }, undefined],
    ['promotes the new key when all servers accept it', { keys: { next } }, 'promote'],
    [
      'defers a second request until the first is done',
      { keys: { next, rotation: 'today' }, requested: 'now', updated: 1 },
      undefined,
    ],
    ['finishes when all brokers use the new key', { keys: { former } }, 'finish'],
    ['waits for a broker with the old key', { keys: { former }, brokers: [broker(0, former)] }, undefined],
    [
      'waits for a terminating broker with the old key',
      { keys: { former }, brokers: [broker(0, current), broker(1, former, { deleting: true })] },
      undefined,
    ],
    ['waits for a broker that reports no key', { keys: { former }, brokers: [broker(0)] }, undefined],
    [
      'waits for a broker that reported the new key, but has stopped responding',
      {
        keys: { former },
        brokers: [
          broker(0, current, { reports: { ...brokerReports('b', { natsUser: current }), failure: 'x' } }),
        ],
      },
      undefined,
    ],
    [
      'does not wait for an unschedulable pod',
      { keys: { former }, brokers: [broker(0, undefined, { node: undefined })] },
      'finish',
    ],
    ['finishes if there are no brokers', { keys: { former }, brokers: [] }, 'finish'],
  ])('%s', (_, world, expected) => {
    expect(step(world)).toBe(expected);
  });

  test("keeps the brokers' keys accepted at every step, and finally removes the old key", () => {
    let made = 0;
    let data: NatsSecretData = { seed: 's0', rotation: '' };
    const seen: string[][] = [];
    for (const each of ['begin', 'promote', 'finish'] as const) {
      const before = data;
      data = rotated(data, each, 'w', () => `s${++made}`)!;
      const shown = [before[FIELDS.seed], data[FIELDS.seed]];
      const known = [before['seed'], before['next'], before['former']].filter((seed) => seed !== undefined);
      expect(known).toEqual(expect.arrayContaining(shown));
      seen.push(Object.values(data));
    }
    expect(seen).toEqual([
      ['s0', 's1', 'w'],
      ['s1', 's0', 'w'],
      ['s1', 'w'],
    ]);
  });

  test.each([
    ['begin', { seed: 'a', next: 'b' }],
    ['begin', { seed: 'a', former: 'b' }],
    ['promote', { seed: 'a' }],
    ['promote', { seed: 'a', next: 'b', former: 'c' }],
    ['finish', { seed: 'a' }],
    ['finish', { seed: 'a', next: 'b', former: 'c' }],
    ['begin', {}],
  ] as const)('ignores the step %s for %j, as after a concurrent change', (each, data) => {
    expect(rotated(data, each, 'w', () => 'new')).toBeUndefined();
  });
});

describe('the plan of a rotation', () => {
  function snapshot(overrides: Partial<Snapshot> = {}): Snapshot {
    return {
      ...newClusterSnapshot(
        cluster({ replicas: 1, autoscaling: { mode: 'Manual' } }, { annotations: ROTATION_REQUEST }),
      ),
      ...overrides,
    };
  }
  const config = (natsKeys: NatsKeys): string => {
    const map = plan(snapshot({ natsKeys })).apply.find(
      ({ kind, metadata }) => kind === 'ConfigMap' && metadata.name.startsWith('hub-nats-'),
    );
    return JSON.stringify(map?.['data']);
  };

  test('configures the servers with both keys, and does not change that on promotion', () => {
    const bothKeys = { ...NATS_KEYS, next: 'UNEXT' };
    expect(config(bothKeys)).toContain('UBROKERS');
    expect(config(bothKeys)).toContain('UNEXT');
    expect(config({ ...NATS_KEYS, current: 'UNEXT', former: 'UBROKERS' })).toBe(config(bothKeys));
    expect(config({ ...NATS_KEYS, current: 'UNEXT' })).not.toContain('UBROKERS');
  });

  test('negotiates compression only while the servers present two route passwords, or they would lose routes', () => {
    expect(config({ ...NATS_KEYS, next: 'UNEXT' })).toMatch(/compression: s2_auto.*ROUTE_URL_1_2/);
    expect(config(NATS_KEYS)).not.toMatch(/compression|ROUTE_URL_1/);
  });

  test('does not restart the servers for the promotion', () => {
    const servers = (natsKeys: NatsKeys) =>
      plan(snapshot({ natsKeys })).apply.filter(({ metadata }) => metadata.name === 'hub-nats');
    expect(servers({ ...NATS_KEYS, current: 'UNEXT', former: 'UBROKERS' })).toEqual(
      servers({ ...NATS_KEYS, next: 'UNEXT' }),
    );
  });

  test('starts on request if the keys exist, and replaces no brokers', () => {
    const revision = (natsKeys: NatsKeys) =>
      plan(snapshot({ natsKeys })).apply.find(({ metadata }) => metadata.name === 'hub-default');
    expect(revision({ ...NATS_KEYS, current: 'UNEXT' })).toEqual(revision(NATS_KEYS));
    expect(plan(snapshot()).rotate).toBe('begin');
    expect(plan(snapshot({ natsKeys: undefined })).rotate).toBeUndefined();
  });

  test('does nothing while the cluster is paused', () => {
    const paused = cluster({}, { annotations: { ...ROTATION_REQUEST, 'agenthub.io/pause': 'true' } });
    expect(plan(snapshot({ cluster: paused })).rotate).toBeUndefined();
  });
});

describe('nkey seeds', () => {
  test('are unique, and give the same public key as the NATS client', () => {
    const seeds = Array.from({ length: 50 }, newNatsSeed);
    expect(new Set(seeds).size).toBe(seeds.length);
    for (const seed of seeds) {
      expect(natsPublicKey(`${seed}\n`)).toBe(fromSeed(Buffer.from(seed)).getPublicKey());
    }
  });

  test.each(['', 'SU', 'nonsense', 'SUAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA'])(
    'are invalid if they are %j',
    (text) => {
      expect(natsPublicKey(text)).toBeUndefined();
    },
  );

  test('are invalid with a wrong checksum, or if they belong to an account', () => {
    const seed = newNatsSeed();
    const at = 20;
    const other = seed[at] === 'A' ? 'B' : 'A';
    expect(natsPublicKey(seed.slice(0, at) + other + seed.slice(at + 1))).toBeUndefined();
    expect(natsPublicKey(Buffer.from(createAccount().getSeed()).toString())).toBeUndefined();
  });
});
