/** The password of the routes, on real NATS servers. test/release/nats-routes.test.ts gives it to a cluster that has none. */
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { PAUSE, ROTATE_NATS, ROUTE_KEY } from '../../operator/plan/context.ts';
import { LocalCluster, SERVERS } from '../support/operator/local-cluster.ts';

const TIMEOUT_MS = 240_000;
const ROLL = SERVERS.toReversed();

let hub: LocalCluster;

function password(): string {
  const key = hub.pods.get('hub-nats-0')!.template.metadata.annotations![ROUTE_KEY]!;
  return hub.secrets.get('hub-nats-routes')![key]!;
}

beforeEach(async () => {
  hub = new LocalCluster();
  hub.reconcile();
  await hub.start(...SERVERS);
  await hub.connected();
}, TIMEOUT_MS);

afterEach(() => hub[Symbol.asyncDispose]());

test(
  'a rotation revokes the password, and the servers stay connected and closed, also if one is evicted out of turn',
  async () => {
    const old = password();
    expect(await hub.admits('hub-nats-0', old)).toBe(true);
    hub.annotations[ROTATE_NATS] = 'today';
    hub.reconcile();
    await hub.start('hub-nats-0');
    await hub.connected();
    for (const name of SERVERS) expect(await hub.admits(name)).toBe(false);

    expect(await hub.rollServers()).toEqual(['hub-nats-2', 'hub-nats-1', ...ROLL]);
    for (const name of SERVERS) expect(await hub.admits(name, old)).toBe(false);
    expect(await hub.admits('hub-nats-0', password())).toBe(true);
    const shown = JSON.stringify([
      hub.children,
      hub.reconcile(),
      [...hub.pods.values()].map(({ log }) => log),
    ]);
    for (const secret of [old, password()]) expect(shown).not.toContain(secret);
  },
  TIMEOUT_MS,
);

test(
  'the deleted Secret of the routes returns as it was, and after the loss of the seeds the servers stay connected',
  async () => {
    const old = password();
    hub.secrets.delete('hub-nats-routes');
    expect(await hub.rollServers()).toEqual([]);
    expect(password()).toBe(old);

    hub.secrets.delete('hub-nats-credentials');
    hub.secrets.delete('hub-nats-system');
    hub.annotations[PAUSE] = 'true';
    expect(await hub.rollServers()).toEqual([]);
    delete hub.annotations[PAUSE];
    expect(await hub.rollServers()).toEqual([...ROLL, ...ROLL]);
    expect(await hub.admits('hub-nats-0', old)).toBe(false);
  },
  TIMEOUT_MS,
);

test(
  'after the loss of all Secrets, no server is replaced, and the command in the condition repairs the cluster',
  async () => {
    const degraded = () => hub.reconcile().status.conditions!.find(({ type }) => type === 'Degraded')!;
    hub.secrets.clear();
    expect(await hub.rollServers()).toEqual([]);
    expect(degraded()).toMatchObject({
      reason: 'NatsRoutePasswordLost',
      message: expect.stringContaining(
        'kubectl -n agents delete pods -l agenthub.io/cluster=hub,app.kubernetes.io/component=nats',
      ),
    });
    await hub.start(...SERVERS);
    await hub.connected();
    expect(degraded().status).toBe('False');
    expect(await hub.rollServers()).toEqual([]);
  },
  TIMEOUT_MS,
);
