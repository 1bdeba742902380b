import { CLUSTER, timeSeries, percentiles, mayBeZero } from './dashboard.ts';
import type { Dashboard } from './dashboard.ts';

/** A single broker in depth. */
export const broker: Dashboard = {
  uid: 'agenthub-broker',
  title: 'AgentHub: one broker',
  description: 'Throughput, latency, log, clients and process metrics of one broker.',
  variables: [...CLUSTER, { label: 'instance', metric: 'agenthub_shards_owned', many: false }],
  rows: [
    {
      title: 'Tasks',
      panels: [
        timeSeries(
          'Tasks and results',
          'ops',
          'Incoming and outgoing messages per second.',
          { expr: 'sum(rate(agenthub_tasks_total{$of,status="accepted"}[$rate]))', legend: 'accepted' },
          { expr: 'sum(rate(agenthub_deliveries_total{$of}[$rate]))', legend: 'delivered' },
          { expr: 'sum(rate(agenthub_results_total{$of}[$rate]))', legend: 'results' },
          { expr: 'sum(rate(agenthub_progress_total{$of}[$rate]))', legend: 'progress' },
        ),
        timeSeries(
          'Processing time',
          's',
          'From the delivery of a task until its worker settles it.',
          ...percentiles('agenthub_task_duration_seconds'),
        ),
        timeSeries(
          'Routing latency',
          's',
          'From a publish to the first delivery, including the wait for a free worker.',
          ...percentiles('agenthub_routing_latency_seconds'),
        ),
        timeSeries('Credit', 'short', 'Waiting tasks without free credit mean that all workers are busy.', {
          expr: 'sum by (state) (agenthub_credit{$of})',
          legend: '{{state}}',
        }),
      ],
    },
    {
      title: 'Log',
      panels: [
        timeSeries(
          'Task append latency',
          's',
          'Part of every acknowledgement.',
          ...percentiles('agenthub_log_append_latency_seconds'),
        ),
        timeSeries(
          'Transition append latency',
          's',
          'Leases and completions.',
          ...percentiles('agenthub_log_decision_latency_seconds'),
        ),
        timeSeries(
          'Append batch size',
          'short',
          'Tasks per append; grows with the load.',
          ...percentiles('agenthub_log_batch_tasks'),
        ),
        timeSeries('Bytes appended', 'Bps', 'Tasks and transitions.', {
          expr: 'sum(rate(agenthub_log_append_bytes_total{$of}[$rate]))',
          legend: 'appended',
        }),
        timeSeries('Log size', 'bytes', 'Total of the shards that this broker owns.', {
          expr: 'sum(agenthub_log_bytes{$of})',
          legend: 'bytes',
        }),
        timeSeries('Log usage', 'percentunit', 'Tasks are refused above 75 %.', {
          expr: 'max(agenthub_log_fill_ratio{$of})',
          legend: 'used',
        }),
        timeSeries('Failed appends', 'ops', 'By error code; unavailable is retried.', {
          expr: 'sum by (reason) (rate(agenthub_log_append_failures_total{$of}[$rate]))',
          legend: '{{reason}}',
        }),
        mayBeZero(
          timeSeries(
            'Apply lag',
            'short',
            'Stored records that are not applied yet. A growing lag means that the broker is overloaded.',
            {
              expr: 'sum(agenthub_log_lag_records{$of})',
              legend: 'lag',
            },
          ),
        ),
        timeSeries(
          'Replay time',
          's',
          'Time to replay the log of a shard before a takeover.',
          ...percentiles('agenthub_replay_seconds'),
        ),
      ],
    },
    {
      title: 'Clients',
      panels: [
        timeSeries(
          'Connections, sessions and agents',
          'short',
          'A connection costs far more than an agent.',
          { expr: 'sum(agenthub_open_connections{$of})', legend: 'connections' },
          { expr: 'sum(agenthub_sessions{$of})', legend: 'sessions' },
          { expr: 'sum(agenthub_active_agents{$of})', legend: 'agents' },
        ),
        timeSeries(
          'Session events',
          'ops',
          'Many lost and resumed sessions indicate a network or proxy problem.',
          {
            expr: 'sum by (event) (rate(agenthub_session_events_total{$of}[$rate]))',
            legend: '{{event}}',
          },
        ),
        timeSeries('Stream stalls', 'ops', 'Backpressure from clients that are not reading.', {
          expr: 'sum(rate(agenthub_stream_stalls_total{$of}[$rate]))',
          legend: 'stalls',
        }),
        timeSeries('Links to other brokers', 'short', 'Normally two per peer.', {
          expr: 'sum(agenthub_links{$of})',
          legend: 'open',
        }),
      ],
    },
    {
      title: 'Process',
      panels: [
        timeSeries(
          'Memory',
          'bytes',
          'Tasks and frames are in external memory.',
          { expr: 'sum(process_resident_memory_bytes{$of})', legend: 'resident' },
          { expr: 'sum(nodejs_heap_size_used_bytes{$of})', legend: 'heap in use' },
          { expr: 'sum(nodejs_heap_size_total_bytes{$of})', legend: 'heap reserved' },
          { expr: 'sum(nodejs_external_memory_bytes{$of})', legend: 'external' },
          { expr: 'sum(agenthub_memory_needed_bytes{$of})', legend: 'needed' },
          { expr: 'sum(agenthub_memory_high_water_bytes{$of})', legend: 'high-water mark' },
        ),
        timeSeries('Event loop delay', 's', 'How late timers are.', {
          expr: 'max by (quantile) (agenthub_event_loop_delay_seconds{$of})',
          legend: '{{quantile}}',
        }),
        timeSeries('Garbage collection', 'percentunit', 'Fraction of time, by kind.', {
          expr: 'sum by (kind) (rate(nodejs_gc_duration_seconds_sum{$of}[$rate]))',
          legend: '{{kind}}',
        }),
        timeSeries('CPU', 'short', 'Cores in use.', {
          expr: 'sum(rate(process_cpu_seconds_total{$of}[$rate]))',
          legend: 'cores',
        }),
      ],
    },
  ],
};
