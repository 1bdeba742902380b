import { describe, expect, test } from '@jest/globals';
import { strategicMerge } from '../../../../operator/plan/resources/strategic-merge.ts';
import fc from '../../../support/fast-check.ts';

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
