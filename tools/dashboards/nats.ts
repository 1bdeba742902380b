import { CLUSTER, timeSeries, percentiles } from './dashboard.ts';
import type { Dashboard } from './dashboard.ts';

/** NATS, as the brokers see it. */
export const nats: Dashboard = {
  uid: 'agenthub-nats',
  title: 'AgentHub: NATS',
  description: 'NATS as the brokers see it: connections, round trips, streams and their replicas.',
  variables: CLUSTER,
  rows: [
    {
      title: 'Connections',
      panels: [
        timeSeries('Open connections', 'short', 'All brokers, by purpose.', {
          expr: 'sum by (connection) (agenthub_nats_connected{$of})',
          legend: '{{connection}}',
        }),
        timeSeries('Disconnects', 'short', 'Caused by server restarts or network failures.', {
          expr: 'sum by (connection) (increase(agenthub_nats_disconnects_total{$of}[$rate]))',
          legend: '{{connection}}',
        }),
        timeSeries('Round-trip time', 's', 'The slowest broker, by connection.', {
          expr: 'max by (connection) (agenthub_nats_round_trip_seconds{$of})',
          legend: '{{connection}}',
        }),
        timeSeries(
          'Bytes',
          'Bps',
          'All brokers.',
          {
            expr: 'sum by (connection) (rate(agenthub_nats_sent_bytes_total{$of}[$rate]))',
            legend: 'sent {{connection}}',
          },
          {
            expr: 'sum by (connection) (rate(agenthub_nats_received_bytes_total{$of}[$rate]))',
            legend: 'received {{connection}}',
          },
        ),
        timeSeries(
          'Messages',
          'ops',
          'All brokers.',
          {
            expr: 'sum by (connection) (rate(agenthub_nats_sent_messages_total{$of}[$rate]))',
            legend: 'sent {{connection}}',
          },
          {
            expr: 'sum by (connection) (rate(agenthub_nats_received_messages_total{$of}[$rate]))',
            legend: 'received {{connection}}',
          },
        ),
        timeSeries('Messages per task', 'short', 'Falls as batches grow.', {
          expr: '(sum(rate(agenthub_nats_sent_messages_total{$of}[$rate])) + sum(rate(agenthub_nats_received_messages_total{$of}[$rate]))) / sum(rate(agenthub_tasks_total{$of,status="accepted"}[$rate]))',
          legend: 'messages',
        }),
      ],
    },
    {
      title: 'Streams',
      panels: [
        timeSeries('Streams without a leader', 'short', 'A majority of their servers is down.', {
          expr: 'sum(agenthub_nats_streams_unavailable{$of})',
          legend: 'streams',
        }),
        timeSeries('Unhealthy replicas', 'short', 'Offline or lagging.', {
          expr: 'sum(agenthub_nats_replicas_behind{$of})',
          legend: 'replicas',
        }),
        timeSeries('Replica lag', 'short', 'Operations that the slowest replica is behind its leader.', {
          expr: 'max(agenthub_nats_replica_lag_records{$of})',
          legend: 'operations',
        }),
        timeSeries('Apply lag', 'short', 'Stored records that the brokers have not applied yet.', {
          expr: 'sum by (instance) (agenthub_log_lag_records{$of})',
          legend: '{{instance}}',
        }),
        timeSeries(
          'Task append latency',
          's',
          'Until a majority of replicas has stored the record.',
          ...percentiles('agenthub_log_append_latency_seconds'),
        ),
        timeSeries(
          'Transition append latency',
          's',
          'Until the record is stored and read back.',
          ...percentiles('agenthub_log_decision_latency_seconds'),
        ),
        timeSeries('Failed appends', 'ops', 'By error code; unavailable is retried.', {
          expr: 'sum by (reason) (rate(agenthub_log_append_failures_total{$of}[$rate]))',
          legend: '{{reason}}',
        }),
      ],
    },
  ],
};
