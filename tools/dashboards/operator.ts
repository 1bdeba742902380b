import { dashboard } from './dashboard.ts';
import type { Dashboard } from './dashboard.ts';
import { stat, stateTimeline, timeSeries } from './panels.ts';
import { scope, sumBy } from './queries.ts';
import type { Query } from './queries.ts';
import { namespaceVariable } from './variables.ts';

const HEALTHY = 'Ready|Available';
const UNHEALTHY = 'Degraded|CapacityStale|ShardHot|ThrottlePerPartition';

const clusters = scope('namespace=~"$namespace"');
// The controller's metrics have the namespace of the operator's pod, so `$namespace` must not filter them.
const { rate, increase, percentiles } = scope('');

/** What the operator does, and why. */
export const operator: Dashboard = dashboard({
  uid: 'agenthub-operator',
  title: 'AgentHub: operator and scaling',
  description: 'Actual and desired broker counts, scaling decisions, and the health of the operator.',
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

function conditions(matchers: string): Query {
  return {
    expr: `max by (namespace, cluster, condition) (${clusters.series('agenthub_operator_condition', matchers)})`,
    legend: '{{namespace}}/{{cluster}} {{condition}}',
  };
}
