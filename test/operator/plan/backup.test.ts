import { describe, expect, test } from '@jest/globals';
import type { KubeObject } from '../../../operator/api/object.ts';
import { viewJobs } from '../../../operator/plan/backup/job-view.ts';
import type { JobObject, JobView } from '../../../operator/plan/backup/job-view.ts';
import { formatTime } from '../../../operator/plan/format.ts';
import { plan } from '../../../operator/plan/plan.ts';
import type { Plan } from '../../../operator/plan/plan.ts';
import type { Snapshot } from '../../../operator/plan/snapshot.ts';
import type { PodObject } from '../../../operator/plan/pod-view.ts';
import { loadConfig } from '../../../src/config/load.ts';
import { cluster, existingSecrets, newClusterSnapshot, START } from './support.ts';

const backup = { schedule: '0 3 * * *', claimName: 'vault' };
const OLD_ROLES = { kinds: newClusterSnapshot(cluster()).kinds };
const SECRETS = {
  ...existingSecrets(),
  private: { keys: ['tls.crt', 'tls.key', 'ca.crt'], fingerprint: 'a' },
  public: { keys: ['tls.crt', 'tls.key'], fingerprint: 'b' },
};
const BACKUP_PODS = {
  podSelector: { matchLabels: { 'agenthub.io/cluster': 'hub', 'app.kubernetes.io/component': 'backup' } },
};

function planned(spec: object, overrides: Partial<Snapshot> = {}, status = {}): Plan {
  const snapshot = newClusterSnapshot(cluster(spec, { status }));
  return plan({ ...snapshot, kinds: { ...snapshot.kinds, cronJob: true }, secrets: SECRETS, ...overrides });
}

const idOf = ({ kind, metadata }: KubeObject) => `${kind}/${metadata.name}`;
const specOf = ({ apply }: Plan, id: string) =>
  JSON.parse(JSON.stringify(apply.find((object) => idOf(object) === id)!.spec));
const podOf = (made: Plan, name = 'hub-backup') => specOf(made, `CronJob/${name}`).jobTemplate.spec.template;
const conditionOf = ({ status }: Plan) => status.conditions?.find(({ type }) => type === 'BackupFailed');
const minute = (count: number) => START + count * 60_000;

describe('the objects for spec.backup', () => {
  const ALL = ['NetworkPolicy/hub-backup', 'CronJob/hub-backup', 'CronJob/hub-restore'];

  test.each([
    ['by default', {}, {}, ALL],
    ['without network policies', { networkPolicy: { enabled: false } }, {}, ALL.slice(1)],
    ['with roles that lack CronJobs', {}, OLD_ROLES, ALL.slice(0, 1)],
  ])('spec.backup adds its objects and changes no other, %s', (_, spec, overrides, added) => {
    const without = planned(spec, overrides).apply;
    const { apply } = planned({ ...spec, backup }, overrides);
    expect(apply.slice(0, without.length)).toEqual(without);
    expect(apply.slice(without.length).map(idOf)).toEqual(added);
  });

  test.each([
    ['are deleted with spec.backup', {}, {}, ALL],
    ['stay while Jobs are forbidden', { backup }, OLD_ROLES, []],
    ['stay while a Secret is missing', { backup }, { secrets: {} }, []],
  ])('existing objects %s', (_, spec, overrides, removed) => {
    const children = planned({ backup }).apply;
    expect(planned(spec, { children, ...overrides }).removeObjects.map(idOf)).toEqual(removed);
  });

  test.each([
    [{}, { timeZone: 'Etc/UTC', suspend: false }, '/backups/hub', '7'],
    [
      { timeZone: 'Asia/Tokyo', suspend: true, folder: 'old', keep: 2 },
      { timeZone: 'Asia/Tokyo', suspend: true },
      '/backups/old',
      '2',
    ],
  ])('the CronJobs follow the settings %j', (settings, timing, folder, keep) => {
    const made = planned({ backup: { ...backup, ...settings }, image: 'agenthub:2' });
    expect(specOf(made, 'CronJob/hub-backup')).toMatchObject({
      ...timing,
      schedule: backup.schedule,
      concurrencyPolicy: 'Forbid',
    });
    expect(podOf(made).spec.containers).toMatchObject([
      { image: 'agenthub:2', args: ['backup', '--dir', folder, '--keep', keep] },
    ]);
    expect(podOf(made, 'hub-restore').spec.containers[0].args).toEqual(['restore', '--dir', folder]);
  });

  test('a restore is never scheduled, and only reads the volume', () => {
    const made = planned({ backup });
    expect(specOf(made, 'CronJob/hub-restore').suspend).toBe(true);
    expect(podOf(made, 'hub-restore').spec.containers[0].volumeMounts[0]).toMatchObject({
      name: 'backups',
      readOnly: true,
    });
  });

  test.each([
    ['another port', { service: { port: 7000 } }, { port: 7000, tls: false }, []],
    [
      'a private CA',
      { tls: { secretName: 'private' } },
      { tls: true },
      [{ secretName: 'private', items: [{ key: 'ca.crt' }] }],
    ],
    [
      'no CA in its Secret',
      { tls: { secretName: 'public' } },
      { tls: true },
      [{ secretName: 'public', items: [{ key: 'tls.crt' }] }],
    ],
    [
      'client certificates',
      { tls: { secretName: 'private' }, backup: { ...backup, clientCertificate: 'own' } },
      { certFile: '/etc/agenthub/client/tls.crt', keyFile: '/etc/agenthub/client/tls.key' },
      [{ secretName: 'private' }, { secretName: 'own' }],
    ],
  ])('the command gets the settings and Secrets for a cluster with %s', (_, spec, client, secrets) => {
    const { containers, volumes } = podOf(planned({ backup, ...spec })).spec;
    const env = Object.fromEntries(
      containers[0].env.map(({ name, value }: Record<string, string>) => [name, value]),
    );
    expect(loadConfig({ env, flags: {} }).config.client).toMatchObject({ host: 'hub.agents.svc', ...client });
    expect(volumes.flatMap(({ secret }: { secret?: object }) => secret ?? [])).toMatchObject(secrets);
  });

  test.each([false, true])('the pods are as restricted as brokers, with openshift=%s', (openshift) => {
    const made = planned({ backup }, { openshift });
    const [own, broker] = [podOf(made).spec, specOf(made, 'StatefulSet/hub-default').template.spec];
    expect(own.securityContext).toEqual(broker.securityContext);
    expect(own.containers[0].securityContext).toEqual(broker.containers[0].securityContext);
    expect(own.automountServiceAccountToken).toBe(false);
  });

  test('a podTemplate can inject a mesh proxy, which is a native sidecar', () => {
    const annotations = { 'linkerd.io/inject': 'enabled' };
    const made = planned({ backup: { ...backup, podTemplate: { metadata: { annotations } } } });
    expect(podOf(made).metadata.annotations).toMatchObject({
      ...annotations,
      'config.alpha.linkerd.io/proxy-enable-native-sidecar': 'true',
    });
  });

  test('brokers that admit only some agents also admit backups, on the gRPC port only', () => {
    const agents = [{ podSelector: { matchLabels: { role: 'agent' } } }];
    const { ingress } = specOf(planned({ backup, networkPolicy: { agents } }), 'NetworkPolicy/hub-brokers');
    expect(ingress.map(({ from }: { from?: object }) => from)).toEqual([
      [...agents, BACKUP_PODS],
      undefined,
      agents,
    ]);
  });
});

describe('the view of a backup Job', () => {
  const object = (name: string, owner: string, status = {}) => ({
    apiVersion: 'v1',
    kind: 'Any',
    metadata: {
      name,
      uid: name,
      creationTimestamp: formatTime(START),
      ownerReferences: [{ apiVersion: 'v1', kind: 'Any', name: owner, uid: owner }],
    },
    status,
  });
  const cronJob = object('hub-backup', 'hub');
  const ended = (type: string, reason = '') => ({
    conditions: [
      {
        type,
        status: 'True',
        reason,
        message: 'too many attempts',
        lastTransitionTime: formatTime(minute(1)),
      },
    ],
  });
  const container = (phase: string, state: object) => ({
    phase,
    containerStatuses: [{ name: 'backup', state }],
  });
  const crashed = container('Failed', {
    terminated: { exitCode: 1, message: '5 tasks\nerror: the disk is full\n' },
  });
  const creating = container('Pending', { waiting: { reason: 'ContainerCreating' } });
  const unscheduled = {
    phase: 'Pending',
    conditions: [{ type: 'PodScheduled', status: 'False', message: 'claim not found' }],
  };

  test.each<[string, string, object, object | undefined, number, string?]>([
    ['has completed', 'succeeded', ended('Complete'), crashed, 2, undefined],
    ['has no attempts left', 'failed', ended('Failed'), crashed, 2, 'exit code 1 (Error): the disk is full'],
    ['has lost its failed pods', 'failed', ended('Failed'), undefined, 2, 'too many attempts'],
    ['took too long', 'failed', ended('Failed', 'DeadlineExceeded'), crashed, 2, 'deadlineSeconds'],
    ['will be retried', 'running', {}, crashed, 6, undefined],
    ['has run for an hour', 'running', {}, container('Running', { running: {} }), 60, undefined],
    ['is starting', 'running', {}, creating, 4, undefined],
    ['never mounts its volumes', 'stuck', {}, creating, 6, 'kubectl describe pod p'],
    ['gets no pod', 'stuck', {}, undefined, 6, 'kubectl describe job j'],
    ['has no claim', 'stuck', {}, unscheduled, 1, 'claim not found'],
  ])('a Job that %s counts as %s', (_, state, job, podStatus, minutes, cause) => {
    const pods: PodObject[] = [
      ...(podStatus ? [object('p', 'j', podStatus)] : []),
      object('other', 'k', crashed),
    ];
    const [view] = viewJobs(cronJob, [object('j', 'hub-backup', job)], pods, minute(minutes));
    expect([view?.state, view?.cause]).toEqual([state, cause && expect.stringContaining(cause)]);
  });

  test('a completed restore is not a backup', () => {
    const restore: JobObject = object('j', 'hub-restore', ended('Complete'));
    expect(viewJobs(cronJob, [restore], [], START)).toEqual([]);
  });
});

describe('the status of backups', () => {
  const after = (...states: JobView['state'][]) => ({
    backupJobs: states.map((state, index) => ({
      name: `j${index}`,
      state,
      time: minute(index),
      cause: 'no room',
    })),
  });

  test.each<[string, string, string, Partial<Snapshot>]>([
    ['during the first backup', 'Unknown', 'NoBackupYet', after('running')],
    ['after a success', 'False', 'Succeeded', after('failed', 'succeeded')],
    ['after a failure', 'True', 'JobFailed', after('succeeded', 'failed', 'running')],
    ['while a pod does not start', 'True', 'JobStuck', after('succeeded', 'stuck')],
    ['with roles that lack CronJobs', 'True', 'CronJobUnavailable', OLD_ROLES],
  ])('%s, BackupFailed is %s (%s), and no other condition changes', (_, status, reason, overrides) => {
    const made = planned({ backup }, overrides);
    expect(conditionOf(made)).toMatchObject({ status, reason });
    expect(made.status.conditions?.slice(0, -1)).toEqual(planned({}, overrides).status.conditions);
    expect(made.events.some((event) => event.reason === 'BackupFailed')).toBe(status === 'True');
  });

  const { status } = planned({ backup }, after('succeeded', 'failed'));

  test('the last success and failure outlive their Jobs, and are announced once', () => {
    const later = planned({ backup }, after(), status);
    expect(later.status.backup).toEqual({
      lastSuccessTime: formatTime(minute(0)),
      lastFailureTime: formatTime(minute(1)),
      lastFailure: 'Job j1 failed: no room',
    });
    expect([later.status, later.events]).toEqual([status, []]);
  });

  test('the status and the condition are removed with spec.backup', () => {
    const made = planned({}, {}, status);
    expect([made.status.backup, conditionOf(made)]).toEqual([undefined, undefined]);
  });
});
