import { timeSeries, percentiles, stat } from './dashboard.ts';
import type { Dashboard } from './dashboard.ts';

/** What the operator does, and why. */
export const operator: Dashboard = {
  uid: 'agenthub-operator',
  title: 'AgentHub: operator and scaling',
  description: 'Actual and desired broker counts, scaling decisions, and the health of the operator.',
  variables: [{ label: 'namespace', metric: 'agenthub_operator_pool_brokers', many: true }],
  rows: [
    {
      title: 'Clusters',
      panels: [
        timeSeries(
          'Brokers of each pool',
          'short',
          'By state. Recommended is the count that the load alone needs.',
          {
            expr: 'sum by (namespace, cluster, pool, state) (agenthub_operator_pool_brokers{$of})',
            legend: '{{cluster}}/{{pool}} {{state}}',
          },
        ),
        timeSeries(
          'Conditions',
          'short',
          '1 means True. Degraded, CapacityStale and ShardHot indicate problems.',
          {
            expr: 'max by (namespace, cluster, condition) (agenthub_operator_condition{$of})',
            legend: '{{cluster}} {{condition}}',
          },
        ),
        timeSeries('Decisions', 'short', 'The Events of the cluster give the reasons.', {
          expr: 'sum by (decision) (increase(agenthub_operator_decisions_total[$rate]))',
          legend: '{{decision}}',
        }),
        timeSeries('Time until drain deadline', 's', 'Negative if a drain is overdue.', {
          expr: 'min by (namespace, cluster, pool) (agenthub_operator_drain_left_seconds{$of})',
          legend: '{{cluster}}/{{pool}}',
        }),
      ],
    },
    {
      title: 'Controller',
      panels: [
        stat('Leaders', 'short', 'Should be exactly one.', 'sum(agenthub_operator_leading)'),
        stat(
          'Queue depth',
          'short',
          'Clusters waiting to be reconciled.',
          'sum(agenthub_operator_queue_depth)',
        ),
        timeSeries('Reconciles', 'ops', 'By result.', {
          expr: 'sum by (result) (rate(agenthub_operator_reconciles_total[$rate]))',
          legend: '{{result}}',
        }),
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
            expr: 'sum by (verb, code) (rate(agenthub_operator_api_calls_total[$rate]))',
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
};
