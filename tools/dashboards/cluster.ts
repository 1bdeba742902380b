import { dashboard } from './dashboard.ts';
import type { Dashboard } from './dashboard.ts';
import { stat, timeSeries } from './panels.ts';
import { BROKER_METRIC, CLUSTER, perBroker, scope, sumBy } from './queries.ts';
import { clusterVariables } from './variables.ts';

const { series, rate, increase, percentiles, orZero } = scope(CLUSTER);

/** Whether agents are served, at a glance. */
export const cluster: Dashboard = dashboard({
  uid: 'agenthub-cluster',
  title: 'AgentHub: cluster',
  description: 'Cluster health: brokers, rates, latencies, backlog and shard ownership.',
  variables: clusterVariables(),
  rows: [
    {
      title: 'Overview',
      panels: [
        stat('Brokers up', 'short', 'Brokers that Prometheus scraped. Each process of a pod counts as one.', {
          expr: `count(${series(BROKER_METRIC)}) or vector(0)`,
          colors: { 0: 'red', 1: 'green' },
        }),
        stat('Agents', 'short', 'Connected agents.', {
          expr: `sum(${series('agenthub_active_agents')})`,
          colors: { 0: 'blue' },
        }),
        stat('Tasks accepted', 'ops', 'Acknowledged to publishers.', {
          expr: `sum(${rate('agenthub_tasks_total', 'status="accepted"')})`,
          colors: { 0: 'blue' },
        }),
        stat('Tasks waiting', 'short', 'In all mailboxes.', {
          expr: `sum(${series('agenthub_queued_tasks')})`,
          colors: { 0: 'blue' },
        }),
        stat('Oldest task', 's', 'Age of the longest-waiting task.', {
          expr: `max(${series('agenthub_oldest_task_age_seconds')})`,
          colors: { 0: 'green', 300: 'orange', 600: 'red' },
        }),
        stat(
          'Mailboxes without an agent',
          'short',
          'Mailboxes with tasks but without workers or consuming listeners.',
          { expr: `sum(${series('agenthub_unserved_mailboxes')})`, colors: { 0: 'green', 1: 'orange' } },
        ),
        stat('Unowned shards', 'short', 'Should be 0, except for a few seconds after a broker fails.', {
          expr: `min(${series('agenthub_shards_unowned')})`,
          colors: { 0: 'green', 1: 'red' },
        }),
        stat('Dead letters', 'short', 'Stored dead letters.', {
          expr: `sum(${series('agenthub_dead_letters')})`,
          colors: { 0: 'green', 1: 'orange', 100: 'red' },
        }),
      ],
    },
    {
      title: 'Rates and latencies',
      panels: [
        timeSeries(
          'Tasks by status',
          'ops',
          'More accepted than completed means that tasks are waiting or failing.',
          orZero(sumBy(['status'], rate('agenthub_tasks_total'))),
        ),
        timeSeries(
          'Refused publishes',
          'ops',
          'By error code; exhausted is backpressure.',
          orZero(sumBy(['reason'], `${rate('agenthub_refused_total')} > 0`)),
        ),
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
            expr: `sum(${series('agenthub_sessions_connected')})`,
            legend: 'connected',
          },
          { expr: `sum(${series('agenthub_sessions')})`, legend: 'all' },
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
          perBroker(series('agenthub_shards_owned')),
        ),
        timeSeries(
          'Members seen by each broker',
          'short',
          'Different values indicate a network partition.',
          perBroker(series('agenthub_members')),
        ),
        timeSeries(
          'Clock skew',
          's',
          'How far each broker is behind the fastest clock. Must stay below a second.',
          perBroker(series('agenthub_clock_skew_seconds')),
        ),
        timeSeries(
          'Ownership changes',
          'short',
          'Shards taken, released and lost.',
          sumBy(['change'], increase('agenthub_ownership_changes_total')),
        ),
        timeSeries(
          'Failed owners',
          'short',
          'Shards that were recovered from the log after an unexpected error.',
          perBroker(increase('agenthub_owner_failures_total')),
        ),
        timeSeries(
          'Unreadable records',
          'short',
          'Records of the log that were skipped.',
          perBroker(increase('agenthub_unreadable_records_total')),
        ),
        timeSeries(
          'Shards being taken over',
          'short',
          'Assigned to a broker that does not serve them yet.',
          perBroker(series('agenthub_shards_coming')),
        ),
        timeSeries(
          'Handover pauses',
          's',
          'On the old and the new owner. A planned handover takes milliseconds.',
          ...percentiles('agenthub_handover_pause_seconds', 'side'),
        ),
        timeSeries(
          'Event loop utilization',
          'percentunit',
          'A broker uses one core. Above a utilization of 80 %, it has little capacity left.',
          perBroker(series('agenthub_event_loop_utilization')),
        ),
        timeSeries(
          'Utilization for load balancing',
          'percentunit',
          'The busy share of the event loop or of the CPU quota. Above 60 %, shards and sessions may move.',
          perBroker(series('agenthub_broker_utilization')),
        ),
        timeSeries(
          'Shard moves by load',
          'short',
          'A steady load causes none.',
          perBroker(increase('agenthub_shard_load_moves_total')),
        ),
        timeSeries('CPU cores', 'short', 'In use by each broker.', perBroker(series('agenthub_cpu_cores'))),
        timeSeries(
          'Memory',
          'percentunit',
          'Fraction of the high-water mark, above which publishes are refused.',
          perBroker(
            `${series('agenthub_memory_needed_bytes')} / ${series('agenthub_memory_high_water_bytes')}`,
          ),
        ),
        timeSeries(
          'Draining',
          'short',
          '1 while a broker is draining.',
          perBroker(series('agenthub_draining')),
        ),
        timeSeries(
          'Process restarts',
          'short',
          'Broker processes that exited unexpectedly. The log of their pod has the reason.',
          perBroker(increase('agenthub_worker_restarts_total')),
        ),
      ],
    },
    {
      title: 'Security',
      panels: [
        timeSeries(
          'Denied calls',
          'ops',
          'Refused by authentication or authorization.',
          orZero(sumBy(['reason'], rate('agenthub_denied_total'))),
        ),
        timeSeries(
          'Broken connections',
          'ops',
          'Failed TLS handshakes and HTTP/2 violations of gRPC clients.',
          orZero(sumBy(['reason'], rate('agenthub_connections_broken_total'))),
        ),
        // Totals, because the series of a rare event starts at 1, and `increase` would miss that event.
        timeSeries(
          'Administrative actions',
          'short',
          'Since the brokers started. The audit log has the details.',
          orZero(sumBy(['action'], series('agenthub_audit_total'))),
        ),
        timeSeries(
          'File reloads',
          'short',
          'Since the brokers started. Tokens, keys, policies, namespaces and throttles. The log says why a file was refused.',
          orZero(sumBy(['result'], series('agenthub_file_reloads_total'))),
        ),
        timeSeries(
          'Certificate reloads',
          'short',
          'Since the brokers started. The log says why a certificate was refused.',
          orZero(sumBy(['result'], series('agenthub_tls_reloads_total'))),
        ),
        timeSeries(
          'Time until certificate expiry',
          's',
          'Negative after the expiry.',
          perBroker(series('agenthub_tls_certificate_remaining_seconds')),
        ).noValue('No certificate reported'),
      ],
    },
  ],
});
