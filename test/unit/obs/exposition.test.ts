import { describe, expect, test } from '@jest/globals';
import { DEAD_LETTER_REASONS } from '../../../src/core/shard/state.ts';
import { STATE_METRICS } from '../../../src/obs/definitions/state.ts';
import { Exposition } from '../../../src/obs/exposition.ts';
import { Histogram } from '../../../src/obs/instruments.ts';
import { Metrics } from '../../../src/obs/metrics.ts';
import { NodeProcess } from '../../../src/obs/process.ts';
import type { ProcessProbe } from '../../../src/obs/process.ts';
import { METRICS } from '../../../src/obs/metric-definitions.ts';
import type { Clock } from '../../../src/std/clock.ts';

let now = 1_000_000;
const clock: Clock = {
  now: () => now,
  elapsed: () => now,
  after: () => ({ cancel: () => undefined }),
  soon: () => undefined,
};

const probe: ProcessProbe = {
  startedAtSeconds: 1,
  cpuSeconds: () => 2,
  cpu: () => 0.5,
  eventLoopUtilization: () => 0.25,
  loopDelay: () => ({ median: 0.001, p99: 0.002, max: 0.003 }),
  loopDelayTotals: () => ({ count: 7, sum: 0.5 }),
  memory: () => ({ rss: 4, heapUsed: 3, heapTotal: 2, external: 1 }),
  gcPauses: () => [['minor', new Histogram([1])]],
};

/** Adds a source for every metric of the broker's state. */
function watchAll(exposition: Exposition): void {
  for (const [name, { labels }] of Object.entries(STATE_METRICS))
    exposition.watch({ [name]: () => (labels.length === 0 ? 1 : [['a', 1]]) });
}

function lines(text: string): string[] {
  return text.split('\n').filter((line) => line !== '' && !line.startsWith('#'));
}

describe('the exposition', () => {
  test('has the type and help text of exactly the defined metrics', async () => {
    const metrics = new Metrics({ clock, taskTypes: 2 });
    const exposition = new Exposition(metrics, probe);
    watchAll(exposition);
    const text = await exposition.text();
    const types = text.split('\n').filter((line) => line.startsWith('# TYPE '));
    const expected = Object.values(METRICS).map(({ name, type }) => `# TYPE ${name} ${type}`);
    expect(types.toSorted()).toEqual(expected.toSorted());
    for (const { name, help } of Object.values(METRICS)) expect(text).toContain(`# HELP ${name} ${help}\n`);
    expect(exposition.contentType).toBe('text/plain; version=0.0.4; charset=utf-8');
  });

  test('keeps the metric names of the Go AgentHub', async () => {
    const metrics = new Metrics({ clock, taskTypes: 2 });
    const typeMetrics = metrics.taskTypes.of('summarise');
    typeMetrics.accepted.add(3);
    typeMetrics.completed.add(2);
    typeMetrics.duration.observe(0.02);
    typeMetrics.duration.observe(0.02);
    const text = lines(await new Exposition(metrics).text());
    expect(text).toContain('agenthub_tasks_total{task_type="summarise",status="accepted"} 3');
    expect(text).toContain('agenthub_tasks_total{task_type="summarise",status="completed"} 2');
    expect(text).toContain('agenthub_task_duration_seconds_bucket{le="0.01",task_type="summarise"} 0');
    expect(text).toContain('agenthub_task_duration_seconds_bucket{le="0.025",task_type="summarise"} 2');
    expect(text).toContain('agenthub_task_duration_seconds_bucket{le="+Inf",task_type="summarise"} 2');
    expect(text).toContain('agenthub_task_duration_seconds_sum{task_type="summarise"} 0.04');
    expect(text).toContain('agenthub_task_duration_seconds_count{task_type="summarise"} 2');
  });

  test('reads the current values at each scrape', async () => {
    const metrics = new Metrics({ clock, taskTypes: 2 });
    const exposition = new Exposition(metrics, probe);
    exposition.watch({ queuedTasks: () => 42 });
    metrics.results.add(5);
    metrics.progress.add(7);
    metrics.refused.of('exhausted').add(2);
    metrics.limits.of('limits.mailboxDepth').add(2);
    metrics.dead.of('max_attempts').add();
    metrics.appendTasks.observe(100);
    const text = lines(await exposition.text());
    for (const line of [
      'agenthub_results_total 5',
      'agenthub_messages_total 12',
      'agenthub_refused_total{reason="exhausted"} 2',
      'agenthub_limits_hit_total{limit="limits.mailboxDepth"} 2',
      'agenthub_dead_letters_total{reason="max_attempts"} 1',
      'agenthub_log_batch_tasks_bucket{le="100"} 1',
      'agenthub_log_batch_tasks_bucket{le="30"} 0',
      'agenthub_queued_tasks 42',
      'agenthub_event_loop_delay_seconds{quantile="0.99"} 0.002',
      'agenthub_event_loop_delay_seconds_sum 0.5',
      'agenthub_event_loop_delay_seconds_count 7',
      'process_resident_memory_bytes 4',
    ]) {
      expect(text).toContain(line);
    }
  });

  test('has only process and authentication metrics in the supervisor', async () => {
    const metrics = new Metrics({ clock, taskTypes: 2 });
    metrics.workerRestarts.add();
    metrics.denied.of('permission').add();
    const text = lines(await Exposition.withoutBroker(metrics, probe).text());
    expect(text).toContain('agenthub_worker_restarts_total 1');
    expect(text).toContain('agenthub_denied_total{reason="permission"} 1');
    expect(text).toContain('process_resident_memory_bytes 4');
    expect(text.filter((line) => /^agenthub_(tasks|results|log|end_to_end)/.test(line))).toEqual([]);
  });

  test('omits a gauge that has no value, instead of reporting 0', async () => {
    const exposition = new Exposition();
    exposition.watch({ certificateRemaining: () => [] });
    expect(lines(await exposition.text())).toEqual([]);
  });

  test('replaces all series at each scrape, even if scrapes overlap', async () => {
    const exposition = new Exposition();
    let shard = '1';
    exposition.watch({ shardArrivals: () => Promise.resolve([[shard, 5]]) });
    await exposition.text();
    shard = '2';
    const scrapes = await Promise.all([exposition.text(), exposition.text()]);
    const expected = ['agenthub_shard_arrivals_total{shard="2"} 5'];
    expect(scrapes.map(lines)).toEqual([expected, expected]);
  });

  test('escapes special characters in task types', async () => {
    const metrics = new Metrics({ clock, taskTypes: 2 });
    metrics.taskTypes.of('a"} 1\nevil 2').accepted.add();
    const text = lines(await new Exposition(metrics).text());
    expect(text.some((line) => line.startsWith('evil'))).toBe(false);
    expect(text).toContain('agenthub_tasks_total{task_type="a\\"} 1\\nevil 2",status="accepted"} 1');
  });

  test('does not grow with the number of task types', async () => {
    const metrics = new Metrics({ clock, taskTypes: 10 });
    const exposition = new Exposition(metrics);
    for (let i = 0; i < 11; i++) metrics.taskTypes.of(`type-${i}`).accepted.add();
    const before = lines(await exposition.text()).length;
    for (let i = 0; i < 1_000_000; i++) metrics.taskTypes.of(`type-${i}`).accepted.add();
    expect(lines(await exposition.text())).toHaveLength(before);
    expect(metrics.accepted).toBe(1_000_011);
  });
});

describe('the rates', () => {
  test('are per second, and the message rate is the sum of the others', () => {
    const metrics = new Metrics({ clock, taskTypes: 2 });
    metrics.taskTypes.of('a').accepted.add(100);
    metrics.taskTypes.of('b').accepted.add(100);
    metrics.results.add(50);
    metrics.progress.add(10);
    now += 2000;
    const rates = metrics.rates();
    expect(rates.tasksPerSecond).toBeCloseTo(100, 6);
    expect(rates.resultsPerSecond).toBeCloseTo(25, 6);
    expect(rates.progressPerSecond).toBeCloseTo(5, 6);
    expect(rates.messagesPerSecond).toBeCloseTo(130, 6);
  });
});

describe('NodeProcess', () => {
  test('reports values in the documented units', () => {
    const process = new NodeProcess(clock);
    try {
      now += 1000;
      expect(process.cpuSeconds()).toBeGreaterThan(0);
      expect(process.eventLoopUtilization()).toBeGreaterThanOrEqual(0);
      expect(process.eventLoopUtilization()).toBeLessThanOrEqual(1);
      expect(process.cpu()).toBeGreaterThanOrEqual(0);
      expect(process.memory().rss).toBeGreaterThan(process.memory().heapUsed);
      expect(process.startedAtSeconds).toBeLessThan(Date.now() / 1000);
      expect(Array.from(process.gcPauses(), ([kind]) => kind)).toEqual([
        'minor',
        'major',
        'incremental',
        'weakcb',
      ]);
      expect(process.loopDelay().max).toBeGreaterThanOrEqual(process.loopDelay().median);
    } finally {
      process.close();
    }
  });
});

test.each([
  // Users see a cut-off sub-task as cancelled, and not as a dead letter.
  ...DEAD_LETTER_REASONS.filter((reason) => reason !== 'cancelled').map(
    (reason) => `agenthub_dead_letters_total{reason="${reason}"}`,
  ),
  'agenthub_replay_warnings_total{kind="held"}',
  'agenthub_refused_total{reason="exhausted"}',
  'agenthub_denied_total{reason="permission"}',
  'agenthub_log_append_failures_total{reason="unavailable"}',
  'agenthub_connections_broken_total{reason="tls"}',
  'agenthub_tls_reloads_total{result="refused"}',
  'agenthub_file_reloads_total{result="refused"}',
])('%s starts at 0, so that Prometheus sees its first increase', async (series) => {
  const exposition = new Exposition(new Metrics({ clock, taskTypes: 1 }));
  expect(await exposition.text()).toContain(`${series} 0\n`);
});
