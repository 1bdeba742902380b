import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { until } from '../support/inbox.ts';
import { KubeCluster } from '../support/kube/cluster.ts';
import { HUB, install, KubeHub } from '../support/kube/hub.ts';

const TASKS = 1000;
/** The section of the manual whose commands this test runs. */
const MANUAL_SECTION = /## From one NATS server to three\n([\s\S]*?)\n## /.exec(
  readFileSync('docs/operating/migrating.md', 'utf8'),
)![1]!;
const COMMANDS = [...MANUAL_SECTION.matchAll(/```sh\n([\s\S]*?)```/g)]
  .map(([, commands]) => commands)
  .join('');

let cluster: KubeCluster;
let hub: KubeHub;

beforeAll(async () => {
  cluster = await KubeCluster.up({ nodes: 3 });
  hub = new KubeHub(cluster);
  await hub.prepare();
});

afterAll(() => cluster?.down());

/** A cluster with one broker, and as many copies of each task as NATS servers. */
function withServers(name: string, servers: number): string {
  return HUB.replace('name: hub', `name: ${name}`)
    .replace('servers: 1', `servers: ${servers}`)
    .replace('durability: { replicas: 1 }', `replicas: 1\n  durability: { replicas: ${servers} }`);
}

test('the documented commands migrate tasks from one NATS server to three', async () => {
  await install(cluster);
  await hub.apply(`${withServers('hub', 1)}---${withServers('hub3', 3)}`);
  await hub.wait('bc/hub', 'bc/hub3', '--for=condition=Ready');
  await hub.open();
  {
    await using planner = await connect({ address: hub.address, token: hub.token, agent: 'planner' });
    await planner.publishBatch(Array.from({ length: TASKS }, (_, index) => ({ to: 'idle', id: `${index}` })));
  }
  const inFolder = `cd "$(mktemp -d)"; PATH=${process.cwd()}:$PATH; trap 'kill $(jobs -p)' EXIT`;
  const output = await cluster.exec('bash', ['-euc', `${inFolder}\n${COMMANDS}`]);
  expect(output).toMatch(/left +0/);

  const address = `127.0.0.1:${await cluster.forward('hub3', 50_051, 'agents')}`;
  const token = Buffer.from(await hub.field('secret/hub3-agent-token', '.data.token'), 'base64').toString();
  await using worker = await connect({ address, token, agent: 'worker' });
  const got: string[] = [];
  await worker.work('idle', ({ id }) => void got.push(id), { concurrency: 100 });
  await until(() => got.length >= TASKS);
  expect(new Set(got).size).toBe(TASKS);
});
