import { CLUSTER, timeSeries, percentiles } from './dashboard.ts';
import type { Dashboard } from './dashboard.ts';

/** What happens to tasks, and where they wait. */
export const tasks: Dashboard = {
  uid: 'agenthub-tasks',
  title: 'AgentHub: tasks and mailboxes',
  description: 'Task outcomes by type, backlog, and failures.',
  variables: CLUSTER,
  rows: [
    {
      title: 'By type',
      panels: [
        timeSeries('Accepted', 'ops', 'The ten most published types.', {
          expr: 'topk(10, sum by (task_type) (rate(agenthub_tasks_total{$of,status="accepted"}[$rate])))',
          legend: '{{task_type}}',
        }),
        timeSeries('Completed', 'ops', 'The ten most completed types.', {
          expr: 'topk(10, sum by (task_type) (rate(agenthub_tasks_total{$of,status="completed"}[$rate])))',
          legend: '{{task_type}}',
        }),
        timeSeries('Processing time, p99', 's', 'The ten slowest types.', {
          expr: 'topk(10, histogram_quantile(0.99, sum by (le, task_type) (rate(agenthub_task_duration_seconds_bucket{$of}[$rate]))))',
          legend: '{{task_type}}',
        }),
        timeSeries('Failed, expired, cancelled, dead', 'ops', 'Tasks that ended without completing.', {
          expr: 'sum by (task_type, status) (rate(agenthub_tasks_total{$of,status!~"accepted|completed"}[$rate])) > 0',
          legend: '{{task_type}} {{status}}',
        }),
      ],
    },
    {
      title: 'Backlog',
      panels: [
        timeSeries(
          'Tasks',
          'short',
          'Waiting, leased to workers, and waiting in mailboxes without workers or listeners.',
          { expr: 'sum(agenthub_queued_tasks{$of})', legend: 'waiting' },
          { expr: 'sum(agenthub_active_tasks{$of})', legend: 'with workers' },
          { expr: 'sum(agenthub_unserved_tasks{$of})', legend: 'without an agent' },
        ),
        timeSeries(
          'Oldest task',
          's',
          'Grows steadily if no worker takes the task.',
          { expr: 'max(agenthub_oldest_task_age_seconds{$of})', legend: 'all' },
          { expr: 'max(agenthub_oldest_unserved_task_age_seconds{$of})', legend: 'without an agent' },
        ),
        timeSeries('Longest-running task', 's', 'By type. Grows steadily if a task hangs.', {
          expr: 'topk(10, max by (task_type) (agenthub_oldest_held_task_age_seconds{$of}))',
          legend: '{{task_type}}',
        }),
        timeSeries('Queued bytes', 'bytes', 'Size of the waiting tasks, which are held in memory.', {
          expr: 'sum(agenthub_queued_bytes{$of})',
          legend: 'queued',
        }),
        timeSeries(
          'Workers and credit',
          'short',
          'Attached workers and listeners, and the used and free credit of workers.',
          { expr: 'sum(agenthub_workers{$of})', legend: 'workers' },
          { expr: 'sum(agenthub_listeners{$of})', legend: 'listeners' },
          { expr: 'sum(agenthub_credit{$of,state="used"})', legend: 'credit used' },
          { expr: 'sum(agenthub_credit{$of,state="free"})', legend: 'credit free' },
        ),
        timeSeries('Hottest shards', 'ops', 'Incoming tasks and results. A shard can use at most one core.', {
          expr: 'topk(5, sum by (shard) (rate(agenthub_shard_arrivals_total{$of}[$rate])))',
          legend: '{{shard}}',
        }),
        timeSeries('Fullest shards', 'short', 'Waiting and leased tasks.', {
          expr: 'topk(5, sum by (shard) (agenthub_shard_queued_tasks{$of}))',
          legend: '{{shard}}',
        }),
        timeSeries(
          'Mailboxes',
          'short',
          'Mailboxes with tasks, workers or listeners.',
          {
            expr: 'sum(agenthub_mailboxes{$of})',
            legend: 'all',
          },
          { expr: 'sum(agenthub_unserved_mailboxes{$of})', legend: 'without an agent' },
        ),
        timeSeries(
          'End-to-end latency',
          's',
          'From the acceptance of a task until it is settled.',
          ...percentiles('agenthub_end_to_end_latency_seconds'),
        ),
      ],
    },
    {
      title: 'Streams and history',
      panels: [
        timeSeries('Events by kind', 'ops', 'Chunks of output, attempts, questions and inputs.', {
          expr: 'sum by (kind) (rate(agenthub_stream_events_total{$of}[$rate]))',
          legend: '{{kind}}',
        }),
        timeSeries(
          'Readers and suspended tasks',
          'short',
          'Open readers of task events, and tasks that wait for input.',
          { expr: 'sum(agenthub_stream_readers{$of})', legend: 'readers' },
          { expr: 'sum(agenthub_suspended_tasks{$of})', legend: 'suspended' },
        ),
        timeSeries(
          'Events in memory',
          'bytes',
          'Both count against limits.shardStreamBytes. Pending records grow while the history is unavailable.',
          { expr: 'sum(agenthub_stream_held_bytes{$of})', legend: 'live tasks' },
          { expr: 'sum(agenthub_history_pending_bytes{$of})', legend: 'pending records' },
        ),
        timeSeries(
          'History writes',
          'ops',
          'Failed records are retried. Skipped summaries are gaps in the search index.',
          {
            expr: 'sum by (result) (rate(agenthub_history_records_total{$of}[$rate]))',
            legend: 'records {{result}}',
          },
          {
            expr: 'sum by (result) (rate(agenthub_history_summaries_total{$of}[$rate]))',
            legend: 'summaries {{result}}',
          },
        ),
        timeSeries(
          'Search latency',
          's',
          'Searches in the history.',
          ...percentiles('agenthub_history_search_duration_seconds'),
        ),
        timeSeries('HTTP API responses', 'ops', 'By status code.', {
          expr: 'sum by (status) (rate(agenthub_http_api_responses_total{$of}[$rate]))',
          legend: '{{status}}',
        }),
      ],
    },
    {
      title: 'Failures',
      panels: [
        timeSeries(
          'Redeliveries',
          'ops',
          'Caused by workers that crash, fail, or exceed the run time limit.',
          {
            expr: 'sum(rate(agenthub_redeliveries_total{$of}[$rate]))',
            legend: 'redelivered',
          },
        ),
        timeSeries('Dead letters by reason', 'ops', 'agenthub dead ls shows them.', {
          expr: 'sum by (reason) (rate(agenthub_dead_letters_total{$of}[$rate]))',
          legend: '{{reason}}',
        }),
        timeSeries(
          'Deleted by retention',
          'ops',
          'Results and dead letters that were too old or too many, by configuration key.',
          {
            expr: 'sum by (limit) (rate(agenthub_discarded_total{$of}[$rate]))',
            legend: '{{limit}}',
          },
        ),
        timeSeries('Refused by reason', 'ops', 'Publishers get an error.', {
          expr: 'sum by (reason) (rate(agenthub_refused_total{$of}[$rate]))',
          legend: '{{reason}}',
        }),
        timeSeries('Limits hit', 'ops', 'By configuration key.', {
          expr: 'sum by (limit) (rate(agenthub_limits_hit_total{$of}[$rate]))',
          legend: '{{limit}}',
        }),
        timeSeries(
          'Duplicates',
          'ops',
          'Publishes with a duplicate id: acknowledged, but not stored again.',
          {
            expr: 'sum(rate(agenthub_duplicates_total{$of}[$rate]))',
            legend: 'duplicates',
          },
        ),
        timeSeries('Copies dropped', 'ops', 'Listeners that are too slow.', {
          expr: 'sum(rate(agenthub_listener_copies_dropped_total{$of}[$rate]))',
          legend: 'dropped',
        }),
      ],
    },
  ],
};
