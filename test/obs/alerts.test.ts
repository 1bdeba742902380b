import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { parse, stringify } from 'yaml';
import type { AlertRule } from '../../operator/plan/resources/alerts.ts';
import { ALERTS, alertRules } from '../../operator/plan/resources/alerts.ts';

const run = promisify(execFile);
const ROOT = join(import.meta.dirname, '../..');
const PROMTOOL = join(ROOT, '.tools/bin/promtool');
const RULES = join(ROOT, 'charts/agenthub/alerts/agenthub.rules.yaml');

/** The input of an alert test, with one value per minute, for an unhealthy and a healthy system. */
interface AlertCase {
  /** Series and their values in promtool's notation. */
  readonly unhealthy: Readonly<Record<string, string>>;
  readonly healthy: Readonly<Record<string, string>>;
  /** The minute at which the alert must not fire yet, and the minute at which it must fire. */
  readonly silent: number;
  readonly firing: number;
  /** The time between two evaluations. Default: a minute. */
  readonly every?: string;
  /** The labels of the firing alert, besides its severity. */
  readonly labels?: Readonly<Record<string, string>>;
}

const JOB = 'job="agenthub"';
const B1 = `${JOB},instance="b1"`;
const B2 = `${JOB},instance="b2"`;

/** A case with a gauge of two brokers, of which the second is healthy. */
function gauge(
  metric: string,
  unhealthy: number,
  [silent, firing]: readonly [number, number],
  labels: Readonly<Record<string, string>> = { job: 'agenthub' },
): AlertCase {
  return {
    unhealthy: { [`${metric}{${B1}}`]: `${unhealthy}x30`, [`${metric}{${B2}}`]: '0x30' },
    healthy: { [`${metric}{${B1}}`]: '0x30', [`${metric}{${B2}}`]: '0x30' },
    silent,
    firing,
    labels,
  };
}

/** A case with a counter that grows at a constant rate. */
function counter(
  metric: string,
  matchers: string,
  perMinute: number,
  [silent, firing]: readonly [number, number],
): AlertCase {
  const more = matchers === '' ? '' : `,${matchers}`;
  return {
    unhealthy: { [`${metric}{${B1}${more}}`]: `0+${perMinute}x30` },
    healthy: { [`${metric}{${B1}${more}}`]: '7x30' },
    silent,
    firing,
    labels: { job: 'agenthub' },
  };
}

const CLUSTER = 'namespace="ns",cluster="hub"';
const condition = (type: string, times: readonly [number, number]): AlertCase => ({
  unhealthy: { [`agenthub_operator_condition{${CLUSTER},condition="${type}"}`]: '1x30' },
  healthy: { [`agenthub_operator_condition{${CLUSTER},condition="${type}"}`]: '0x30' },
  silent: times[0],
  firing: times[1],
  labels: { namespace: 'ns', cluster: 'hub' },
});

const available = (cluster: string, status: string, reason: string): string =>
  `agenthub_operator_condition_info{namespace="ns",cluster="${cluster}",condition="Available",status="${status}",reason="${reason}"}`;
const held = (broker: string, reason: string): string =>
  `agenthub_mailbox_held{${broker},namespace="ns",exported_namespace="acme",mailbox="type:chat",reason="${reason}"}`;
const heldTasks = (broker: string): string =>
  `agenthub_mailbox_held_tasks{${broker},namespace="ns",exported_namespace="acme",mailbox="type:chat"}`;
const setAside = (broker: string): string =>
  `agenthub_mailbox_set_aside_workers{${broker},namespace="ns",exported_namespace="acme",mailbox="type:chat"}`;
const level = (state: string): string => `agenthub_operator_feature_level{${CLUSTER},state="${state}"}`;
const DAY = 1440;

const CASES: Readonly<Record<string, AlertCase>> = {
  AgentHubBrokerDown: {
    unhealthy: { [`up{${B1}}`]: '0x30', [`up{${B2}}`]: '1x30' },
    healthy: { [`up{${B1}}`]: '1x30' },
    silent: 1,
    firing: 3,
    labels: { job: 'agenthub', instance: 'b1' },
  },
  AgentHubNoBroker: {
    unhealthy: { [`up{${B1}}`]: '0x30', [`up{${B2}}`]: '0x30' },
    healthy: { [`up{${B1}}`]: '0x30', [`up{${B2}}`]: '1x30' },
    silent: 0,
    firing: 2,
    labels: { job: 'agenthub' },
  },
  AgentHubAgentsUnserved: gauge('agenthub_oldest_unserved_task_age_seconds', 400, [4, 6]),
  AgentHubTasksWait: gauge('agenthub_oldest_task_age_seconds', 700, [9, 11]),
  AgentHubTaskHangs: {
    unhealthy: {
      [`agenthub_oldest_held_task_age_seconds{${B1},task_type="look-up"}`]: '3660+60x30',
      [`agenthub_task_duration_seconds_sum{${B1},task_type="look-up"}`]: '2000x30',
      [`agenthub_task_duration_seconds_count{${B1},task_type="look-up"}`]: '1000x30',
    },
    healthy: {
      // This type always takes hours.
      [`agenthub_oldest_held_task_age_seconds{${B1},task_type="research"}`]: '9000+60x30',
      [`agenthub_task_duration_seconds_sum{${B2},task_type="research"}`]: '72000x30',
      [`agenthub_task_duration_seconds_count{${B2},task_type="research"}`]: '4x30',
      // A broker that has just started has no history.
      [`agenthub_task_duration_seconds_sum{${B1},task_type="research"}`]: '0x30',
      [`agenthub_task_duration_seconds_count{${B1},task_type="research"}`]: '0x30',
    },
    silent: 4,
    firing: 6,
    labels: { job: 'agenthub', task_type: 'look-up' },
  },
  AgentHubDeadLetters: counter('agenthub_dead_letters_total', 'reason="attempts"', 60, [1, 5]),
  AgentHubWorkDeleted: {
    unhealthy: { [`agenthub_lost_work_total{${B1},limit="data.maxBytes"}`]: '_x20 2000x10' },
    healthy: {
      [`agenthub_lost_work_total{${B1},limit="retention.resultMs"}`]: '0x30',
      // Kept results expire all the time.
      [`agenthub_discarded_total{${B1},limit="retention.resultMs"}`]: '0+60x30',
    },
    silent: 19,
    firing: 23,
    labels: { job: 'agenthub', limit: 'data.maxBytes' },
  },
  AgentHubRefuses: counter('agenthub_refused_total', 'reason="exhausted"', 120, [3, 9]),
  AgentHubSessionsRefused: counter('agenthub_limits_hit_total', 'limit="limits.sessions"', 1, [3, 9]),
  AgentHubCopiesDropped: counter('agenthub_listener_copies_dropped_total', '', 5, [8, 14]),
  AgentHubShardWithoutOwner: {
    unhealthy: { [`agenthub_shards_unowned{${B1}}`]: '2x30', [`agenthub_shards_unowned{${B2}}`]: '1x30' },
    // A partitioned broker sees all other shards as unowned.
    healthy: { [`agenthub_shards_unowned{${B1}}`]: '16x30', [`agenthub_shards_unowned{${B2}}`]: '0x30' },
    silent: 0,
    firing: 2,
    labels: { job: 'agenthub' },
  },
  AgentHubOwnerFailed: {
    unhealthy: { [`agenthub_owner_failures_total{${B1}}`]: '0x19 1x10' },
    healthy: { [`agenthub_owner_failures_total{${B1}}`]: '7x30' },
    silent: 19,
    firing: 22,
    labels: { job: 'agenthub', instance: 'b1' },
  },
  // The broker has counted the record before its first scrape.
  AgentHubUnreadableRecord: gauge('agenthub_unreadable_records_total', 1, [0, 2], {
    job: 'agenthub',
    instance: 'b1',
  }),
  AgentHubHandOverStuck: gauge('agenthub_shards_coming', 2, [1, 3], { job: 'agenthub', instance: 'b1' }),
  AgentHubClockSkew: gauge('agenthub_clock_skew_seconds', 60, [1, 3]),
  AgentHubLogSlow: {
    unhealthy: {
      [`agenthub_log_append_latency_seconds_bucket{${B1},le="0.5"}`]: '0+90x30',
      [`agenthub_log_append_latency_seconds_bucket{${B1},le="1"}`]: '0+100x30',
      [`agenthub_log_append_latency_seconds_bucket{${B1},le="+Inf"}`]: '0+100x30',
    },
    healthy: {
      [`agenthub_log_append_latency_seconds_bucket{${B1},le="0.5"}`]: '0+100x30',
      [`agenthub_log_append_latency_seconds_bucket{${B1},le="1"}`]: '0+100x30',
      [`agenthub_log_append_latency_seconds_bucket{${B1},le="+Inf"}`]: '0+100x30',
    },
    silent: 8,
    firing: 14,
    labels: { job: 'agenthub' },
  },
  AgentHubDiskHangs: {
    ...gauge('agenthub_disk_stall_seconds', 20, [0, 2], { job: 'agenthub', instance: 'b1' }),
    healthy: { [`agenthub_disk_stall_seconds{${B1}}`]: '15x30' },
  },
  AgentHubLogFills: gauge('agenthub_log_fill_ratio', 0.7, [4, 6]),
  AgentHubMemoryHigh: {
    unhealthy: {
      [`agenthub_memory_needed_bytes{${B1}}`]: '95x30',
      [`agenthub_memory_high_water_bytes{${B1}}`]: '100x30',
    },
    healthy: {
      [`agenthub_memory_needed_bytes{${B1}}`]: '80x30',
      [`agenthub_memory_high_water_bytes{${B1}}`]: '100x30',
    },
    silent: 4,
    firing: 6,
    labels: { job: 'agenthub', instance: 'b1' },
  },
  AgentHubLoopBusy: gauge('agenthub_event_loop_utilization', 0.99, [9, 11], {
    job: 'agenthub',
    instance: 'b1',
  }),
  AgentHubNatsUnreachable: {
    unhealthy: {
      [`agenthub_nats_connected{${B1},connection="bus"}`]: '0x30',
      [`agenthub_nats_connected{${B1},connection="writing"}`]: '1x30',
    },
    healthy: { [`agenthub_nats_connected{${B1},connection="bus"}`]: '1x30' },
    silent: 0,
    firing: 2,
    labels: { job: 'agenthub', instance: 'b1', connection: 'bus' },
  },
  AgentHubBrokerCutOff: {
    ...gauge('agenthub_broker_cut_off', 1, [0, 2], { job: 'agenthub', instance: 'b1' }),
    // If all brokers are cut off, NATS is to blame.
    healthy: { [`agenthub_broker_cut_off{${B1}}`]: '1x30', [`agenthub_broker_cut_off{${B2}}`]: '1x30' },
  },
  AgentHubNatsServerProblem: {
    unhealthy: { [`agenthub_nats_server_problem{${B1},server="n0",problem="disconnected"}`]: '1x30' },
    // The server restarts.
    healthy: { [`agenthub_nats_server_problem{${B1},server="n0",problem="disconnected"}`]: '1 1 stale' },
    silent: 1,
    firing: 3,
    labels: { job: 'agenthub', server: 'n0', problem: 'disconnected' },
  },
  AgentHubReaderBehind: gauge('agenthub_log_lag_seconds', 20, [1, 3], { job: 'agenthub', instance: 'b1' }),
  AgentHubNatsNoQuorum: {
    ...gauge('agenthub_nats_streams_unavailable', 3, [0, 2]),
    unhealthy: {
      [`agenthub_nats_streams_unavailable{${B1}}`]: '3x30',
      [`agenthub_broker_cut_off{${B1}}`]: '1x30',
      [`agenthub_broker_cut_off{${B2}}`]: '1x30',
    },
    // Only the zone of one broker is cut off.
    healthy: {
      [`agenthub_nats_streams_unavailable{${B1}}`]: '3x30',
      [`agenthub_nats_streams_unavailable{${B2}}`]: '0x30',
      [`agenthub_broker_cut_off{${B1}}`]: '1x30',
      [`agenthub_broker_cut_off{${B2}}`]: '0x30',
    },
  },
  AgentHubNatsReplicasBehind: gauge('agenthub_nats_replicas_behind', 4, [9, 11]),
  AgentHubCertificateExpires: {
    unhealthy: { [`agenthub_tls_certificate_remaining_seconds{${B1}}`]: '864000x30' },
    healthy: { [`agenthub_tls_certificate_remaining_seconds{${B1}}`]: '2592000x30' },
    silent: 9,
    firing: 11,
    labels: { job: 'agenthub', instance: 'b1' },
  },
  AgentHubOperatorNotLeading: {
    unhealthy: {
      'agenthub_operator_leading{instance="o1"}': '0x30',
      'agenthub_operator_leading{instance="o2"}': '0x30',
    },
    healthy: {
      'agenthub_operator_leading{instance="o1"}': '0x30',
      'agenthub_operator_leading{instance="o2"}': '1x30',
    },
    silent: 4,
    firing: 6,
  },
  AgentHubReconcileFails: {
    unhealthy: { 'agenthub_operator_reconciles_total{result="unavailable"}': '0+6x40' },
    healthy: {
      'agenthub_operator_reconciles_total{result="unavailable"}': '9x40',
      'agenthub_operator_reconciles_total{result="ok"}': '0+6x40',
    },
    silent: 13,
    firing: 20,
    labels: { result: 'unavailable' },
  },
  AgentHubDegraded: condition('Degraded', [9, 11]),
  AgentHubCapacityStale: condition('CapacityStale', [4, 6]),
  AgentHubStoreLoss: gauge('agenthub_store_loss_timestamp_seconds', 1, [0, 2]),
  AgentHubErasureOverdue: gauge('agenthub_overdue_erasures', 1, [4, 6]),
  AgentHubServiceOutage: {
    // The shard moves during the outage.
    unhealthy: { [held(B1, 'outage')]: '1x7 stale', [held(B2, 'outage')]: '_x10 1x20' },
    healthy: { [held(B1, 'outage')]: '1x5 0x25', [held(B1, 'paused')]: '1x30' },
    silent: 14,
    firing: 16,
    labels: { job: 'agenthub', namespace: 'ns', exported_namespace: 'acme', mailbox: 'type:chat' },
  },
  AgentHubTasksHeld: {
    // The shard moves. In the healthy case, tasks are held only during a rolling deployment.
    unhealthy: { [heldTasks(B1)]: '3x7 stale', [heldTasks(B2)]: '_x10 3x20' },
    healthy: { [heldTasks(B1)]: '40x5 0x25' },
    silent: 14,
    firing: 16,
    labels: { job: 'agenthub', namespace: 'ns', exported_namespace: 'acme', mailbox: 'type:chat' },
  },
  AgentHubWorkerSetAside: {
    // The shard moves. In the healthy case, the first trial task succeeds.
    unhealthy: { [setAside(B1)]: '1x2 stale', [setAside(B2)]: '_x3 1x20' },
    healthy: { [setAside(B1)]: '1 0x25' },
    silent: 4,
    firing: 6,
    labels: { job: 'agenthub', namespace: 'ns', exported_namespace: 'acme', mailbox: 'type:chat' },
  },
  AgentHubUnavailable: {
    ...condition('Available', [2, 4]),
    unhealthy: {
      [available('hub', 'False', 'NatsQuorumLost')]: '1 1 stale',
      [available('hub', 'False', 'NoBrokerReady')]: '_ _ 1x28',
    },
    healthy: {
      [available('a', 'True', 'BrokersReady')]: '1x30',
      [available('b', 'False', 'NoBrokers')]: '1x30',
      [available('c', 'False', 'Restoring')]: '1x30',
      [available('d', 'Unknown', 'NoReports')]: '1x30',
    },
  },
  AgentHubDataLost: condition('DataLost', [0, 2]),
  AgentHubNatsColocated: condition('NatsColocated', [14, 16]),
  AgentHubIndexerUnavailable: condition('IndexerUnavailable', [9, 11]),
  AgentHubBackupFailed: condition('BackupFailed', [4, 6]),
  AgentHubBackupOverdue: {
    unhealthy: { [`agenthub_operator_backup_left_seconds{${CLUSTER}}`]: '-5-60x30' },
    healthy: { [`agenthub_operator_backup_left_seconds{${CLUSTER}}`]: '3600-60x30' },
    silent: 14,
    firing: 16,
    labels: { namespace: 'ns', cluster: 'hub' },
  },
  AgentHubFeatureLevelHeld: {
    unhealthy: { [level('held')]: `4x${8 * DAY}`, [level('latest')]: `5x${8 * DAY}` },
    healthy: { [level('held')]: `5x${8 * DAY}`, [level('latest')]: `5x${8 * DAY}` },
    every: '12h',
    silent: 6 * DAY,
    firing: 7 * DAY,
    labels: { namespace: 'ns', cluster: 'hub' },
  },
  AgentHubDrainOverdue: {
    unhealthy: { [`agenthub_operator_drain_left_seconds{${CLUSTER},pool="default"}`]: '-5x30' },
    healthy: { [`agenthub_operator_drain_left_seconds{${CLUSTER},pool="default"}`]: '60x30' },
    silent: 0,
    firing: 2,
    labels: { namespace: 'ns', cluster: 'hub', pool: 'default' },
  },
};

/** The promtool unit tests for one case. */
function testsOf(name: string, { unhealthy, healthy, silent, firing, labels = {} }: AlertCase): object[] {
  const series = (values: AlertCase['unhealthy']): object[] =>
    Object.entries(values).map(([each, run]) => ({ series: each, values: run }));
  const fired = ALERTS.find(({ alert }) => alert === name)!;
  const firingNow = `count(ALERTS{alertname="${name}",alertstate="firing"}) or vector(0)`;
  const count = (minutes: number, value: number): object => ({
    expr: firingNow,
    eval_time: `${minutes}m`,
    exp_samples: [{ labels: '{}', value }],
  });
  const matchers = Object.entries({ alertname: name, severity: fired.severity, ...labels })
    .map(([label, value]) => `${label}="${value}"`)
    .join(',');
  return [
    {
      interval: '1m',
      input_series: series(unhealthy),
      promql_expr_test: [
        count(silent, 0),
        count(firing, 1),
        {
          expr: `ALERTS{alertstate="firing",alertname="${name}"}`,
          eval_time: `${firing}m`,
          exp_samples: [{ labels: `ALERTS{alertstate="firing",${matchers}}`, value: 1 }],
        },
      ],
    },
    { interval: '1m', input_series: series(healthy), promql_expr_test: [count(firing, 0), count(29, 0)] },
  ];
}

let folder: string;
beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), 'agenthub-alerts-'));
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

async function promtool(...args: string[]): Promise<string> {
  const { stdout, stderr } = await run(PROMTOOL, args).catch((error: { stdout: string; stderr: string }) => {
    throw new Error(`${error.stdout}\n${error.stderr}`);
  });
  return stdout + stderr;
}

describe('the alert rules', () => {
  test('pass promtool check, both for the chart and for one cluster', async () => {
    const own = join(folder, 'own.yaml');
    const rules = alertRules({
      within: 'namespace="ns",service="hub-brokers"',
      labels: { agenthub_cluster: 'hub' },
    });
    writeFileSync(own, stringify({ groups: [{ name: 'one', rules }] }));
    for (const file of [RULES, join(ROOT, 'charts/agenthub/alerts/operator.rules.yaml'), own]) {
      expect(await promtool('check', 'rules', '--lint=all', '--lint-fatal', file)).toContain('SUCCESS');
    }
  });

  test('select only their own cluster if they are generated for one', () => {
    for (const { expr } of alertRules({ about: 'brokers', within: 'namespace="ns"' })) {
      const selectors = [...expr.matchAll(/\b(agenthub_\w+|process_\w+|up)\b(\{[^}]*\})?/g)];
      expect(selectors).not.toHaveLength(0);
      for (const [, , matchers] of selectors) expect(matchers).toContain('namespace="ns"');
    }
  });

  test.each(ALERTS.map(({ alert }) => alert))(
    '%s fires when its condition has held long enough, and not before',
    async (name) => {
      const alertCase = CASES[name];
      expect(alertCase).toBeDefined();
      const file = join(folder, `${name}.test.yaml`);
      writeFileSync(
        file,
        stringify({
          rule_files: [RULES],
          evaluation_interval: alertCase!.every ?? '1m',
          tests: testsOf(name, alertCase!),
        }),
      );
      expect(await promtool('test', 'rules', file)).toContain('SUCCESS');
    },
  );
});

describe('the runbook', () => {
  const runbook = readFileSync(join(ROOT, 'docs/runbook.md'), 'utf8');

  test.each(ALERTS.map(({ alert }) => alert))(
    'has a linked section with symptom, meaning, check and fix for %s',
    (name) => {
      const section = runbook.split(/^## /m).find((text) => text.startsWith(`${name}\n`));
      expect(section).toBeDefined();
      for (const word of ['**Symptom**', '**Meaning**', '**Check**', '**Fix**'])
        expect(section).toContain(word);
      const { groups } = parse(readFileSync(RULES, 'utf8')) as { groups: { rules: AlertRule[] }[] };
      const rule = groups.flatMap(({ rules }) => rules).find(({ alert }) => alert === name);
      expect(rule?.annotations['runbook']).toBe(`docs/runbook.md#${name.toLowerCase()}`);
      expect(rule?.annotations).not.toHaveProperty('runbook_url');
    },
  );
});
