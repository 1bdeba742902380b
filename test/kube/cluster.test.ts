import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { parse } from 'yaml';
import { connect } from '../../src/client/index.ts';
import { until } from '../support/inbox.ts';
import { KubeCluster } from '../support/kube/cluster.ts';
import { CRASH, HUB, install, KubeHub, OPERATOR, WAIT_TIMEOUT, SMALL } from '../support/kube/hub.ts';
import { AGENTHUB_IMAGE, NEXT_IMAGE } from '../support/kube/images.ts';

let cluster: KubeCluster;
let hub: KubeHub;

beforeAll(async () => {
  cluster = await KubeCluster.up({ nodes: 3 });
  hub = new KubeHub(cluster);
  await hub.prepare();
});

afterAll(() => cluster?.down());

test('one helm install and one BrokerCluster give a ready cluster', async () => {
  await install(cluster);
  await hub.apply(HUB);
  await hub.wait('bc/hub', '--for=condition=Available');
  await hub.settled(3);
  const [head, row] = (await hub.kubectl('get', 'bc')).split('\n').map((line) => line.split(/\s+/));
  expect(head!.slice(0, 4)).toEqual(['NAME', 'READY', 'DESIRED', 'BROKERS']);
  expect(row!.slice(0, 4)).toEqual(['hub', '3/3', '3', '3']);
  expect(row![head!.indexOf('NATS')]).toBe('1/1');
  expect(await hub.field('bc/hub', '.status.phase')).toBe('Ready');
  expect(await hub.field('bc/hub', '.status.conditions[?(@.type=="Degraded")].status')).toBe('False');
});

test('agents inside and outside Kubernetes work through the Service, with the generated token', async () => {
  await hub.open();
  const { address, token } = hub;
  await using worker = await connect({ address, token, agent: 'outside' });
  await worker.work('outside', (task) => task.text().toUpperCase());
  const inPod = await hub.kubectl(
    ...['exec', 'hub-default-0', '--', 'env', 'AGENTHUB_CLIENT_HOST=hub', `AGENTHUB_CLIENT_TOKEN=${token}`],
    ...['agenthub', 'task', 'publish', 'outside', 'hello', '--wait'],
  );
  expect(inPod).toContain('HELLO');
  await expect(connect({ address, token: 'a-token-that-nobody-gave', agent: 'a' })).rejects.toMatchObject({
    code: 'unauthenticated',
  });
});

test("the Service's HTTP port finds an ended task through the indexer, also after the index was lost", async () => {
  const base = `http://127.0.0.1:${await cluster.forward('hub', 8080, 'agents')}`;
  const get = (path: string) => fetch(base + path, { headers: { authorization: `Bearer ${hub.token}` } });
  await hub.indexerReady();
  await until(async () => (await hub.search('outside')).join() === 'HELLO');
  await hub.kubectl('delete', 'pod', '--selector=app.kubernetes.io/component=indexer', WAIT_TIMEOUT);
  await until(async () => (await hub.search('outside')).join() === 'HELLO');
  const found = await get('/v1/tasks?mailbox=outside');
  expect([found.status, await found.text()]).toEqual([200, expect.stringContaining('"outside"')]);
  expect((await get('/metrics')).status).toBe(404);
});

test('enforced network policies allow the traffic that brokers, the indexer and NATS need, and no other', async () => {
  const broker = ['--namespace', 'agents', 'hub-default-0'];
  const outsider = ['--namespace', OPERATOR, 'deployment/agenthub-operator'];
  const forbidden = async (): Promise<boolean[]> => [
    await hub.reaches(broker, 'kubernetes.default', 443),
    await hub.reaches(outsider, 'hub-nats.agents', 4222),
  ];
  expect(await forbidden()).toEqual([true, true]);
  await using _ = await hub.enforcePolicies();
  expect(await forbidden()).toEqual([false, false]);
  await hub.underLoad(async () => {
    // Forces new connections.
    await hub.kill('hub-nats-0');
    await hub.wait('pod/hub-nats-0', '--for=jsonpath={.status.containerStatuses[0].restartCount}=1');
    await hub.wait('pod/hub-nats-0', '--for=condition=Ready');
    await hub.settled(3);
  }, CRASH);
  await until(async () => (await hub.search('outside')).length > 0);
});

test('kubectl scale removes and adds brokers under load', async () => {
  await hub.withoutFailedCalls(async () => {
    await hub.scale(2);
    await hub.settled(2);
    await hub.scale(3);
    await hub.settled(3);
  });
});

test('a pod that is deleted under load drains first', async () => {
  await hub.withoutFailedCalls(async () => {
    await hub.replace('hub-default-1');
    await hub.settled(3);
  });
});

test('a broker that is killed under load loses nothing', async () => {
  await hub.underLoad(async () => {
    await hub.kill('hub-default-2');
    await hub.wait('pod/hub-default-2', '--for=jsonpath={.status.containerStatuses[0].restartCount}=1');
    await hub.wait('pod/hub-default-2', '--for=condition=Ready');
    await hub.settled(3);
  }, CRASH);
});

test('a configuration change rolls out one broker at a time under load', async () => {
  await hub.withoutFailedCalls(() => hub.roll({ config: { limits: { batchTasks: 5000 } } }));
});

test("an image that can't be pulled halts the update under load, and the other brokers keep serving", async () => {
  await hub.underLoad(async () => {
    await hub.change({ image: 'agenthub:nobody-has-this' });
    await hub.wait('bc/hub', '--for=condition=Degraded');
    const reason = await hub.field('bc/hub', '.status.conditions[?(@.type=="Degraded")].reason');
    expect(reason).toMatch(/Err?ImagePull|ImagePullBackOff/);
    expect(await hub.field('statefulset/hub-default', '.status.readyReplicas')).toBe('2');
    await hub.change({ image: null });
    await hub.wait('bc/hub', '--for=condition=Degraded=False');
    await hub.settled(3);
  });
  expect(await hub.field('pod/hub-default-2', '.spec.containers[0].image')).toBe(AGENTHUB_IMAGE);
});

test('an image change rolls out one broker at a time under load', async () => {
  await hub.withoutFailedCalls(() => hub.roll({ image: NEXT_IMAGE }));
  expect(await hub.field('pods', '.items[*].spec.containers[*].image')).not.toContain(AGENTHUB_IMAGE);
});

test('draining a node under load evicts its brokers one at a time', async () => {
  const node = await hub.field('pod/hub-default-0', '.spec.nodeName');
  await hub.withoutFailedCalls(async () => {
    const only = ['--pod-selector=agenthub.io/pool=default', '--delete-emptydir-data', '--ignore-daemonsets'];
    await cluster.kubectl('drain', node, ...only, WAIT_TIMEOUT);
    expect(await hub.field('pods', `.items[?(@.spec.nodeName=="${node}")].metadata.name`)).not.toContain(
      'hub-default',
    );
    await cluster.kubectl('uncordon', node);
    await hub.settled(3);
  });
});

test('a NATS server that is killed under load recovers all acknowledged tasks', async () => {
  // An earlier test has killed this pod. The kubelet delays a second restart by 10 s, and brokers retry a publish for only 15 s.
  await hub.replace('hub-nats-0');
  await hub.settled(3);
  await hub.underLoad(async () => {
    await hub.kill('hub-nats-0');
    await hub.wait('pod/hub-nats-0', '--for=jsonpath={.status.containerStatuses[0].restartCount}=1');
    await hub.wait('pod/hub-nats-0', '--for=condition=Ready');
    await hub.settled(3);
  }, CRASH);
});

test('tasks move to a new pool under load, and back when the pool is removed', async () => {
  const main = { name: 'default', resources: SMALL };
  const pool = {
    name: 'chaos',
    resources: SMALL,
    minReplicas: 1,
    replicas: 1,
    rules: [{ taskTypes: 'chaos-*' }],
  };
  await hub.underLoad(async () => {
    await hub.change({ pools: [main, pool] });
    await hub.settled(4);
    expect(await hub.field('bc/hub', '.status.placement.rules')).toBe('1');
    await hub.change({ pools: [main] });
    await hub.settled(3);
    expect(await hub.field('statefulsets', '.items[*].metadata.name')).not.toContain('hub-chaos');
  });
});

test('the cluster scales up under load, and down afterwards', async () => {
  const targets = { tasksPerSecond: 10, agents: 0, cpuPercent: 0, memoryPercent: 0 };
  const fast = { stabilizationWindowSeconds: 0, policies: [{ type: 'Pods', value: 2, periodSeconds: 5 }] };
  const autoscaling = { mode: 'Auto', intervalSeconds: 5, targets, scaleUp: fast, scaleDown: fast };
  const pools = [{ name: 'default', resources: SMALL, minReplicas: 2, maxReplicas: 4 }];
  try {
    await hub.underLoad(async () => {
      await hub.change({ autoscaling, pools });
      await hub.wait('bc/hub', '--for=jsonpath={.status.ready}=4/4');
    });
    await hub.wait('bc/hub', '--for=jsonpath={.status.ready}=2/2');
  } finally {
    await hub.change({ autoscaling: { mode: 'Manual' }, pools: [{ name: 'default', resources: SMALL }] });
  }
  await hub.settled(3);
});

test('an operator that is killed during a scale-down is replaced when its lease expires', async () => {
  const leader = (): Promise<string> => {
    const lease = ['get', 'lease/agenthub-operator', '--output', 'jsonpath={.spec.holderIdentity}'];
    return cluster.kubectl('--namespace', 'default', ...lease);
  };
  const killed = await leader();
  await hub.underLoad(async () => {
    await hub.scale(2);
    await hub.wait('bc/hub', '--for=condition=Draining=True');
    await hub.kill(killed.split('_')[0]!);
    await hub.settled(2);
  });
  expect(await leader()).not.toBe(killed);
});

test("a cluster that can't start reports the cause and the remedy", async () => {
  const wrong = (name: string, spec: object): string =>
    JSON.stringify({
      apiVersion: 'agenthub.io/v1alpha1',
      kind: 'BrokerCluster',
      metadata: { name },
      spec: {
        autoscaling: { mode: 'Manual' },
        replicas: 1,
        durability: { sync: 'always' },
        nats: { external: { servers: ['nobody:4222'] } },
        pools: [{ name: 'default', resources: SMALL }],
        ...spec,
      },
    });
  const huge = { requests: { cpu: '1000', memory: '128Mi' }, limits: {} };
  const said = {
    unconnected: /DNS does not resolve the NATS server nobody.*check nats\.servers/,
    unplaced: /Insufficient cpu.*smaller resources/,
    unknown: /Secret missing not found in namespace agents; create it/,
  };
  await hub.apply(wrong('unconnected', {}));
  await hub.apply(wrong('unplaced', { pools: [{ name: 'default', resources: huge }] }));
  await hub.apply(wrong('unknown', { auth: { tokens: { secretName: 'missing' } } }));
  for (const [name, message] of Object.entries(said)) {
    await hub.wait(`bc/${name}`, '--for=condition=Degraded');
    expect(await hub.field(`bc/${name}`, '.status.conditions[?(@.type=="Degraded")].message')).toMatch(
      message,
    );
  }
  await hub.kubectl('delete', 'bc', ...Object.keys(said), WAIT_TIMEOUT);
  await until(async () => !(await hub.kubectl('get', 'pods', '--output', 'name')).includes('/un'));
});

test('a regenerated token overlaps with the former one until that is revoked, and no broker restarts', async () => {
  const [pods, former] = [await hub.pods(), hub.token];
  const url = `http://127.0.0.1:${await cluster.forward('hub', 8080, 'agents')}/v1/mailboxes/any/demand`;
  /** The distinct statuses of enough connections to reach every broker. */
  const statuses = async (token: string): Promise<string> => {
    const headers = { authorization: `Bearer ${token}`, connection: 'close' };
    const responses = await Promise.all(Array.from({ length: 20 }, () => fetch(url, { headers })));
    await Promise.all(responses.map((response) => response.text()));
    return [...new Set(responses.map(({ status }) => status))].join();
  };
  await hub.kubectl('delete', 'secret/hub-agent-token');
  await hub.wait('secret/hub-agent-token', '--for=create');
  await hub.open();
  expect(hub.token).not.toBe(former);
  expect([await statuses(hub.token), await statuses(former)]).toEqual(['200', '200']);

  await hub.kubectl('annotate', 'bc/hub', 'agenthub.io/revoke-agent-tokens=1');
  await until(async () => {
    hub.token = await hub.secret('hub-agent-token', 'token');
    return (await statuses(former)) === '401' && (await statuses(hub.token)) === '200';
  });
  expect(pods).toEqual(expect.arrayContaining(await hub.pods()));
});

test('a recreated cluster finds its tasks on retained volumes', async () => {
  const volume = (onDelete: string) => ({ nats: { managed: { volume: { onDelete } } } });
  await hub.change(volume('Retain'));
  await until(async () => (await hub.field('pvc', '.items[*].metadata.ownerReferences')) === '');
  {
    const { address, token } = hub;
    await using requester = await connect({ address, token, agent: 'requester' });
    await requester.publish({ to: 'later', type: 'note', payload: 'still here' });
  }
  await hub.kubectl('delete', 'bc/hub', WAIT_TIMEOUT);
  await until(async () => (await hub.kubectl('get', 'pods', '--output', 'name')) === '');
  await hub.apply(HUB);
  await hub.wait('bc/hub', '--for=condition=Available');
  await hub.settled(3);
  const { token } = hub;
  await hub.open();
  expect(hub.token).toBe(token);
  await using worker = await connect({ address: hub.address, token, agent: 'worker' });
  const { promise: found, resolve } = Promise.withResolvers<string>();
  await worker.work('later', (task) => resolve(task.text()));
  expect(await found).toBe('still here');
});

test('the loss of the only NATS volume is reported until it is accepted', async () => {
  await hub.wait('bc/hub', '--for=condition=DataLost=False');
  await hub.kubectl('delete', 'pvc/data-hub-nats-0', '--wait=false');
  await hub.kubectl('delete', 'pod/hub-nats-0', WAIT_TIMEOUT);
  await hub.wait('bc/hub', '--for=condition=DataLost');
  expect(await hub.field('bc/hub', '.status.store.loss.kind')).toBe('LogReplaced');
  expect(await hub.field('bc/hub', '.status.phase')).toBe('Degraded');
  const id = await hub.field('bc/hub', '.status.store.loss.id');
  await hub.kubectl('annotate', 'bc/hub', `agenthub.io/accept-loss=${id}`);
  await hub.wait('bc/hub', '--for=condition=Ready');
  await hub.settled(3);
});

test('a release can include a cluster, and its Helm test passes', async () => {
  const { nats, durability, autoscaling, pools } = (parse(HUB) as { spec: Record<string, object> }).spec;
  await install(cluster, { verb: 'upgrade', spec: { nats, durability, autoscaling, pools, replicas: 1 } });
  await cluster.kubectl(
    ...['--namespace', OPERATOR, 'wait', 'bc/agenthub', '--for=condition=Available', WAIT_TIMEOUT],
  );
  const said = await cluster.exec('helm', ['test', 'agenthub', '--namespace', OPERATOR, '--logs']);
  expect(said).toMatch(/Phase:\s+Succeeded/);
});

test('uninstalling completes, and leaves nothing behind', async () => {
  await hub.kubectl('delete', 'bc/hub', WAIT_TIMEOUT);
  const kinds = 'all,configmaps,secrets,serviceaccounts,pvc,pdb,networkpolicies';
  const mine = ['--selector', 'agenthub.io/cluster=hub', '--output', 'name'];
  await until(async () => (await hub.kubectl('get', kinds, ...mine)) === '');
  await cluster.exec('helm', [
    'uninstall',
    'agenthub',
    '--namespace',
    OPERATOR,
    '--wait',
    '--timeout',
    '170s',
  ]);
  await cluster.kubectl('delete', 'crd', 'brokerclusters.agenthub.io', WAIT_TIMEOUT);
  // Kubernetes rechecks a namespace with terminating pods only after half of their grace period.
  await until(
    async () => (await cluster.kubectl('--namespace', OPERATOR, 'get', 'pods', '--output=name')) === '',
  );
  await cluster.kubectl('delete', 'namespace', OPERATOR, WAIT_TIMEOUT);
  await hub.remove();
  const roles = await cluster.kubectl('get', 'clusterroles,clusterrolebindings', '--output', 'name');
  expect(roles).not.toContain('agenthub');
});
