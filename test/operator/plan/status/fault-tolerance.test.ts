import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { parseAllDocuments } from 'yaml';
import { durabilityOf } from '../../../../operator/plan/nats/durability.ts';
import { plan } from '../../../../operator/plan/plan.ts';
import { cluster } from '../support.ts';
import { runningCluster } from '../running-cluster.ts';

const CHART = join(import.meta.dirname, '../../../../charts/agenthub');

const survives = (spec: object) => plan(runningCluster(spec)).status.survives;

test.each([
  [{}, 'BrokerLoss NatsRestart NatsVolumeLoss PowerFailure'],
  [{ sync: 'interval' }, 'BrokerLoss NatsRestart NatsVolumeLoss'],
  [{ replicas: 1, sync: 'interval' }, 'BrokerLoss NatsRestart'],
  [{ replicas: 1 }, 'BrokerLoss NatsRestart PowerFailure'],
  [{ storage: 'memory', sync: 'always' }, 'BrokerLoss NatsVolumeLoss'],
  [{ storage: 'memory', replicas: 1 }, 'BrokerLoss'],
])('a cluster with durability %j survives %s', (durability, failures) => {
  expect(survives({ durability })?.join(' ')).toBe(failures);
});

test.each(globSync('{values.yaml,{samples,values}/*.yaml}', { cwd: CHART }))(
  'with %s, NATS flushes before it acknowledges',
  (file) => {
    const document = parseAllDocuments(readFileSync(join(CHART, file), 'utf8'))[0]!.toJS() as {
      spec?: object;
      cluster?: { spec: object };
    };
    expect(durabilityOf(cluster(document.spec ?? document.cluster!.spec).spec).sync).toBe('always');
  },
);

test('by default, servers and brokers are configured as with sync: always', () => {
  const { apply } = plan(runningCluster({}));
  const files = JSON.stringify(apply.filter(({ kind }) => kind === 'ConfigMap'));
  expect(files).toContain('sync_interval: always');
  expect(files).toContain('sync: always');
  expect(apply).toEqual(plan(runningCluster({ durability: { sync: 'always' } })).apply);
});

test('external servers are not assumed to flush', () => {
  const { spec } = cluster({ nats: { external: { servers: ['nats:4222'] } } });
  expect(durabilityOf(spec).sync).toBe('interval');
});

test('a cluster with sync: interval stays ready, and has a condition with the patch that removes it', () => {
  const conditionOf = (spec: object, wanted = 'PowerFailureUnsafe') =>
    plan(runningCluster(spec)).status.conditions?.find(({ type }) => type === wanted);
  const stored = { durability: { sync: 'interval' } };
  expect(conditionOf(stored, 'Ready')?.status).toBe('True');
  const { status, message } = conditionOf(stored)!;
  expect(status).toBe('True');
  const [, patch] = /kubectl patch brokercluster hub -n \S+ --type merge -p '(.*)'$/.exec(message)!;
  expect(conditionOf((JSON.parse(patch!) as { spec: object }).spec)).toBeUndefined();
  expect(conditionOf({ durability: { sync: 'interval', storage: 'memory' } })).toBeUndefined();
});
