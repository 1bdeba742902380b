import { describe, expect, test } from '@jest/globals';
import { plan } from '../../../operator/plan/plan.ts';
import { loadConfig } from '../../../src/config/load.ts';
import { cluster, existingSecrets, newClusterSnapshot, pod, START } from './support.ts';

const s3 = { bucket: 'vault', endpoint: 'https://s3.example:9000', credentials: 'key' };
const backup = { schedule: '@daily', s3 };
const restore = { backup: 'latest' };

function planned(spec: object, overrides = {}, status = {}) {
  const snapshot = newClusterSnapshot(
    cluster({ replicas: 1, autoscaling: { mode: 'Manual' }, ...spec }, { status }),
  );
  const secrets = { ...existingSecrets(), tls: { keys: ['tls.crt', 'tls.key'], fingerprint: 'a' } };
  const kinds = { ...snapshot.kinds, cronJob: true, ingress: true };
  return plan({ ...snapshot, kinds, secrets, pods: { default: [pod(0)] }, ...overrides });
}

const objectOf = ({ apply }, kind: string, name?: string) =>
  apply.find((each) => each.kind === kind && (name === undefined || each.metadata.name === name));
const conditionOf = ({ status }, type: string) => status.conditions.find((each) => each.type === type);
const envOf = ({ env }) =>
  Object.fromEntries(env.map(({ name, value, valueFrom }) => [name, value ?? valueFrom.secretKeyRef.name]));
const port = (number: number) => ({ ports: [{ protocol: 'TCP', port: number }] });
const inNamespace = (name: string) => ({
  to: [{ namespaceSelector: { matchLabels: { 'kubernetes.io/metadata.name': name } } }],
});

describe('spec.backup.s3', () => {
  const podOf = (settings: object) =>
    objectOf(planned({ backup: { ...backup, ...settings } }), 'CronJob').spec.jobTemplate.spec.template.spec;

  test('a pod gets the bucket, the key and the CA, and no claim', () => {
    const { containers, volumes } = podOf({ s3: { ...s3, region: 'eu', ca: { secretName: 'ca' } } });
    expect(containers[0].args).toEqual(['backup', '--dir', 's3://vault/agents/hub', '--keep', '7']);
    expect(envOf(containers[0])).toMatchObject({
      AWS_ENDPOINT_URL_S3: s3.endpoint,
      AWS_REGION: 'eu',
      AWS_SECRET_ACCESS_KEY: 'key',
      AWS_CA_BUNDLE: `${containers[0].volumeMounts[0].mountPath}/ca.crt`,
    });
    expect(volumes).toMatchObject([{ secret: { secretName: 'ca' } }, { name: 'tmp' }]);
  });

  test("without a Secret, a pod has only its account's identity", () => {
    const { containers, serviceAccountName } = podOf({ s3: { bucket: 'vault' }, serviceAccountName: 'own' });
    const variables = Object.keys(envOf(containers[0])).filter((name) => name.startsWith('AWS'));
    expect([serviceAccountName, variables]).toEqual(['own', ['AWS_EC2_METADATA_DISABLED']]);
  });

  test.each([
    [{}, [port(9000)]],
    [{ endpoint: undefined }, [port(443)]],
    [{ endpoint: 'http://rgw.ceph.svc.cluster.local' }, [port(80), inNamespace('ceph')]],
    [{ endpoint: 'https://store' }, [port(443), inNamespace('agents')]],
    [{ credentials: undefined }, [port(9000), port(443), { ...port(80), to: expect.any(Array) }]],
  ])('the network policy lets a backup out with %o', (settings, rules) => {
    const made = planned({ backup: { ...backup, s3: { ...s3, ...settings } } });
    expect(objectOf(made, 'NetworkPolicy', 'hub-backup').spec.egress.slice(2)).toEqual(rules);
  });

  test.each([true, false])('a pod learns whether a loss is accepted: %s', (accepted) => {
    const lastReportTime = '2026-01-01T00:00:00.123Z';
    const store = {
      id: 'a',
      lastReportTime,
      loss: { id: 'copy-1', kind: 'RecordsLost', message: 'lost', accepted },
    };
    const { jobTemplate } = objectOf(planned({ backup }, {}, { store }), 'CronJob').spec;
    expect(envOf(jobTemplate.spec.template.spec.containers[0])['BACKUP_LOSSES_ACCEPTED_UNTIL']).toBe(
      accepted ? lastReportTime : undefined,
    );
    expect(envOf(jobTemplate.spec.template.spec.containers[0])['BACKUP_UNACCEPTED_LOSS']).toBe(
      accepted ? undefined : 'copy-1',
    );
  });
});

describe('spec.restore', () => {
  const spec = { backup, restore, expose: { ingress: {}, http: { host: 'hub.example' } } };
  const withJob = (view: object) => ({
    restoreJobs: [{ name: objectOf(planned(spec), 'Job').metadata.name, time: START, ...view }],
  });
  const opened = (made) =>
    [objectOf(made, 'Service', 'hub'), objectOf(made, 'Ingress'), objectOf(made, 'CronJob')].filter(Boolean)
      .length;

  test.each([
    [{}, ['--dir', 's3://vault/agents/hub']],
    [{ backup: 'a.backup', s3: { bucket: 'old', prefix: 'prod/' } }, ['s3://old/prod/a.backup']],
    [{ backup: 'a.backup', s3: { bucket: 'old', prefix: '' } }, ['s3://old/a.backup']],
    [{ claimName: 'old' }, ['--dir', '/backups/hub']],
  ])('the Job for %j restores %j through the headless Service', (settings, source) => {
    const made = planned({
      backup,
      restore: { ...restore, ...settings },
      tls: { secretName: 'tls' },
      service: { port: 7000 },
    });
    const [container] = objectOf(made, 'Job').spec.template.spec.containers;
    expect(container.args).toEqual(['restore', '--once', ...source]);
    expect(
      loadConfig({ env: { ...envOf(container), AGENTHUB_CLIENT_TOKEN: undefined }, flags: {} }).config.client,
    ).toMatchObject({
      host: 'hub-brokers.agents.svc',
      port: 50_051,
      serverName: 'hub.agents.svc',
      caFile: '/etc/agenthub/ca/ca.crt',
    });
  });

  test.each([
    ['no broker is ready', () => ({ pods: {} }), 'no broker is ready'],
    ['Jobs are forbidden', () => ({ kinds: { ingress: true } }), 'apply the roles'],
    ['its pod does not start', () => withJob({ state: 'stuck', cause: 'no Secret' }), 'no Secret'],
    ['an attempt has failed', () => withJob({ state: 'running', lastError: 'wrong key' }), 'wrong key'],
    ['the Job has failed', () => withJob({ state: 'failed', cause: 'damaged' }), 'damaged. Delete the Job'],
  ])('if %s, Ready says so, and there is no new Job, no access and no backup', (_, overrides, message) => {
    const made = planned(spec, overrides());
    expect(conditionOf(made, 'Ready')).toMatchObject({
      status: 'False',
      message: expect.stringContaining(message),
    });
    expect([objectOf(made, 'Job'), opened(made)]).toEqual([undefined, 0]);
  });

  test('only the success of its own Job opens the cluster', () => {
    expect(opened(planned(spec, withJob({ state: 'succeeded', name: 'of-a-former-cluster' })))).toBe(0);
    expect(opened(planned(spec, withJob({ state: 'succeeded' })))).toBe(3);
  });

  test('the status and one Event say that erasures and revocations must be repeated', () => {
    const first = planned(spec, withJob({ state: 'succeeded' }));
    const later = planned(spec, {}, first.status);
    const message = expect.stringContaining('repeat those erasures and revocations');
    expect([first, later].map(({ events }) => events.filter(({ reason }) => reason === 'Restored'))).toEqual([
      [{ type: 'Warning', reason: 'Restored', message }],
      [],
    ]);
    expect(later.status.restore.warning).toEqual(message);
  });

  test('the status proves only the backup that it names', () => {
    const { status } = planned(spec, withJob({ state: 'succeeded' }));
    expect(objectOf(planned(spec, {}, status), 'Job')).toBeUndefined();
    expect(objectOf(planned({ ...spec, restore: { backup: 'other' } }, {}, status), 'Job')).toBeDefined();
  });

  test('without its status and its Job, a cluster keeps its Services, and suspends backups', () => {
    const made = planned(spec, { children: planned(spec, withJob({ state: 'succeeded' })).apply });
    expect([opened(made), made.removeObjects, objectOf(made, 'CronJob').spec.suspend]).toEqual([3, [], true]);
  });
});
