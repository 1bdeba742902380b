import { dashboard } from './dashboard.ts';
import type { Dashboard } from './dashboard.ts';
import { stat, stateTimeline, timeSeries } from './panels.ts';
import { scope, sumBy } from './queries.ts';
import type { Query } from './queries.ts';
import { namespaceVariable } from './variables.ts';

const HEALTHY = 'Ready|Available|ShardsServed';
const UNHEALTHY =
  'Degraded|CapacityStale|ShardHot|BackupFailed|DataLost|StorageLow|MemoryLow|NatsColocated|PowerFailureUnsafe|IndexerUnavailable';
const PROBLEMS = [`condition=~"${HEALTHY}",status!="True"`, `condition=~"${UNHEALTHY}",status="True"`];

const clusters = scope('namespace=~"$namespace"');
// The controller's metrics have the namespace of the operator's pod, so `$namespace` must not filter them.
const { rate, increase, percentiles } = scope('');

/** What the operator does, and why. */
export const operator: Dashboard = dashboard({
  uid: 'agenthub-operator',
  title: 'AgentHub: operator and scaling',
  description:
    'Actual and desired broker counts, scaling decisions, backups, and the health of the operator.',
  variables: [namespaceVariable('agenthub_operator_condition')],
  rows: [
    {
      title: 'Clusters',
      panels: [
        stateTimeline(
          'Conditions',
          'Red indicates a problem; kubectl describe bc gives the reason.',
          { ...conditions(`condition=~"${HEALTHY}"`), ifTrue: 'green', ifFalse: 'red' },
          { ...conditions(`condition=~"${UNHEALTHY}"`), ifTrue: 'red', ifFalse: 'green' },
          { ...conditions(`condition!~"${HEALTHY}|${UNHEALTHY}"`), ifTrue: 'blue', ifFalse: 'gray' },
        ),
        timeSeries('Problems by reason', 'short', 'The reasons of the red conditions.', {
          expr: `max by (namespace, cluster, condition, reason) (${PROBLEMS.map((matchers) => clusters.series('agenthub_operator_condition_info', matchers)).join(' or ')})`,
          legend: '{{namespace}}/{{cluster}} {{condition}} {{reason}}',
        }).noValue('No problem reported'),
        timeSeries(
          'Feature level',
          'short',
          'Held: pinned by spec.featureLevel. Latest: of the release of the operator.',
          {
            expr: `max by (namespace, cluster, state) (${clusters.series('agenthub_operator_feature_level')})`,
            legend: '{{namespace}}/{{cluster}} {{state}}',
          },
        ),
        timeSeries(
          'Brokers of each pool',
          'short',
          'By state. Recommended is the count that the load alone needs.',
          {
            expr: `sum by (namespace, cluster, pool, state) (${clusters.series('agenthub_operator_pool_brokers')})`,
            legend: '{{namespace}}/{{cluster}} {{pool}} {{state}}',
          },
        ),
        timeSeries('Time until drain deadline', 's', 'Negative if a drain is overdue.', {
          expr: `min by (namespace, cluster, pool) (${clusters.series('agenthub_operator_drain_left_seconds')})`,
          legend: '{{namespace}}/{{cluster}} {{pool}}',
        }).noValue('No drain reported'),
      ],
    },
    {
      title: 'Backups',
      panels: [
        stat('Failing backups', 'short', 'Clusters whose last backup has failed, or can not start.', {
          expr: `sum(${conditions('condition="BackupFailed"').expr})`,
          colors: { 0: 'green', 1: 'red' },
        }).span(12),
        stat('Overdue backups', 'short', 'Clusters whose last backup is older than their schedule allows.', {
          expr: `sum(${perCluster('agenthub_operator_backup_left_seconds')} < bool 0)`,
          colors: { 0: 'green', 1: 'red' },
        }).span(12),
        timeSeries(
          'Age of the last backup',
          's',
          'Time since the last successful backup ended.',
          age('agenthub_operator_backup_last_success_timestamp_seconds'),
        ).noValue('No backup reported'),
        timeSeries(
          'Time since a backup failed',
          's',
          'Falls to 0 at each failure.',
          age('agenthub_operator_backup_last_failure_timestamp_seconds'),
        ).noValue('No failure reported'),
      ],
    },
    {
      title: 'Controller',
      panels: [
        stat('Leaders', 'short', 'Should be exactly one.', {
          expr: 'sum(agenthub_operator_leading)',
          colors: { 0: 'red', 1: 'green', 2: 'orange' },
        }).span(12),
        stat('Queue depth', 'short', 'Clusters waiting to be reconciled.', {
          expr: 'sum(agenthub_operator_queue_depth)',
          colors: { 0: 'green', 10: 'orange' },
        }).span(12),
        timeSeries(
          'Reconciles',
          'ops',
          'By result.',
          sumBy(['result'], rate('agenthub_operator_reconciles_total')),
        ),
        timeSeries(
          'Decisions',
          'short',
          'The Events of the cluster give the reasons.',
          sumBy(['decision'], increase('agenthub_operator_decisions_total')),
        ),
        timeSeries(
          'Reconcile duration',
          's',
          'Mostly waiting for the API server and for brokers.',
          ...percentiles('agenthub_operator_reconcile_seconds'),
        ),
        timeSeries(
          'Queue wait',
          's',
          'Time in the work queue before a reconcile.',
          ...percentiles('agenthub_operator_queue_seconds'),
        ),
        timeSeries(
          'Drain duration',
          's',
          'From the request until the broker is drained or the drain is abandoned.',
          ...percentiles('agenthub_operator_drain_seconds'),
        ),
        timeSeries(
          'API server requests',
          'reqps',
          'By verb and status; when idle, only for leader election.',
          {
            expr: `sum by (verb, code) (${rate('agenthub_operator_api_calls_total')})`,
            legend: '{{verb}} {{code}}',
          },
        ),
        timeSeries(
          'API server latency',
          's',
          'Until the API server begins to respond.',
          ...percentiles('agenthub_operator_api_seconds', 'verb'),
        ),
      ],
    },
  ],
});

function perCluster(metric: string): string {
  return `max by (namespace, cluster) (${clusters.series(metric)})`;
}

function age(timestamp: string): Query {
  return { expr: `time() - ${perCluster(timestamp)}`, legend: '{{namespace}}/{{cluster}}' };
}

function conditions(matchers: string): Query {
  return {
    expr: `max by (namespace, cluster, condition) (${clusters.series('agenthub_operator_condition', matchers)})`,
    legend: '{{namespace}}/{{cluster}} {{condition}}',
  };
}
