import { describe, expect, test } from '@jest/globals';
import fc from 'fast-check';
import { mergeConditions } from '../../../operator/plan/status/merge-conditions.ts';
import { fingerprint } from '../../../operator/plan/resources/hash.ts';
import { strategicMerge } from '../../../operator/plan/resources/strategic-merge.ts';
import { viewPod } from '../../../operator/plan/pod-view.ts';
import { parseQuantity } from '../../../operator/plan/quantity.ts';
import { amount, formatTime, listed, parseTime } from '../../../operator/plan/format.ts';
import { START } from './support.ts';

test.each<[string | number, number | undefined]>([
  ['500m', 0.5],
  ['1', 1],
  [2, 2],
  ['1Gi', 2 ** 30],
  ['1.5Mi', 1.5 * 2 ** 20],
  ['100k', 100_000],
  ['1e3', 1000],
  ['12E', 12e18],
  ['1 GB', undefined],
  ['', undefined],
])('quantity %j is %j', (text, value) => {
  expect(parseQuantity(text)).toBe(value);
});

describe('RFC 3339 times', () => {
  test('are formatted in whole seconds', () => {
    expect(formatTime(START + 61_999)).toBe('2026-01-01T00:01:01Z');
  });

  test('are parsed with microseconds and a time zone, and are undefined if invalid', () => {
    expect(parseTime('2026-01-01T01:00:00.123456+01:00')).toBe(START + 123);
    expect(parseTime('yesterday')).toBeUndefined();
    expect(parseTime(undefined)).toBeUndefined();
  });
});

test('numbers and lists are formatted for messages', () => {
  expect([0.44, 12.6, 1234.5, 1_234_567].map(amount)).toEqual(['0.4', '13', '1,235', '1,234,567']);
  expect([[], ['a'], ['a', 'b'], ['a', 'b', 'c']].map(listed)).toEqual(['', 'a', 'a and b', 'a, b and c']);
});

describe('a fingerprint', () => {
  test('depends on the values, but not on the order of properties', () => {
    expect(fingerprint({ a: 1, b: { c: 2, d: 3 } })).toBe(fingerprint({ b: { d: 3, c: 2 }, a: 1 }));
    expect(fingerprint({ a: [1, 2] })).not.toBe(fingerprint({ a: [2, 1] }));
    expect(fingerprint({ a: undefined })).toBe(fingerprint({}));
    expect(fingerprint({})).toMatch(/^[a-z0-9]{10}$/);
  });
});

describe('strategicMerge', () => {
  const base = {
    metadata: { labels: { a: '1', b: '2' } },
    spec: {
      containers: [
        { name: 'broker', env: [{ name: 'A', value: '1' }], args: ['serve'] },
        { name: 'other', image: 'x' },
      ],
      tolerations: [{ key: 'k' }],
    },
  };

  test('merges objects and lists of named items, and replaces everything else', () => {
    expect(
      strategicMerge(base, {
        metadata: { labels: { b: '3' } },
        spec: {
          containers: [
            { name: 'broker', env: [{ name: 'B', value: '2' }], args: ['serve', '-v'] },
            { name: 'sidecar' },
          ],
          tolerations: [{ operator: 'Exists' }],
        },
      }),
    ).toEqual({
      metadata: { labels: { a: '1', b: '3' } },
      spec: {
        containers: [
          {
            name: 'broker',
            env: [
              { name: 'A', value: '1' },
              { name: 'B', value: '2' },
            ],
            args: ['serve', '-v'],
          },
          { name: 'other', image: 'x' },
          { name: 'sidecar' },
        ],
        tolerations: [{ operator: 'Exists' }],
      },
    });
  });

  test.each<[string, object[], object[], object[]]>([
    [
      'mounts at another path',
      [{ name: 'tmp', mountPath: '/tmp' }],
      [
        { name: 'tmp', mountPath: '/a' },
        { name: 'tmp', mountPath: '/b' },
      ],
      [
        { name: 'tmp', mountPath: '/tmp' },
        { name: 'tmp', mountPath: '/a' },
        { name: 'tmp', mountPath: '/b' },
      ],
    ],
    [
      'ports of another protocol',
      [{ name: 'dns', containerPort: 53, protocol: 'TCP' }],
      [
        { containerPort: 53, protocol: 'UDP' },
        { containerPort: 53, hostPort: 53 },
      ],
      [
        { name: 'dns', containerPort: 53, protocol: 'TCP', hostPort: 53 },
        { containerPort: 53, protocol: 'UDP' },
      ],
    ],
    [
      'a strict and a lax spread over the same zones',
      [{ topologyKey: 'zone', whenUnsatisfiable: 'ScheduleAnyway', maxSkew: 1 }],
      [
        { topologyKey: 'zone', whenUnsatisfiable: 'DoNotSchedule', maxSkew: 3 },
        { topologyKey: 'zone', maxSkew: 2 },
      ],
      [
        { topologyKey: 'zone', whenUnsatisfiable: 'ScheduleAnyway', maxSkew: 2 },
        { topologyKey: 'zone', whenUnsatisfiable: 'DoNotSchedule', maxSkew: 3 },
      ],
    ],
  ])('identifies list items as Kubernetes does: %s', (_, list, patch, merged) => {
    expect(strategicMerge(list, patch)).toEqual(merged);
    expect(strategicMerge(merged, patch)).toEqual(merged);
  });

  test('removes null properties and items with $patch: delete', () => {
    const patch = {
      metadata: { labels: { a: null } },
      spec: { containers: [{ name: 'other', $patch: 'delete' }], tolerations: null },
    };
    expect(strategicMerge(base, patch)).toEqual({
      metadata: { labels: { b: '2' } },
      spec: { containers: [base.spec.containers[0]] },
    });
  });

  test('changes nothing for an empty patch, and never mutates its input', () => {
    const before = structuredClone(base);
    expect(strategicMerge(base, {})).toEqual(before);
    strategicMerge(base, { spec: { containers: [{ name: 'broker', env: null }] } });
    expect(base).toEqual(before);
  });

  test('is idempotent', () => {
    const json = fc.letrec<{ value: unknown }>((tie) => ({
      value: fc.oneof(
        { maxDepth: 3 },
        fc.constantFrom('a', 'b', 1, true, null),
        fc.uniqueArray(fc.record({ name: fc.constantFrom('x', 'y', 'z'), of: tie('value') }), {
          maxLength: 3,
          selector: ({ name }) => name,
        }),
        fc.dictionary(fc.constantFrom('a', 'b', 'name'), tie('value'), { maxKeys: 3 }),
      ),
    })).value;
    const object = fc.dictionary(fc.constantFrom('a', 'b', 'c'), json, { maxKeys: 3 });
    fc.assert(
      fc.property(object, object, (one, other) => {
        const once = strategicMerge(one, other);
        expect(strategicMerge(once, other)).toEqual(once);
      }),
    );
  });
});

describe('mergeConditions', () => {
  const verdict = { type: 'Available', status: 'True', reason: 'Because', message: 'it is' } as const;

  test('keeps lastTransitionTime if only the reason changes', () => {
    const [first] = mergeConditions([], [verdict], 1, START);
    const [second] = mergeConditions([first!], [{ ...verdict, reason: 'Other' }], 2, START + 60_000);
    expect(second).toEqual({
      ...verdict,
      reason: 'Other',
      observedGeneration: 2,
      lastTransitionTime: '2026-01-01T00:00:00Z',
    });
    const [third] = mergeConditions([second!], [{ ...verdict, status: 'False' }], 2, START + 60_000);
    expect(third!.lastTransitionTime).toBe('2026-01-01T00:01:00Z');
  });

  test('keeps the conditions of other controllers', () => {
    const foreign = {
      type: 'Audited',
      status: 'True',
      reason: 'R',
      message: 'm',
      lastTransitionTime: formatTime(START),
    } as const;
    expect(mergeConditions([foreign], [verdict], 1, START)).toContainEqual(foreign);
  });
});

describe('viewPod', () => {
  const pod = (status: object, metadata: object = {}, now = START + 60_000) =>
    viewPod(
      {
        apiVersion: 'v1',
        kind: 'Pod',
        metadata: { name: 'hub-default-3', uid: 'u', creationTimestamp: formatTime(START), ...metadata },
        status,
      },
      now,
      'broker',
    );

  test('reads the fields of a ready pod', () => {
    const conditions = [{ type: 'Ready', status: 'True', lastTransitionTime: formatTime(START + 5000) }];
    const containerStatuses = [{ name: 'broker', state: { running: {} } }];
    expect(pod({ conditions, containerStatuses, podIP: '10.1.2.3' })).toMatchObject({
      ordinal: 3,
      ready: true,
      running: true,
      since: START + 5000,
      ip: '10.1.2.3',
      trouble: undefined,
    });
  });

  test('reports a terminating pod as not ready', () => {
    const conditions = [{ type: 'Ready', status: 'True' }];
    expect(pod({ conditions }, { deletionTimestamp: formatTime(START) })).toMatchObject({
      ready: false,
      deleting: true,
    });
  });

  test('tolerates an unscheduled pod for a while, as its volume may be provisioning', () => {
    const message = 'pod has unbound immediate PersistentVolumeClaims';
    const conditions = [{ type: 'PodScheduled', status: 'False', reason: 'Unschedulable', message }];
    expect(pod({ conditions }, {}, START + 29_000)?.trouble).toBeUndefined();
    expect(pod({ conditions }, {}, START + 31_000)?.trouble).toEqual({ reason: 'Unschedulable', message });
  });

  test('reports no problem for a terminating pod whose container has exited', () => {
    const containerStatuses = [
      { name: 'broker', state: { terminated: { exitCode: 0, reason: 'Completed' } } },
    ];
    expect(pod({ containerStatuses }, { deletionTimestamp: formatTime(START) })?.trouble).toBeUndefined();
    expect(pod({ containerStatuses })?.trouble).toMatchObject({ reason: 'Completed' });
  });

  test('reports the last crash of a restarted container until it has been ready', () => {
    const seen = (exitCode: number, startedAt: number, since: number) => {
      const reason = exitCode === 137 ? 'OOMKilled' : 'Error';
      const terminated = { exitCode, reason, message: 'a log\nerror: NATS does not answer\nhint: --help' };
      const state = { running: { startedAt: formatTime(startedAt) } };
      return pod({
        conditions: [{ type: 'Ready', status: 'False', lastTransitionTime: formatTime(since) }],
        containerStatuses: [{ name: 'broker', ready: false, state, lastState: { terminated } }],
      })?.trouble;
    };
    expect(seen(4, START + 60_000, START)).toEqual({
      reason: 'CrashLoopBackOff',
      message: 'exit code 4 (Error): NATS does not answer',
    });
    // It was ready and is now draining. Treating it as broken would delete it with its shards.
    expect(seen(4, START + 60_000, START + 90_000)).toBeUndefined();
    // It was killed for an unrelated reason, such as a node upgrade.
    expect(seen(143, START + 60_000, START)).toBeUndefined();
    expect(seen(137, START + 60_000, START)).toMatchObject({ reason: 'OOMKilled' });
  });

  test('reports the same problem throughout a crash loop, because each change is a status write', () => {
    const terminated = { exitCode: 6, reason: 'Error', message: 'error: NATS does not let the broker in' };
    const startedAt = formatTime(START + 60_000);
    const seen = [
      { state: { terminated } },
      { state: { waiting: { reason: 'CrashLoopBackOff' } }, lastState: { terminated } },
      { state: { running: { startedAt } }, lastState: { terminated } },
    ].map((each) => pod({ containerStatuses: [{ name: 'broker', ready: false, ...each }] })?.trouble);
    expect(new Set(seen.map((trouble) => JSON.stringify(trouble))).size).toBe(1);
  });

  test.each<[string, object, { reason: string; message: string } | undefined]>([
    [
      'an image that is not there',
      {
        containerStatuses: [
          { name: 'broker', state: { waiting: { reason: 'ErrImagePull', message: 'not found' } } },
        ],
      },
      { reason: 'ErrImagePull', message: 'not found' },
    ],
    [
      'being made is none',
      { containerStatuses: [{ name: 'broker', state: { waiting: { reason: 'ContainerCreating' } } }] },
      undefined,
    ],
    [
      'last words of a broker that ends again and again',
      {
        containerStatuses: [
          {
            name: 'broker',
            state: { waiting: { reason: 'CrashLoopBackOff', message: 'back-off 40s' } },
            lastState: {
              terminated: { exitCode: 2, reason: 'Error', message: 'one\nunknown key nats.srvers\n' },
            },
          },
        ],
      },
      { reason: 'CrashLoopBackOff', message: 'exit code 2 (Error): one unknown key nats.srvers' },
    ],
    [
      'fields of the spec that a broker knows by other names',
      {
        containerStatuses: [
          {
            name: 'broker',
            state: { terminated: { exitCode: 5, reason: 'Error', message: 'error: lower nats.replicas' } },
          },
        ],
      },
      { reason: 'CrashLoopBackOff', message: 'exit code 5 (Error): lower spec.durability.replicas' },
    ],
    [
      'no node has room',
      {
        conditions: [
          { type: 'PodScheduled', status: 'False', reason: 'Unschedulable', message: '0/3 nodes' },
        ],
      },
      { reason: 'Unschedulable', message: '0/3 nodes' },
    ],
  ])('reports the problem: %s', (_, status, trouble) => {
    expect(pod(status)?.trouble).toEqual(trouble);
  });
});
