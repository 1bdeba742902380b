import { expect, test } from '@jest/globals';
import { plan } from '../../../../operator/plan/plan.ts';
import { runningCluster } from '../running-cluster.ts';

const resourcesOf = (resources: object) => {
  const backup = { schedule: '@daily', claimName: 'backups', resources };
  const { children } = runningCluster({
    pools: [{ name: 'default', resources }],
    nats: { managed: { resources } },
    indexer: { resources },
    backup,
  });
  return children.flatMap(
    ({ spec }) => (spec?.jobTemplate?.spec ?? spec)?.template?.spec.containers[0].resources ?? [],
  );
};

test('a CPU limit keeps the default memory of NATS, brokers, the indexer, backups and restores', () => {
  const helper = ['256Mi', '512Mi'];
  expect(resourcesOf({ limits: { cpu: '50m' } })).toEqual(
    [['1Gi', '2Gi'], ['1Gi', '1Gi'], helper, helper, helper].map(([request, memory]) => ({
      requests: { memory: request },
      limits: { cpu: '50m', memory },
    })),
  );
});

test.each([{}, { requests: { memory: '8Gi' } }, { limits: { memory: '200Mi' } }])(
  'the resources %j get no default that could contradict them',
  (resources) => {
    expect(resourcesOf(resources)).toEqual(Array(5).fill(resources));
  },
);

const EVICTABLE = 'cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes';
const templatesOf = (children) => children.flatMap(({ spec }) => spec?.template ?? []);
const evictable = (children) =>
  templatesOf(children).map(({ metadata }) => metadata.annotations?.[EVICTABLE]);

test('the Cluster Autoscaler may discard every emptyDir on disk of NATS, brokers and the indexer', () => {
  const { children } = runningCluster();
  const onDisk = templatesOf(children).map(({ spec }) =>
    spec.volumes.filter(({ emptyDir }) => emptyDir && emptyDir.medium !== 'Memory').map(({ name }) => name),
  );
  expect(onDisk).toHaveLength(3);
  expect(evictable(children).map((names) => names?.split(',') ?? [])).toEqual(onDisk);
});

test('an inherited list of volumes for the Cluster Autoscaler stays', () => {
  const { children } = runningCluster({ inheritedMetadata: { annotations: { [EVICTABLE]: 'mine' } } });
  expect(evictable(children)).toEqual(['mine', 'mine', 'mine']);
});

test('an existing indexer gets that list only with a new image, because it would restart', () => {
  const running = runningCluster();
  const planned = () => evictable(plan(running).apply).at(-1);
  expect(planned()).toBe('index,tmp');
  const indexer = templatesOf(running.children).at(-1);
  delete indexer.metadata.annotations;
  expect(planned()).toBeUndefined();
  indexer.spec.containers[0].image = 'agenthub:older';
  expect(planned()).toBe('index,tmp');
});
