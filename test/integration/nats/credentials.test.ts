import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import { natsPublicKey, newNatsSeed } from '../../../operator/plan/nats/seeds.ts';
import type { NatsKeys } from '../../../operator/plan/nats/keys.ts';
import { natsConfigText, NATS_TLS } from '../../../operator/plan/resources/nats-config.ts';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { readCapacity } from '../../../src/wire/documents/capacity.ts';
import { cluster as brokerCluster } from '../../operator/plan/support.ts';
import { Authority } from '../../support/access/authority.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import type { TestCluster } from '../../support/brokers/cluster.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { replacedFile } from '../../support/replaced-file.ts';
import { steadyLoad } from '../../support/load/steady-load.ts';

const { start } = clusters();
const hubs: Hub[] = [];
let dir: string;
let server: NatsServer;

const [old, fresh, other, system] = [newNatsSeed(), newNatsSeed(), newNatsSeed(), newNatsSeed()];
const keyOf = (seed: string): string => natsPublicKey(seed)!;

/** The users of the servers, as the operator configures them. */
function authorization(current: string, differs: { next?: string; former?: string } = {}): string {
  const natsKeys: NatsKeys = {
    current: keyOf(current),
    next: differs.next && keyOf(differs.next),
    former: differs.former && keyOf(differs.former),
    rotation: '',
    system: keyOf(system),
  };
  const text = natsConfigText({
    cluster: brokerCluster({
      durability: { replicas: 1 },
      nats: { managed: { servers: 1, tls: { secretName: 'certificate' } } },
    }),
    images: { brokers: {}, nats: '' },
    kinds: {
      serviceMonitor: false,
      prometheusRule: false,
      certificate: false,
      ingress: false,
      gatewayRoutes: false,
      cronJob: false,
    },
    secrets: {},
    issuer: undefined,
    natsKeys,
  });
  // Use only the authorization settings; the others are local.
  return text.slice(text.indexOf('authorization {'), text.indexOf('\njetstream {')).replaceAll(NATS_TLS, dir);
}

const file = (): string => join(dir, 'nkey');

function writeSeed(seed: string): void {
  replacedFile(dir, 'nkey', `${seed}\n`);
}

beforeAll(() => {
  dir = mkdtempSync(join(tmpdir(), 'agenthub-nkey-'));
  const authority = new Authority();
  const { cert, key } = authority.issue();
  writeFileSync(join(dir, 'tls.crt'), cert);
  writeFileSync(join(dir, 'tls.key'), key);
  writeFileSync(join(dir, 'ca.crt'), authority.cert);
});

afterEach(async () => {
  await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
});

afterAll(async () => {
  await server?.remove();
  rmSync(dir, { recursive: true, force: true });
});

async function hubOf({ embedded }: TestBroker, agent: string): Promise<Hub> {
  const hub = await connect({ address: `127.0.0.1:${embedded.grpcPort}`, agent });
  hubs.push(hub);
  return hub;
}

/** The NATS user that each broker reports. */
async function users({ brokers }: TestCluster): Promise<(string | undefined)[]> {
  return Promise.all(
    brokers.map(async ({ embedded }) => {
      const answer = await fetch(`http://127.0.0.1:${embedded.httpPort}/capacity`);
      return readCapacity(await answer.text()).natsUser;
    }),
  );
}

const all = (key: string) => async (cluster: TestCluster) =>
  (await users(cluster)).every((user) => user === key);

test('rotating NATS credentials over TLS under load, as the operator does, loses no task and revokes the old ones', async () => {
  server = await NatsServer.start({ more: authorization(old), maxStore: 2 ** 40 });
  writeSeed(old);
  const cluster = await start(server, 2, {
    shards: 4,
    nats: {
      servers: server.url,
      streamPrefix: 'agenthub',
      nkeyFile: file(),
      tls: true,
      caFile: join(dir, 'ca.crt'),
    },
  });
  await until(() => cluster.served.join() === '2,2');
  await until(() => all(keyOf(old))(cluster));
  const [one, two] = cluster.brokers as [TestBroker, TestBroker];
  const busy = await steadyLoad(await hubOf(one, 'asker'), await hubOf(two, 'worker'));

  // The servers don't know the new user yet, so the brokers keep the old one.
  writeSeed(other);
  await until(() => server.log.includes('authentication error'));
  expect(await users(cluster)).toEqual([keyOf(old), keyOf(old)]);
  writeSeed(old);

  await server.reload(authorization(old, { next: fresh }));
  writeSeed(fresh);
  await until(() => all(keyOf(fresh))(cluster));
  await server.reload(authorization(fresh));

  // A broker that starts now is accepted with the new credentials, and refused with the old ones.
  const third = await cluster.add();
  await until(() => third.broker.owners.length > 0);
  expect(await busy.stop()).toBeGreaterThan(0);
  writeSeed(old);
  await expect(cluster.add()).rejects.toMatchObject({ code: 'unauthenticated' });
  writeSeed(fresh);
  expect(server.log).not.toMatch(/violation/i);
}, 120_000);
