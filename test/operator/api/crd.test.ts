import { describe, expect, test } from '@jest/globals';
import { readBrokerCluster } from '../../../operator/api/brokercluster.ts';
import { brokerClusterCrd, objectSchema } from '../../../operator/api/crd.ts';
import type { StructuralSchema } from '../../../operator/api/crd.ts';

const METADATA = { name: 'hub', namespace: 'agents', uid: 'u1', generation: 1 };

function* walk(path: string, schema: StructuralSchema): Generator<[string, StructuralSchema]> {
  yield [path, schema];
  for (const [name, field] of Object.entries(schema.properties ?? {})) yield* walk(`${path}.${name}`, field);
  if (schema.items !== undefined) yield* walk(`${path}[]`, schema.items);
  if (typeof schema.additionalProperties === 'object') yield* walk(`${path}.*`, schema.additionalProperties);
}

const all = [...walk('', objectSchema())];

describe('the BrokerCluster CRD', () => {
  test('describes every field', () => {
    const silent = all.filter(
      ([path, { description }]) => description === undefined && !path.endsWith('.*') && path !== '.metadata',
    );
    expect(silent.filter(([path]) => !path.endsWith('[]')).map(([path]) => path)).toEqual([]);
  });

  test('uses no JSON Schema keyword that Kubernetes rejects', () => {
    const refused = [
      '$ref',
      '$defs',
      'definitions',
      'anyOf',
      'oneOf',
      'allOf',
      'const',
      'propertyNames',
      'patternProperties',
      'exclusiveMinimum',
      'id',
    ];
    const found = all.flatMap(([path, schema]) =>
      refused.filter((word) => word in schema).map((word) => `${path}: ${word}`),
    );
    expect(found).toEqual([]);
    expect(all.filter(([, schema]) => schema.additionalProperties === false)).toEqual([]);
  });

  test('gives every field a type', () => {
    const untyped = all.filter(
      ([, schema]) => schema.type === undefined && schema['x-kubernetes-int-or-string'] !== true,
    );
    expect(untyped).toEqual([]);
  });

  test('bounds every list of the spec, so that the cost of CEL rules is bounded', () => {
    const endless = all.filter(
      ([path, schema]) =>
        path.startsWith('.spec') && schema.type === 'array' && schema['maxItems'] === undefined,
    );
    expect(endless.map(([path]) => path)).toEqual([]);
  });

  test('has only patterns that RE2 accepts', () => {
    const lookarounds = all.filter(
      ([, { pattern }]) => typeof pattern === 'string' && /\(\?[=!<]/.test(pattern),
    );
    expect(lookarounds).toEqual([]);
  });

  test('gives every validation rule a helpful message', () => {
    const rules = all.flatMap(
      ([, schema]) => (schema['x-kubernetes-validations'] ?? []) as { message?: string }[],
    );
    expect(rules.length).toBeGreaterThan(20);
    expect(rules.filter(({ message }) => message === undefined || message.length < 15)).toEqual([]);
  });

  test('has the status and scale subresources', () => {
    expect(brokerClusterCrd()).toMatchObject({
      spec: { versions: [{ subresources: { status: {}, scale: { specReplicasPath: '.spec.replicas' } } }] },
    });
  });
});

describe('a BrokerCluster', () => {
  test('defaults to two brokers, three NATS servers and three copies of each record', () => {
    const { spec, status } = readBrokerCluster({ metadata: METADATA });
    expect(spec).toMatchObject({
      replicas: 2,
      shards: 16,
      pools: [{ name: 'default', minReplicas: 2, maxReplicas: 10, rules: [] }],
      durability: { replicas: 3, storage: 'file' },
      nats: { managed: { servers: 3 } },
      autoscaling: { mode: 'Auto', tolerancePercent: 10, scaleDown: { stabilizationWindowSeconds: 300 } },
      auth: { anonymous: false },
    });
    expect(status).toEqual({});
  });

  test('from a newer operator is read without its unknown fields', () => {
    const { spec, status } = readBrokerCluster({
      metadata: METADATA,
      spec: { tomorrow: true, drain: { kindly: true } },
      status: { pools: 'many' },
    });
    expect(spec).not.toHaveProperty('tomorrow');
    expect(spec.drain).toEqual({
      deadlineSeconds: 300,
      onTimeout: 'Force',
      terminationGracePeriodSeconds: 90,
    });
    expect(status).toEqual({});
  });

  test('with an invalid value is rejected with the name of the field', () => {
    expect(() => readBrokerCluster({ metadata: METADATA, spec: { drain: { deadlineSeconds: -1 } } })).toThrow(
      /spec\.drain\.deadlineSeconds|drain\.deadlineSeconds/,
    );
  });

  test('keeps pass-through fields unchanged', () => {
    const podTemplate = { metadata: { labels: { team: 'a' } }, spec: { hostNetwork: false } };
    const { spec } = readBrokerCluster({ metadata: METADATA, spec: { podTemplate } });
    expect(spec.podTemplate).toEqual(podTemplate);
  });
});
