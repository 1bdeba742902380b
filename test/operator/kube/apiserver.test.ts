// @own-process because it uses fake timers
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { KubeConfig } from '@kubernetes/client-node';
import type { KubeObject, OwnerReference } from '../../../operator/api/object.ts';
import type { Cache } from '../../../operator/kube/apply.ts';
import { Applier } from '../../../operator/kube/apply.ts';
import { KubeClient } from '../../../operator/kube/client.ts';
import { Elector } from '../../../operator/kube/leader-election.ts';
import { isConflict, isNotFound, KubeError } from '../../../operator/kube/errors.ts';
import { EventRecorder } from '../../../operator/kube/events.ts';
import type { KubeType } from '../../../operator/kube/kube.ts';
import { pathOf } from '../../../operator/kube/kube.ts';
import { LEASE } from '../../../operator/kube/lease.ts';
import { silent } from '../../../src/std/logger.ts';
import { systemClock, systemRandom } from '../../../src/std/system.ts';
import { until } from '../../support/inbox.ts';
import { KubeApiServer, TOKENS } from '../../support/operator/kube-apiserver.ts';
import { kubeClient } from '../../support/operator/kube-client.ts';
import { KubeFaults } from '../../support/operator/kube-faults.ts';
import type { ConfigMap } from '../../support/operator/kube-objects.ts';
import {
  CONFIG_MAP,
  configMap,
  CUSTOM_RESOURCE_DEFINITION,
  POD,
  POD_DISRUPTION_BUDGET,
  PROBE,
  PROBE_DEFINITION,
  samples,
  STATEFUL_SET,
} from '../../support/operator/kube-objects.ts';

let server: KubeApiServer;
let proxy: KubeFaults;
/** Through the proxy. */
let kube: KubeClient;

beforeAll(async () => {
  server = await KubeApiServer.start();
  proxy = await KubeFaults.start(server.url);
  kube = kubeClient(server.kubeconfig(TOKENS.admin, proxy.url));
}, 90_000);

afterAll(async () => {
  kube?.close();
  await proxy?.close();
  await server?.remove();
});

const at = (name: string): { namespace: string; name: string } => ({ namespace: 'default', name });

async function failure(call: Promise<unknown>): Promise<KubeError> {
  const error = await call.then(
    () => new Error('the call did not fail'),
    (reason: unknown) => reason,
  );
  if (error instanceof KubeError) return error;
  throw error;
}

/** Patches an object like a user with kubectl. */
async function edit<T extends KubeObject>(type: KubeType<T>, name: string, patch: object): Promise<void> {
  await kube.raw({
    method: 'PATCH',
    path: pathOf(type, at(name)),
    query: { fieldManager: 'kubectl-edit' },
    contentType: 'application/strategic-merge-patch+json',
    body: patch,
  });
}

describe('the client', () => {
  test('returns applied objects, in pages of one consistent snapshot', async () => {
    for (const name of ['p1', 'p2', 'p3']) await kube.apply(CONFIG_MAP, configMap(name, 'x'));
    const first = await kube.list(CONFIG_MAP, { namespace: 'default', labelSelector: 'test=yes', limit: 2 });
    await kube.apply(CONFIG_MAP, configMap('p4', 'x'));
    const next = first.continue ?? '';
    const second = await kube.list(CONFIG_MAP, {
      namespace: 'default',
      labelSelector: 'test=yes',
      limit: 2,
      continue: next,
    });
    expect(second.resourceVersion).toBe(first.resourceVersion);
    expect(
      [...first.items, ...second.items].map(({ kind, metadata: { name } }) => `${kind} ${name}`),
    ).toEqual(['ConfigMap p1', 'ConfigMap p2', 'ConfigMap p3']);
    expect((await kube.get(CONFIG_MAP, at('p1'))).data).toEqual({ value: 'x' });
  });

  test('classifies errors, and names the object or field', async () => {
    const missing = await failure(kube.get(STATEFUL_SET, at('nothing')));
    expect([missing.code, missing.message]).toEqual([
      'not_found',
      expect.stringContaining('statefulsets.apps default/nothing does not exist'),
    ]);
    const [, , , , statefulSet] = samples('wrong', { apiVersion: 'v1', kind: 'X', name: 'x', uid: 'x' });
    const invalid = await failure(
      kube.apply(STATEFUL_SET, {
        ...statefulSet!.object,
        spec: { ...(statefulSet!.object.spec as object), replicas: -1 },
      }),
    );
    expect([invalid.code, invalid.field]).toEqual(['invalid', 'spec.replicas']);
    await kube.apply(CONFIG_MAP, configMap('taken', 'x'));
    const exists = await failure(kube.create(CONFIG_MAP, configMap('taken', 'y')));
    expect([exists.code, exists.reason]).toEqual(['conflict', 'AlreadyExists']);
    const gone = await failure(kube.list(CONFIG_MAP, { limit: 1, continue: 'x' }));
    expect(gone.code).toBe('invalid');
  });

  test.each<[string, object, string]>([
    ['an unknown field', { tolerationz: [] }, '.spec.template.spec.tolerationz: field not declared'],
    ['a string in place of a list', { tolerations: 'all' }, '.spec.template.spec.tolerations: expected list'],
    [
      'two containers of one name',
      { containers: [{ name: 'a' }, { name: 'a' }] },
      'duplicate entries for key',
    ],
    [
      'a string in place of a number',
      { terminationGracePeriodSeconds: 'soon' },
      'terminationGracePeriodSeconds',
    ],
  ])('classifies %s as invalid input, not as a server error', async (_, wrong, message) => {
    const [, , , , statefulSet] = samples('wrong', { apiVersion: 'v1', kind: 'X', name: 'x', uid: 'x' });
    const { object } = statefulSet!;
    const spec = { ...(object.spec as object), template: { spec: wrong } };
    const refused = await failure(kube.apply(STATEFUL_SET, { ...object, spec }));
    expect([refused.code, refused.message]).toEqual(['invalid', expect.stringContaining(message)]);
  });

  test('names the missing permission, and reports an unknown token as unauthenticated', async () => {
    const unprivileged = kubeClient(server.kubeconfig(TOKENS.nobody));
    const refused = await failure(
      unprivileged.raw({ method: 'POST', path: pathOf(POD, at('p'), 'eviction'), body: {} }),
    );
    expect([refused.code, refused.message]).toEqual([
      'permission',
      expect.stringMatching(/cannot create resource "pods\/eviction".*Role/),
    ]);
    const listing = await failure(unprivileged.list(STATEFUL_SET));
    expect(listing.message).toMatch(/not allowed to list statefulsets\.apps/);
    const unauthenticated = await failure(kubeClient(server.kubeconfig('wrong-token')).list(CONFIG_MAP));
    expect(unauthenticated.code).toBe('unauthenticated');
  });

  test("authenticates with the pod's service account, and picks up a rotated token within a minute", async () => {
    const { hostname, port } = new URL(server.url);
    const env = jest.replaceProperty(process, 'env', {
      KUBERNETES_SERVICE_HOST: hostname,
      KUBERNETES_SERVICE_PORT: port,
    });
    const config = new KubeConfig();
    config.loadFromCluster(server.serviceAccount(TOKENS.nobody));
    env.restore();
    const pod = new KubeClient({ config, clock: systemClock, logger: silent });
    expect((await failure(pod.list(CONFIG_MAP))).message).toContain('User "nobody"');
    server.serviceAccount(TOKENS.admin);
    // The library reads the token before the call's first `await`.
    jest.useFakeTimers({ now: Date.now() + 61_000, doNotFake: ['setTimeout'] });
    const listing = pod.list(CONFIG_MAP, { limit: 1 });
    jest.useRealTimers();
    expect((await listing).items.length).toBe(1);
  });

  test('rejects a kubeconfig that is missing or selects no cluster', () => {
    expect(() => kubeClient('/nowhere/config')).toThrow(/can't read the kubeconfig/);
    const options = { config: new KubeConfig(), clock: systemClock, logger: silent };
    expect(() => new KubeClient(options)).toThrow(/no current context/);
  });

  test('sends and returns plain JSON, with times as strings and field names unchanged', async () => {
    const renewTime = '2030-01-02T03:04:05.678901Z';
    const lease = {
      apiVersion: LEASE.apiVersion,
      kind: LEASE.kind,
      metadata: at('plain'),
      spec: { renewTime },
    };
    expect((await kube.apply(LEASE, lease)).spec).toEqual({ renewTime });
    const type = {
      apiVersion: 'networking.k8s.io/v1',
      kind: 'NetworkPolicy',
      plural: 'networkpolicies',
      namespaced: true,
    };
    // The library's models rename `from` to `_from`.
    const ingress = [{ from: [{ podSelector: {} }] }];
    const policy = {
      apiVersion: type.apiVersion,
      kind: type.kind,
      metadata: at('plain'),
      spec: { podSelector: {}, ingress },
    };
    expect((await kube.apply(type, policy)).spec).toMatchObject({ ingress });
  });

  test('deletes an object only if the preconditions match', async () => {
    const { metadata } = await kube.apply(CONFIG_MAP, configMap('doomed', 'x'));
    const changed = await kube.apply(CONFIG_MAP, configMap('doomed', 'y'));
    expect((await failure(kube.delete(CONFIG_MAP, at('doomed'), { uid: 'other' }))).code).toBe('conflict');
    const { resourceVersion } = metadata;
    expect(
      (await failure(kube.delete(CONFIG_MAP, at('doomed'), { resourceVersion: resourceVersion! }))).code,
    ).toBe('conflict');
    await kube.delete(CONFIG_MAP, at('doomed'), { uid: changed.metadata.uid!, propagation: 'Background' });
    expect(isNotFound(await failure(kube.get(CONFIG_MAP, at('doomed'))))).toBe(true);
    expect(isNotFound(await failure(kube.delete(CONFIG_MAP, at('doomed'))))).toBe(true);
  });

  test('rejects a patch with a stale resource version', async () => {
    const { metadata } = await kube.apply(CONFIG_MAP, configMap('patched', 'x'));
    const patch = { metadata: { resourceVersion: metadata.resourceVersion }, data: { value: 'y' } };
    expect((await kube.patch(CONFIG_MAP, at('patched'), patch)).data).toEqual({ value: 'y' });
    expect(isConflict(await failure(kube.patch(CONFIG_MAP, at('patched'), patch)))).toBe(true);
  });

  test("evicts a pod, and reports a disruption budget's refusal with its retry delay", async () => {
    const labels = { app: 'evicted' };
    const pod = {
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { ...at('evicted'), labels },
      spec: { nodeName: 'none', containers: [{ name: 'c', image: 'i' }] },
    };
    await kube.create(POD, pod);
    const evict = (): Promise<unknown> =>
      kube.raw({
        method: 'POST',
        path: pathOf(POD, at('evicted'), 'eviction'),
        body: { apiVersion: 'policy/v1', kind: 'Eviction', metadata: at('evicted') },
      });
    await kube.raw({
      method: 'PATCH',
      path: pathOf(POD, at('evicted'), 'status'),
      contentType: 'application/merge-patch+json',
      body: { status: { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] } },
    });
    const { apiVersion, kind } = POD_DISRUPTION_BUDGET;
    await kube.create(POD_DISRUPTION_BUDGET, {
      apiVersion,
      kind,
      metadata: at('evicted'),
      spec: { maxUnavailable: 0, selector: { matchLabels: labels } },
    });
    // No controller counts pods here, so the budget has no status yet.
    const refused = await failure(evict());
    expect([refused.code, refused.status, refused.retryAfterMs]).toEqual(['unavailable', 429, 10_000]);
    await kube.delete(POD_DISRUPTION_BUDGET, at('evicted'));
    await evict();
    expect((await kube.get(POD, at('evicted'))).metadata.deletionTimestamp).toBeDefined();
  });

  test('fails a call that times out or is aborted', async () => {
    const slow = kubeClient(server.kubeconfig(TOKENS.admin, proxy.url), 200);
    const isList = ({ path }: { path: string }): boolean => path.endsWith('/configmaps');
    proxy.next(isList, { kind: 'delay', ms: 2000 });
    expect((await failure(slow.list(CONFIG_MAP, { namespace: 'default' }))).code).toBe('deadline');
    proxy.next(isList, { kind: 'delay', ms: 2000 });
    const stop = new AbortController();
    const before = proxy.done.length;
    const call = failure(kube.list(CONFIG_MAP, { namespace: 'default', signal: stop.signal }));
    await until(() => proxy.done.length > before);
    stop.abort();
    expect((await call).code).toBe('cancelled');
    slow.close();
  });

  test('reports a broken connection as unavailable, and passes on Retry-After', async () => {
    proxy.next(({ write }) => write, { kind: 'reset', done: true });
    expect((await failure(kube.apply(CONFIG_MAP, configMap('cut', 'x')))).code).toBe('unavailable');
    expect((await kube.get(CONFIG_MAP, at('cut'))).data).toEqual({ value: 'x' });
    proxy.next(() => true, { kind: 'refuse', status: 429, retryAfter: 7 });
    const busy = await failure(kube.get(CONFIG_MAP, at('cut')));
    expect([busy.code, busy.retryAfterMs]).toEqual(['unavailable', 7000]);
  });

  test("does not mistake a proxy's response for an empty list", async () => {
    proxy.next(({ path }) => path.endsWith('/configmaps'), { kind: 'refuse', status: 200 });
    const nonsense = await failure(kube.list(CONFIG_MAP, { namespace: 'default' }));
    expect([nonsense.code, nonsense.message]).toEqual([
      'unavailable',
      'the response to list configmaps is not a list',
    ]);
  });

  test('discovers which kinds the API server serves', async () => {
    expect([await kube.serves(STATEFUL_SET), await kube.serves(PROBE), await kube.serves(LEASE)]).toEqual([
      true,
      false,
      true,
    ]);
    expect(await kube.serves({ ...STATEFUL_SET, plural: 'others' })).toBe(false);
  });
});

/** A cache that is filled from the server before each use, and so is never stale. */
class FreshCache<T extends KubeObject> implements Cache<T> {
  readonly #objects = new Map<string, T>();

  static async of<T extends KubeObject>(type: KubeType<T>): Promise<FreshCache<T>> {
    const cache = new FreshCache<T>();
    for (const object of (await kube.list(type)).items) cache.observe(object);
    return cache;
  }

  get({ namespace, name }: { namespace?: string; name: string }): T | undefined {
    return this.#objects.get(`${namespace}/${name}`);
  }

  observe(object: T): void {
    this.#objects.set(`${object.metadata.namespace}/${object.metadata.name}`, object);
  }
}

describe('the applier', () => {
  let owner: OwnerReference;

  beforeAll(async () => {
    const { metadata } = await kube.apply(CONFIG_MAP, configMap('owner', 'x'));
    owner = { apiVersion: 'v1', kind: 'ConfigMap', name: 'owner', uid: metadata.uid!, controller: true };
  });

  async function apply<T extends KubeObject>(
    applier: Applier,
    type: KubeType<T>,
    object: T,
  ): Promise<string> {
    const { outcome, field } = await applier.apply(type, object, await FreshCache.of(type));
    return field === undefined ? outcome : `${outcome} ${field}`;
  }

  test('writes each kind of child once, and never again, even after a restart', async () => {
    const applier = new Applier(kube, silent, systemClock);
    const children = samples('steady', owner);
    for (const { type, object } of children) {
      expect(`${type.kind} ${await apply(applier, type, object)}`).toBe(`${type.kind} created`);
    }
    const writes = proxy.writes;
    for (const next of [applier, new Applier(kube, silent, systemClock)]) {
      for (const { type, object } of children) {
        expect(`${type.kind} ${await apply(next, type, object)}`).toBe(`${type.kind} unchanged`);
      }
    }
    expect(proxy.writes).toBe(writes);
  });

  test("reverts changes to the operator's fields, and leaves other fields alone", async () => {
    const children = samples('touched', owner);
    const [{ object: map }, , , { object: service, type: serviceType }, { object: set }] = children as [
      { object: KubeObject },
      unknown,
      unknown,
      { object: KubeObject; type: KubeType },
      { object: KubeObject },
    ];
    for (const { type, object } of children)
      await apply(new Applier(kube, silent, systemClock), type, object);
    const cases: [KubeType, KubeObject, object, string][] = [
      [CONFIG_MAP, map, { data: { 'agenthub.yaml': 'log: memory\n' } }, 'data.agenthub.yaml'],
      [CONFIG_MAP, map, { data: { empty: null } }, 'data.empty'],
      [CONFIG_MAP, map, { metadata: { labels: null } }, 'metadata.labels'],
      [serviceType, service, { spec: { ports: [{ port: 8080, $patch: 'delete' }] } }, 'spec.ports'],
      [STATEFUL_SET, set, { spec: { replicas: 1 } }, 'spec.replicas'],
      [
        STATEFUL_SET,
        set,
        {
          spec: {
            template: { spec: { containers: [{ name: 'broker', resources: { limits: { cpu: '3' } } }] } },
          },
        },
        'spec.template.spec.containers[{"name":"broker"}].resources.limits.cpu',
      ],
      [
        STATEFUL_SET,
        set,
        {
          spec: {
            template: { spec: { containers: [{ name: 'broker', env: [{ name: 'EMPTY', value: 'no' }] }] } },
          },
        },
        'env[{"name":"EMPTY"}].value',
      ],
      [
        STATEFUL_SET,
        set,
        { spec: { template: { spec: { containers: [{ name: 'broker', args: ['serve'] }] } } } },
        '.args',
      ],
      [STATEFUL_SET, set, { spec: { template: { spec: { tolerations: null } } } }, '.tolerations'],
    ];
    for (const [type, object, patch, field] of cases) {
      await edit(type, 'touched', patch);
      const applier = new Applier(kube, silent, systemClock);
      const outcome = await apply(applier, type, object);
      expect(outcome).toMatch(/^repaired /);
      expect(outcome).toContain(field);
      expect(await apply(applier, type, object)).toBe('unchanged');
    }
    const foreign = {
      metadata: { annotations: { 'kubectl.kubernetes.io/restartedAt': 'now' }, finalizers: ['test.io/hold'] },
      spec: {
        minReadySeconds: 7,
        template: {
          metadata: { annotations: { sidecar: 'yes' } },
          spec: {
            containers: [
              { name: 'broker', env: [{ name: 'THEIRS', value: '1' }] },
              { name: 'sidecar', image: 's' },
            ],
          },
        },
      },
    };
    await edit(STATEFUL_SET, 'touched', foreign);
    const writes = proxy.writes;
    expect(await apply(new Applier(kube, silent, systemClock), STATEFUL_SET, set)).toBe('unchanged');
    expect(proxy.writes).toBe(writes);
    await edit(STATEFUL_SET, 'touched', { spec: { replicas: 9 } });
    expect(await apply(new Applier(kube, silent, systemClock), STATEFUL_SET, set)).toBe(
      'repaired spec.replicas',
    );
    const kept = await kube.get(STATEFUL_SET, at('touched'));
    expect(kept).toMatchObject({
      metadata: { annotations: foreign.metadata.annotations, finalizers: ['test.io/hold'] },
      spec: { replicas: 3, minReadySeconds: 7, template: { metadata: { annotations: { sidecar: 'yes' } } } },
    });
    expect(JSON.stringify(kept.spec)).toContain('THEIRS');
    await edit(STATEFUL_SET, 'touched', { metadata: { finalizers: null } });
  });

  test("removes fields that are no longer desired, but only the operator's", async () => {
    const applier = new Applier(kube, silent, systemClock);
    const wanted = { ...configMap('shrinks', 'x', owner), data: { a: '1', b: '2' } };
    await apply(applier, CONFIG_MAP, wanted);
    await edit(CONFIG_MAP, 'shrinks', { data: { theirs: '3' } });
    expect(await apply(applier, CONFIG_MAP, { ...wanted, data: { a: '1' } })).toBe('changed');
    expect((await kube.get(CONFIG_MAP, at('shrinks'))).data).toEqual({ a: '1', theirs: '3' });
  });

  test('regains ownership after managedFields was cleared', async () => {
    const wanted = configMap('wiped', 'x', owner);
    await apply(new Applier(kube, silent, systemClock), CONFIG_MAP, wanted);
    await edit(CONFIG_MAP, 'wiped', { metadata: { managedFields: [{}] } });
    const applier = new Applier(kube, silent, systemClock);
    expect(await apply(applier, CONFIG_MAP, wanted)).toBe('repaired metadata.managedFields');
    expect(await apply(new Applier(kube, silent, systemClock), CONFIG_MAP, wanted)).toBe('unchanged');
  });

  test('never overwrites a foreign object, cached or not', async () => {
    const theirs = { ...configMap('foreign', 'theirs'), metadata: at('foreign') };
    await kube.raw({ method: 'POST', path: pathOf(CONFIG_MAP, { namespace: 'default' }), body: theirs });
    const applier = new Applier(kube, silent, systemClock);
    const known = await failure(apply(applier, CONFIG_MAP, configMap('foreign', 'ours', owner)));
    expect([known.code, known.message]).toEqual([
      'conflict',
      expect.stringContaining('not created by this operator'),
    ]);
    const unknown = await failure(
      applier.apply(CONFIG_MAP, configMap('foreign', 'ours', owner), new FreshCache<ConfigMap>()),
    );
    expect([unknown.code, unknown.message]).toEqual([known.code, known.message]);
    // Nor is a foreign object with the desired content adopted, which would delete it with the owner.
    const same = await failure(
      applier.apply(CONFIG_MAP, configMap('foreign', 'theirs', owner), new FreshCache<ConfigMap>()),
    );
    expect(same.message).toBe(known.message);
    const other = { ...owner, uid: 'another', name: 'another' };
    await kube.apply(CONFIG_MAP, configMap('foreign-owned', 'theirs', other));
    const owned = await failure(apply(applier, CONFIG_MAP, configMap('foreign-owned', 'ours', owner)));
    expect(owned.message).toContain('belongs to ConfigMap another');
    expect((await kube.get(CONFIG_MAP, at('foreign'))).data).toEqual({ value: 'theirs' });
  });

  test('waits for a terminating object, and does not confuse it with its successor', async () => {
    const applier = new Applier(kube, silent, systemClock);
    const wanted = configMap('terminating', 'x', owner);
    await apply(applier, CONFIG_MAP, wanted);
    const stale = await FreshCache.of(CONFIG_MAP);
    await edit(CONFIG_MAP, 'terminating', { metadata: { finalizers: ['test.io/hold'] } });
    await kube.delete(CONFIG_MAP, at('terminating'));
    expect(await apply(applier, CONFIG_MAP, configMap('terminating', 'y', owner))).toBe('terminating');
    await edit(CONFIG_MAP, 'terminating', { metadata: { finalizers: null } });
    const gone = await failure(applier.apply(CONFIG_MAP, configMap('terminating', 'y', owner), stale));
    expect(gone.code).toBe('conflict');
    expect(await apply(applier, CONFIG_MAP, wanted)).toBe('created');
  });

  test('does not repeat a write when the cache is stale', async () => {
    const applier = new Applier(kube, silent, systemClock);
    await apply(applier, CONFIG_MAP, configMap('behind', 'x', owner));
    const behind = await FreshCache.of(CONFIG_MAP);
    const old = behind.get(at('behind'))!;
    await applier.apply(CONFIG_MAP, configMap('behind', 'y', owner), behind);
    behind.observe(old);
    expect(await applier.apply(CONFIG_MAP, configMap('behind', 'y', owner), behind)).toEqual({
      outcome: 'unchanged',
    });
  });

  test('writes a custom resource and its status only when they differ', async () => {
    await kube.apply(CUSTOM_RESOURCE_DEFINITION, PROBE_DEFINITION);
    await until(() => kube.serves(PROBE));
    const { apiVersion, kind } = PROBE;
    const probe = {
      apiVersion,
      kind,
      metadata: { ...at('probe'), ownerReferences: [owner] },
      spec: { size: 3, hosts: ['a', 'b'] },
    };
    const applier = new Applier(kube, silent, systemClock);
    await until(() =>
      apply(applier, PROBE, probe).then(
        () => true,
        () => false,
      ),
    );
    expect(await apply(new Applier(kube, silent, systemClock), PROBE, probe)).toBe('unchanged');
    await kube.patch(PROBE, at('probe'), { spec: { hosts: ['a'] } });
    expect(await apply(new Applier(kube, silent, systemClock), PROBE, probe)).toBe('repaired spec.hosts');

    const status = { ready: 1, phase: 'running', conditions: [{ type: 'Available', status: 'True' }] };
    const applyStatus = async (by: Applier, wanted: object): Promise<string> => {
      const cache = await FreshCache.of(PROBE);
      return (await by.applyStatus(PROBE, cache.get(at('probe'))!, wanted, cache)).outcome;
    };
    expect(await applyStatus(applier, status)).toBe('changed');
    const writes = proxy.writes;
    expect([
      await applyStatus(applier, { ...status }),
      await applyStatus(new Applier(kube, silent, systemClock), status),
    ]).toEqual(['unchanged', 'unchanged']);
    expect(await apply(applier, PROBE, probe)).toBe('unchanged');
    expect(proxy.writes).toBe(writes);
    expect(await applyStatus(applier, { ready: 2, conditions: [] })).toBe('changed');
    // Defaults that the server fills in cause no further write.
    expect(await applyStatus(applier, { ready: 2, conditions: [] })).toBe('unchanged');
    expect(await kube.get(PROBE, at('probe'))).toMatchObject({
      spec: probe.spec,
      status: { ready: 2, phase: 'new' },
    });
  });
});

describe('leader election', () => {
  const lease = at('operator');

  function candidate(identity: string, transitions: string[]): Elector {
    return new Elector({
      kube,
      clock: systemClock,
      random: systemRandom,
      logger: silent,
      lease,
      identity,
      leaseMs: 5000,
      renewWithinMs: 4000,
      retryMs: 100,
      lead: () => transitions.push(`${identity} leads`),
      lost: () => void transitions.push(`${identity} lost`),
    });
  }

  test('has one leader, and fails over when the leader stops or crashes', async () => {
    const transitions: string[] = [];
    const [a, b, c] = ['a', 'b', 'c'].map((identity) => candidate(identity, transitions)) as [
      Elector,
      Elector,
      Elector,
    ];
    a.start();
    await until(() => a.leading);
    b.start();
    await until(() => b.leader === 'a');
    const { spec } = await kube.get(LEASE, lease);
    expect(spec).toMatchObject({ holderIdentity: 'a', leaseDurationSeconds: 5, leaseTransitions: 0 });
    await a.stop();
    await until(() => b.leading);
    expect(transitions).toEqual(['a leads', 'a lost', 'b leads']);
    c.start();
    await until(() => c.leader === 'b');
    // Simulates a crash: no request for the lease reaches the API server.
    const dead = (request: { write: boolean; path: string }): boolean => request.path.includes('/leases/');
    proxy.plan = (request) => (dead(request) && !c.leading ? { kind: 'refuse', status: 503 } : undefined);
    await until(() => transitions.includes('b lost'));
    expect(transitions).toEqual(['a leads', 'a lost', 'b leads', 'b lost']);
    proxy.plan = () => undefined;
    await until(() => b.leading || c.leading);
    expect([a, b, c].filter(({ leading }) => leading).length).toBe(1);
    await Promise.all([b.stop(), c.stop()]);
    expect((await kube.get(LEASE, lease)).spec?.holderIdentity).toBe('');
  });
});

describe('the event recorder', () => {
  interface RecordedEvent extends KubeObject {
    readonly reason: string;
    readonly note: string;
    readonly series?: { readonly count: number };
  }
  const EVENT: KubeType<RecordedEvent> = {
    apiVersion: 'events.k8s.io/v1',
    kind: 'Event',
    plural: 'events',
    namespaced: true,
  };

  function recorder(): EventRecorder {
    return new EventRecorder({
      kube,
      clock: systemClock,
      random: systemRandom,
      logger: silent,
      controller: 'agenthub.io/operator',
      instance: 'operator-0',
    });
  }

  async function eventsOf(name: string): Promise<RecordedEvent[]> {
    const { items } = await kube.list(EVENT, { namespace: 'default' });
    return items.filter((event) => event.metadata.name.startsWith(`${name}.`));
  }

  test('writes a repeated event once, with a count', async () => {
    const about = await kube.apply(CONFIG_MAP, configMap('told', 'x'));
    const events = recorder();
    const scaled = {
      type: 'Normal',
      reason: 'Scaled',
      action: 'Scaling',
      note: 'from 2 to 3 brokers',
    } as const;
    events.record(about, scaled);
    await until(async () => (await eventsOf('told')).length === 1);
    for (let again = 0; again < 4; again++) events.record(about, scaled);
    events.record(about, { ...scaled, note: 'from 3 to 4 brokers, '.padEnd(2000, 'ü') });
    await events.stop();
    const written = (await eventsOf('told')).map(({ note, series }) => [note.slice(0, 20), series?.count]);
    expect(written).toContainEqual(['from 2 to 3 brokers', 5]);
    expect(written).toContainEqual(['from 3 to 4 brokers,', undefined]);
    events.record(about, { ...scaled, reason: 'Late' });
    expect((await eventsOf('told')).length).toBe(2);
  });

  test('limits the rate of events, and drops an event that fails', async () => {
    const about = await kube.apply(CONFIG_MAP, configMap('flood', 'x'));
    const events = recorder();
    proxy.next(({ path }) => path.includes('/events'), { kind: 'refuse', status: 500 });
    for (let index = 0; index < 200; index++) {
      events.record(about, { type: 'Warning', reason: 'Failed', action: 'Trying', note: `attempt ${index}` });
    }
    await events.stop();
    expect((await eventsOf('flood')).length).toBe(24);
  });
});
