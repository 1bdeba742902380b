import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { alertRules } from '../../operator/plan/resources/alerts.ts';
import { connect } from '../../src/client/index.ts';
import { dashboardNamed, panelNamed, panelsOf } from '../support/obs/dashboards.ts';
import { until } from '../support/inbox.ts';
import { freePort } from '../support/network/ports.ts';
import { Prometheus } from '../support/obs/prometheus.ts';
import { ServeProcess } from '../support/brokers/serve.ts';
import { DashboardView, RATE } from './dashboard-view.ts';
import type { Variables } from './dashboard-view.ts';
import { plainJob, serviceMonitorJob } from './monitors.ts';

/** Two brokers, and the successor of the first: a pod with the same name and another address. */
const PORTS = [await freePort(), await freePort(), await freePort()] as const;
const [FIRST, SECOND, SUCCESSOR] = PORTS.map((port) => `127.0.0.1:${port}`) as [string, string, string];

const KUBERNETES = { namespace: 'agents', job: 'hub-brokers', instance: 'hub-0' };
const PLAIN = { job: 'agenthub', instance: FIRST };
const JOBS = [
  plainJob('agenthub', [FIRST, SECOND, SUCCESSOR]),
  serviceMonitorJob('agents', 'hub-brokers', [
    ['hub-0', FIRST],
    ['hub-1', SECOND],
    ['hub-0', SUCCESSOR],
  ]),
  // A cluster with the same name, which the selection of `agents` must exclude.
  serviceMonitorJob('staging', 'hub-brokers', [['hub-0', SECOND]]),
];

const ERROR_PANELS = [
  ['agents', 'Failed steps per minute'],
  ['agents', 'Failed tries per minute by step'],
  ['agents', 'Held mailboxes by reason'],
  ['agents', 'Overdue erasures'],
  ['cluster', 'Refused publishes'],
  ['cluster', 'Denied calls'],
  ['cluster', 'Broken connections'],
  ['cluster', 'Process restarts'],
  ['broker', 'Failed appends'],
  ['nats', 'Failed appends'],
  ['tasks', 'Failed, expired, cancelled, dead'],
  ['tasks', 'Dead letters by reason'],
  ['tasks', 'Refused by reason'],
  ['tasks', 'Refusals by namespace'],
  ['tasks', 'Limits hit'],
  ['tasks', 'Webhook requests'],
];

const dir = mkdtempSync(join(tmpdir(), 'agenthub-dashboards-'));
const brokers: ServeProcess[] = [];
let prometheus: Prometheus;
/** The Unix times of the phases of the run, in seconds. */
const at = { idle: 0, backlog: 0, waiting: 0, replaced: 0, down: 0 };

function serve(port: number): Promise<ServeProcess> {
  const broker = new ServeProcess(join(dir, `${port}`), ['--data-log', 'memory', '--http-port', `${port}`]);
  brokers.push(broker);
  return broker.ready();
}

async function publish({ grpc }: ServeProcess, to: string, count: number, namespace?: string): Promise<void> {
  const hub = await connect({ address: grpc, agent: 'publisher', namespace });
  await hub.publishBatch(Array.from({ length: count }, () => ({ to })));
  await hub.close();
}

/** Runs a task up to its question, and pauses its mailbox. */
async function runAgent({ grpc }: ServeProcess): Promise<void> {
  await using hub = await connect({ address: grpc, namespace: 'acme' });
  const failed = Promise.withResolvers<void>();
  await hub.work('type:agent', async (_task, { step, ask }) => {
    await step('fail', () => Promise.reject(new Error('no')), { cost: 50, retry: false }).catch(() => {});
    failed.resolve();
    await ask('ok?', { answer: {} });
  });
  await hub.publish({ to: 'type:agent' });
  await failed.promise;
  await hub.pause('type:agent');
}

/** Waits until a query has a result, and returns a time at which it had one. */
async function when(query: string): Promise<number> {
  let time = 0;
  await until(async () => {
    // Samples have the start time of their scrape, so the last second can still change.
    time = Math.floor(Date.now() / 1000) - 2;
    return (await prometheus.range(query, time, time)).length > 0;
  });
  return time;
}

function view(variables: Variables, start: number, end?: number): DashboardView {
  return new DashboardView(prometheus, variables, start, end);
}

beforeAll(async () => {
  const [first, second] = await Promise.all([serve(PORTS[0]), serve(PORTS[1])]);
  prometheus = await Prometheus.start({
    jobs: JOBS,
    rules: [{ groups: [{ name: 'all', rules: alertRules() }] }],
  });
  const scraped = 'count(rate(process_cpu_seconds_total[10s]) and up == 1) == 5';
  at.idle = await when(scraped);

  await publish(first, 'type:summarize', 3);
  await publish(second, 'type:summarize', 4);
  await publish(first, 'type:translate', 1);
  await publish(first, 'type:summarize', 5, 'acme');
  const scrapedTasks = 2 * (3 + 1 + 5) + 3 * 4;
  at.backlog = await when(
    `sum(agenthub_mailbox_queued_tasks) == ${scrapedTasks} and sum(agenthub_queued_tasks) == ${scrapedTasks} and count(agenthub_namespace_queued_tasks == 5) == 2`,
  );

  await when(`count(agenthub_shards_owned offset ${RATE}) == 5`);
  await Promise.all([runAgent(first), runAgent(second)]);
  at.waiting = await when('sum(agenthub_mailbox_open_questions) == 5 and sum(agenthub_mailbox_held) == 5');

  await first.end('SIGKILL');
  const successor = await serve(PORTS[2]);
  at.replaced = await when(`${scraped} and sum(up{instance="${FIRST}"}) == 0`);

  await Promise.all([second.end('SIGKILL'), successor.end('SIGKILL')]);
  at.down = await when('absent_over_time(agenthub_shards_owned[10s])');
}, 240_000);

afterAll(async () => {
  await Promise.all(brokers.map((broker) => broker.end('SIGKILL')));
  await prometheus?.remove();
  rmSync(dir, { recursive: true, force: true });
});

describe.each([
  {
    setup: 'a ServiceMonitor',
    variables: KUBERNETES,
    label: 'exported_namespace',
    names: ['hub-0', 'hub-1'],
  },
  {
    setup: 'a plain scrape config',
    variables: PLAIN,
    label: 'namespace',
    names: [FIRST, SECOND, SUCCESSOR].toSorted(),
  },
])('with $setup', ({ variables, label, names }) => {
  test(`Prometheus stores the AgentHub namespace as ${label}`, async () => {
    const query = `agenthub_namespace_queued_tasks{job="${variables.job}",${label}="acme"}`;
    expect(await prometheus.range(query, at.backlog, at.backlog)).toHaveLength(1);
  });

  test('the query in docs/operating/observability.md groups by AgentHub namespace', async () => {
    const docs = readFileSync(`${import.meta.dirname}/../../docs/operating/observability.md`, 'utf8');
    const query = /```promql\n([^`]+)/.exec(docs)![1]!.replace(/agenthub_\w+/, `$&{job="${variables.job}"}`);
    expect(await prometheus.range(query, at.backlog, at.backlog)).toContainEqual({
      labels: { namespace: 'acme', mailbox: 'type:summarize' },
      values: [[at.backlog, 5]],
    });
  });

  test.each(['Backlog by capability', 'Demand by capability'])(
    '%s sums over brokers, but not over namespaces',
    async (title) => {
      const panel = panelNamed('tasks', title);
      expect(await view(variables, at.idle).values(panel)).toEqual([['none', 0]]);
      expect(await view(variables, at.backlog).values(panel)).toEqual([
        ['acme type:summarize', 5],
        ['default type:summarize', 7],
        ['default type:translate', 1],
      ]);
    },
  );

  test('the agents dashboard adds up questions, counts a hold once, and includes the first step of a mailbox', async () => {
    const values = (title: string) =>
      view(variables, at.idle, at.waiting).values(panelNamed('agents', title));
    expect(await values('Open questions')).toContainEqual(['acme type:agent', 2]);
    expect(await values('Held mailboxes')).toEqual([['Held mailboxes', 1]]);
    // Prometheus extrapolates to the ends of the range.
    expect((await values('Failed steps'))[0]![1]).toBeGreaterThanOrEqual(2);
  });

  test.each([
    ['Failed tries per minute by step', 2],
    ['Cost per minute by step', 100],
  ])('%s shows a step that each broker has seen only once', async (title, total) => {
    const lines = await view(variables, at.idle, at.down).lines(panelNamed('agents', title));
    const { values } = lines.find(({ name }) => name === 'acme type:agent fail')!;
    // The interval has 10 s, and up to one more scrape.
    const peak = Math.max(...values.map(([, value]) => value)) / 6;
    expect(peak).toBeGreaterThan(total / 2);
    expect(peak).toBeLessThanOrEqual(total);
  });

  test('Queued by namespace names the AgentHub namespace', async () => {
    expect(
      await view(variables, at.backlog).values(panelNamed('tasks', 'Queued by namespace')),
    ).toContainEqual(['acme', 5]);
  });

  test('each broker has one line, named after its pod or else its address', async () => {
    const lines = await view(variables, at.idle, at.down).lines(panelNamed('cluster', 'Shards owned'));
    expect(lines.map(({ name }) => name).toSorted()).toEqual(names);
  });

  test('the menu Broker lists the brokers of the time range, even after they have stopped', async () => {
    expect(await view(variables, at.idle, at.down).brokers()).toEqual(names);
  });

  test('the broker dashboard shows only the selected broker', async () => {
    expect(await view(variables, at.backlog).values(panelNamed('broker', 'Tasks waiting'))).toEqual([
      ['Tasks waiting', 9],
    ]);
  });

  test('an alert names a broker after its pod or else its address', async () => {
    const alerts = (await prometheus.alerts()).filter(({ labels }) => labels['job'] === variables.job);
    expect(alerts.map(({ annotations }) => annotations['description'])).toContainEqual(
      expect.stringContaining(`${variables.instance} has not responded`),
    );
  });

  test.each(ERROR_PANELS)(
    '%s: %s shows 0 without errors, and no data without scrapes',
    async (dashboard, title) => {
      const panel = panelNamed(dashboard, title);
      const healthy = await view(variables, at.backlog).values(panel);
      expect(new Set(healthy.map(([, value]) => value))).toEqual(new Set([0]));
      expect(healthy.map(([name]) => name)).not.toContain('');
      expect(await view(variables, at.down).values(panel)).toEqual([]);
    },
  );

  test('Brokers up falls to 0 without scrapes', async () => {
    expect(await view(variables, at.down).values(panelNamed('cluster', 'Brokers up'))).toEqual([
      ['Brokers up', 0],
    ]);
  });
});

test('every panel of the broker dashboard continues after the pod is replaced', async () => {
  const withData = async (time: number) => {
    const panels = panelsOf(dashboardNamed('broker'));
    const lines = await Promise.all(panels.map((panel) => view(KUBERNETES, time).lines(panel)));
    return panels.filter((_, index) => lines[index]!.length > 0).map(({ title }) => title);
  };
  const before = await withData(at.idle);
  expect(before).toEqual(expect.arrayContaining(['Memory', 'CPU', 'Routing latency']));
  expect(await withData(at.replaced)).toEqual(expect.arrayContaining(before));
});

test('the broker dashboard shows when a pod name matches in several Kubernetes namespaces', async () => {
  const panel = panelNamed('broker', 'Matching brokers');
  expect(await view(KUBERNETES, at.idle).values(panel)).toEqual([['Matching brokers', 1]]);
  expect(await view({ instance: 'hub-0' }, at.idle).values(panel)).toEqual([['Matching brokers', 2]]);
});
