import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { eventsIn, HttpClient } from '../support/clients/http-api.ts';
import { until } from '../support/inbox.ts';
import { KubeCluster } from '../support/kube/cluster.ts';
import { AutoscaledAgent } from '../support/kube/autoscaled-agent.ts';
import { AGENTHUB_IMAGE } from '../support/kube/images.ts';

const MAILBOX = 'type:summarize';
const PATH = `/v1/mailboxes/${MAILBOX}`;

let cluster: KubeCluster;
let agent: AutoscaledAgent;
let client: Hub;

beforeAll(async () => {
  cluster = await KubeCluster.up({ nodes: 2 });
  agent = new AutoscaledAgent(cluster);
  await agent.deploy();
  client = await agent.connect();
});

afterAll(async () => {
  await client?.close({ graceMs: 0 });
  await cluster?.down();
});

async function httpWith(secret: string, key: string): Promise<HttpClient> {
  const authorization = `Bearer ${await agent.hub.secret(secret, key)}`;
  return new HttpClient(await cluster.forward('hub', 8080, 'agents'), { headers: { authorization } });
}

/** How often a handler has started the task. Unlike its attempts, this counts a run that was aborted and released. */
async function runsOf(id: string): Promise<number> {
  const http = await httpWith('hub-internal', 'admin-token');
  const { text } = await http.get(`${PATH}/tasks/${id}/events`);
  return eventsIn(text).filter(({ event }) => event === 'attempt').length;
}

function summarize(id: string) {
  return client.request(
    { capability: 'summarize', id, payload: `This is ${id}. It goes on.` },
    { timeoutMs: 300_000 },
  );
}

test('a burst of 30-second tasks scales the agent from 0 to 4 pods and back, and each task runs once', async () => {
  await agent.stopped();
  const ids = ['a', 'b', 'c', 'd', 'e', 'f'];
  const [results] = await Promise.all([Promise.all(ids.map(summarize)), agent.scaledTo(4)]);
  expect(results.map((result) => result.text())).toEqual(ids.map((id) => `This is ${id}`));
  expect(new Set(results.map(({ executor }) => executor)).size).toBe(4);
  await agent.stopped();
  for (const id of ids) expect([id, await runsOf(id)]).toEqual([id, 1]);
});

test('a pod that is scaled down during a model call finishes the call', async () => {
  const task = { mailbox: MAILBOX, id: 'long' };
  const result = summarize(task.id);
  await until(async () => (await client.getTask(task))?.state === 'running');
  await client.pause(MAILBOX);
  await agent.scaledTo(0);
  await agent.hub.wait('pods', '--selector=app=summarizer', '--for=jsonpath={.metadata.deletionTimestamp}');
  expect(await client.getTask(task)).toMatchObject({ state: 'running' });
  expect((await result).text()).toBe('This is long');
  expect(await runsOf(task.id)).toBe(1);
  await agent.stopped();
});

test('a pod that is scaled down before it has a signal handler exits within its grace period', async () => {
  const { hub } = agent;
  const containers = [{ name: 'agent', command: ['python', '-c', 'import time; time.sleep(3600)'] }];
  await hub.kubectl(
    'patch',
    'deployment/summarizer',
    '--patch',
    JSON.stringify({ spec: { template: { spec: { containers } } } }),
  );
  await client.resume(MAILBOX);
  await client.publish({ capability: 'summarize' });
  await hub.wait('deployment/summarizer', '--for=jsonpath={.status.readyReplicas}=1');
  await client.pause(MAILBOX);
  await agent.stopped();
  expect(await hub.kubectl('get', 'pods', '--selector=app=summarizer', '--output=name')).toBe('');
});

test("KEDA's token reads the demand, but neither reads nor publishes tasks", async () => {
  const http = await httpWith('hub-tokens', 'keda');
  const replies = [
    await http.get(`${PATH}/demand`),
    await http.get(`${PATH}/tasks/a`),
    await http.post(`${PATH}/tasks`),
  ];
  expect(replies.map(({ status }) => status)).toEqual([200, 403, 403]);
});

test('the Jobs of a ScaledJob run the tasks, and complete when no task is left', async () => {
  const sample = readFileSync(new URL('../../examples/kubernetes/job.yaml', import.meta.url), 'utf8');
  await agent.hub.apply(sample.replace(/REGISTRY\/\S+/, AGENTHUB_IMAGE));
  const results = await Promise.all(
    ['one', 'two'].map((payload) => client.request({ capability: 'shout', payload }, { timeoutMs: 120_000 })),
  );
  expect(results.map((result) => result.text())).toEqual(['ONE', 'TWO']);
  await agent.hub.wait('jobs', '--all', '--for=condition=Complete');
});
