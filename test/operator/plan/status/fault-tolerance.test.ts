import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { parseAllDocuments } from 'yaml';
import { plan } from '../../../../operator/plan/plan.ts';
import { cluster } from '../support.ts';
import { runningCluster } from '../running-cluster.ts';

const CHART = join(import.meta.dirname, '../../../../charts/agenthub');

const survives = (spec: object) => plan(runningCluster(spec)).status.survives;

test.each([
  [{}, 'BrokerLoss NatsRestart NatsVolumeLoss'],
  [{ sync: 'always' }, 'BrokerLoss NatsRestart NatsVolumeLoss PowerFailure'],
  [{ replicas: 1 }, 'BrokerLoss NatsRestart'],
  [{ replicas: 1, sync: 'always' }, 'BrokerLoss NatsRestart PowerFailure'],
  [{ storage: 'memory', sync: 'always' }, 'BrokerLoss NatsVolumeLoss'],
  [{ storage: 'memory', replicas: 1 }, 'BrokerLoss'],
])('a cluster with durability %j survives %s', (durability, failures) => {
  expect(survives({ durability })?.join(' ')).toBe(failures);
});

test('every sample and values file with a single copy survives a power failure', () => {
  const singles = globSync('{samples,values}/*.yaml', { cwd: CHART }).flatMap((file) => {
    const document = parseAllDocuments(readFileSync(join(CHART, file), 'utf8'))[0]!.toJS() as {
      spec?: object;
      cluster?: { spec: object };
    };
    const spec = document.spec ?? document.cluster!.spec;
    return cluster(spec).spec.durability.replicas === 1 ? [{ file, survives: survives(spec) }] : [];
  });
  expect(singles.length).toBeGreaterThan(0);
  expect(singles.filter((single) => !single.survives?.includes('PowerFailure'))).toEqual([]);
});
