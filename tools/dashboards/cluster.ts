import { BROKER, CLUSTER, timeSeries, percentiles, mayBeZero, stat } from './dashboard.ts';
import type { Dashboard } from './dashboard.ts';

/** Whether agents are served, at a glance. */
export const cluster: Dashboard = {
  uid: 'agenthub-cluster',
  title: 'AgentHub: cluster',
  description: 'Cluster health: brokers, rates, latencies, backlog and shard ownership.',
  variables: CLUSTER,
  rows: [
    {
      title: 'Overview',
      panels: [
        stat(
          'Brokers up',
          'short',
          'Brokers that Prometheus scraped. Each process of a pod counts as one.',
          'count(agenthub_shards_owned{$of})',
        ),
        stat('Agents', 'short', 'Connected agents.', 'sum(agenthub_active_agents{$of})'),
        stat(
          'Tasks accepted',
          'ops',
          'Acknowledged to publishers.',
          'sum(rate(agenthub_tasks_total{$of,status="accepted"}[$rate]))',
        ),
        stat('Tasks waiting', 'short', 'In all mailboxes.', 'sum(agenthub_queued_tasks{$of})'),
        stat(
          'Oldest task',
          's',
          'Age of the longest-waiting task.',
          'max(agenthub_oldest_task_age_seconds{$of})',
        ),
        stat(
          'Mailboxes without an agent',
          'short',
          'Mailboxes with tasks but without workers or listeners.',
          'sum(agenthub_unserved_mailboxes{$of})',
        ),
        stat(
          'Unowned shards',
          'short',
          'Should be 0, except for a few seconds after a broker fails.',
          'min(agenthub_shards_unowned{$of})',
        ),
        stat('Dead letters', 'short', 'Stored dead letters.', 'sum(agenthub_dead_letters{$of})'),
      ],
    },
    {
      title: 'Rates and latencies',
      panels: [
        timeSeries(
          'Tasks by status',
          'ops',
          'More accepted than completed means that tasks are waiting or failing.',
          {
            expr: 'sum by (status) (rate(agenthub_tasks_total{$of}[$rate]))',
            legend: '{{status}}',
          },
        ),
        timeSeries('Refused publishes', 'ops', 'By error code; exhausted is backpressure.', {
          expr: 'sum by (reason) (rate(agenthub_refused_total{$of}[$rate]))',
          legend: '{{reason}}',
        }),
        timeSeries(
          'End-to-end latency',
          's',
          'From the acceptance of a task until it is settled.',
          ...percentiles('agenthub_end_to_end_latency_seconds'),
        ),
        timeSeries(
          'Routing latency',
          's',
          'From a publish to the first delivery, including the wait for a free worker.',
          ...percentiles('agenthub_routing_latency_seconds'),
        ),
        timeSeries(
          'Task append latency',
          's',
          'Part of every acknowledgement.',
          ...percentiles('agenthub_log_append_latency_seconds'),
        ),
        timeSeries(
          'Sessions',
          'short',
          'The total includes disconnected sessions in their grace period.',
          {
            expr: 'sum(agenthub_sessions_connected{$of})',
            legend: 'connected',
          },
          { expr: 'sum(agenthub_sessions{$of})', legend: 'all' },
        ),
      ],
    },
    {
      title: 'Brokers',
      panels: [
        timeSeries(
          'Shards owned',
          'short',
          'Differs by at most one between brokers, unless shards are pinned.',
          {
            expr: 'sum by (instance, worker) (agenthub_shards_owned{$of})',
            legend: BROKER,
          },
        ),
        timeSeries('Members seen by each broker', 'short', 'Different values indicate a network partition.', {
          expr: 'agenthub_members{$of}',
          legend: BROKER,
        }),
        timeSeries('Ownership changes', 'short', 'Shards taken, released and lost.', {
          expr: 'sum by (change) (increase(agenthub_ownership_changes_total{$of}[$rate]))',
          legend: '{{change}}',
        }),
        timeSeries(
          'Handover pauses',
          's',
          'On the old and the new owner. A planned handover takes milliseconds.',
          ...percentiles('agenthub_handover_pause_seconds', 'side'),
        ),
        timeSeries(
          'Event loop utilization',
          'percentunit',
          'A broker uses one core, and is saturated above 80 %.',
          {
            expr: 'agenthub_event_loop_utilization{$of}',
            legend: BROKER,
          },
        ),
        timeSeries('CPU cores', 'short', 'In use by each broker.', {
          expr: 'agenthub_cpu_cores{$of}',
          legend: BROKER,
        }),
        timeSeries(
          'Memory',
          'percentunit',
          'Fraction of the high-water mark, above which publishes are refused.',
          {
            expr: 'agenthub_memory_needed_bytes{$of} / agenthub_memory_high_water_bytes{$of}',
            legend: BROKER,
          },
        ),
        mayBeZero(
          timeSeries('Draining', 'short', '1 while a broker is draining.', {
            expr: 'agenthub_draining{$of}',
            legend: BROKER,
          }),
        ),
        mayBeZero(
          timeSeries(
            'Process restarts',
            'short',
            'Broker processes that exited unexpectedly. The log of their pod has the reason.',
            {
              expr: 'sum by (instance) (increase(agenthub_worker_restarts_total{$of}[$rate]))',
              legend: '{{instance}}',
            },
          ),
        ),
      ],
    },
  ],
};
