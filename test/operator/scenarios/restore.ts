import { describe, expect, test } from '@jest/globals';
import { BROKER_CLUSTER, JOB, POD } from '../../../operator/controller/kinds.ts';
import { longTest } from '../../support/full-form.ts';
import {
  at,
  change,
  condition,
  direct,
  eventually,
  make,
  namespace,
  phase,
  server,
  startOperator,
  status,
  stopOperator,
} from '../../support/operator/harness.ts';

const CRON_JOB = { ...JOB, kind: 'CronJob', plural: 'cronjobs' };
const SERVICE = { ...POD, kind: 'Service', plural: 'services' };
const s3 = { bucket: 'vault', prefix: 'prod/hub', endpoint: 'http://127.0.0.1:9000' };
const backup = { schedule: '@daily', s3 };
const restore = { backup: 'latest' };

const all = async (type) => (await direct.list(type, { namespace })).items;
const names = async (type) => (await all(type)).map(({ metadata }) => metadata.name);
const setStatus = (type, name: string, value: object | null) =>
  direct.patch(type, at(name), { status: value }, { subresource: 'status' });
const notReady = (reason: string) => eventually(async () => (await condition('Ready'))?.reason === reason);

async function failAttempt({ metadata: { name, uid }, spec: { template } }, message: string): Promise<void> {
  const ownerReferences = [{ apiVersion: JOB.apiVersion, kind: JOB.kind, name, uid, controller: true }];
  const metadata = { ...template.metadata, ...at('attempt'), ownerReferences };
  await direct.create(POD, { apiVersion: 'v1', kind: 'Pod', metadata, spec: template.spec });
  const containerStatuses = [{ name: 'backup', state: { terminated: { exitCode: 4, message } } }];
  await setStatus(POD, 'attempt', { phase: 'Failed', containerStatuses });
}

async function complete(name: string): Promise<void> {
  const now = new Date().toISOString();
  // An API server accepts only the conditions that the Job controller of its version sets.
  const types = server.minorVersion() > 30 ? ['SuccessCriteriaMet', 'Complete'] : ['Complete'];
  const conditions = types.map((type) => ({ type, status: 'True', lastTransitionTime: now }));
  await setStatus(JOB, name, { startTime: now, completionTime: now, succeeded: 1, conditions });
}

describe('spec.restore', () => {
  test('the API server refuses a location that is missing or ambiguous', async () => {
    for (const [spec, message] of [
      [{ restore }, 'say where the backup is'],
      [{ backup, restore: { ...restore, folder: 'old' } }, 'say where the backup is'],
      [{ backup: { schedule: '@daily' } }, 'spec.backup.claimName'],
      [{ backup: { ...backup, claimName: 'vault' } }, 'are for a volume'],
      [{ backup: { ...backup, s3: { bucket: 's3://vault' } } }, 'spec.backup.s3.bucket'],
      [{ backup: { ...backup, s3: { ...s3, prefix: '../hub' } } }, 'spec.backup.s3.prefix'],
      [
        { restore: { ...restore, s3 }, tls: { secretName: 'a', clientCa: { secretName: 'b' } } },
        'restore.clientCertificate',
      ],
    ] as const)
      await expect(make(spec)).rejects.toThrow(message);
  });

  longTest(
    'a cluster reports a failed restore, is Ready only after a corrected one, and starts no further Job',
    async () => {
      await make({ replicas: 1, backup, restore });
      await notReady('Restoring');
      await eventually(async () => (await all(JOB)).length === 1);
      const [first] = await all(JOB);
      await failAttempt(first, 'error: the bucket does not exist\n');
      await notReady('RestoreFailed');
      expect((await condition('Degraded'))?.message).toContain('the bucket does not exist');

      await change({ backup: { s3: { bucket: 'right' } } });
      await eventually(async () => (await names(JOB)).some((name) => name !== first.metadata.name));
      await notReady('Restoring');
      expect([await names(CRON_JOB), (await names(SERVICE)).includes('hub')]).toEqual([[], false]);
      const [
        {
          metadata: { name, uid },
        },
      ] = await all(JOB);
      await complete(name);
      await phase('Ready');
      expect([await names(CRON_JOB), (await names(SERVICE)).includes('hub')]).toEqual([
        ['hub-backup', 'hub-restore'],
        true,
      ]);

      await stopOperator();
      await setStatus(BROKER_CLUSTER, 'hub', null);
      await startOperator();
      await phase('Ready');
      expect(await all(JOB)).toMatchObject([{ metadata: { uid } }]);

      await stopOperator();
      await direct.delete(JOB, at(name), { propagation: 'Background' });
      const { metadata } = await change({ backup: { keep: 3 } });
      await startOperator();
      await eventually(async () => (await status()).observedGeneration === metadata.generation);
      expect([(await status()).phase, await all(JOB)]).toEqual(['Ready', []]);
    },
    180_000,
  );
});
