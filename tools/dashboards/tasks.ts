import { dashboard } from './dashboard.ts';
import type { Dashboard } from './dashboard.ts';
import { timeSeries } from './panels.ts';
import { CLUSTER, perBroker, scope, sumBy, top, withOwnNamespace } from './queries.ts';
import type { Query } from './queries.ts';
import { clusterVariables } from './variables.ts';

const { series, rate, percentiles, orZero } = scope(CLUSTER);
// An indexer is scraped in a job of its own, which `$job` does not offer.
const indexers = scope('namespace=~"$namespace"');

/** What happens to tasks, and where they wait. */
export const tasks: Dashboard = dashboard({
  uid: 'agenthub-tasks',
  title: 'AgentHub: tasks and mailboxes',
  description:
    'Backlog by capability, outcomes by type, streams, history, webhooks, namespaces and failures.',
  variables: clusterVariables(),
  rows: [
    {
      title: 'By capability',
      panels: [
        timeSeries(
          'Backlog by capability',
          'short',
          'Waiting tasks of the ten fullest mailboxes among those in metrics.mailboxes.',
          topWithNamespace(series('agenthub_mailbox_queued_tasks'), 'mailbox'),
        ),
        timeSeries(
          'Demand by capability',
          'short',
          'Tasks that run or could start now, which autoscalers follow. Below the backlog if the mailbox is paused, throttled or has serial keys.',
          topWithNamespace(series('agenthub_mailbox_demand'), 'mailbox'),
        ),
        timeSeries(
          'Cost per minute by capability',
          'short',
          'What handlers and their steps report, such as tokens or cents. A sub-task counts in its own mailbox.',
          topWithNamespace(`60 * ${rate('agenthub_mailbox_cost_total')} > 0`, 'mailbox'),
        ),
      ],
    },
    {
      title: 'By type',
      panels: [
        timeSeries(
          'Accepted',
          'ops',
          'The ten most published types.',
          orZero(top(10, sumBy(['task_type'], withType(rate('agenthub_tasks_total', 'status="accepted"'))))),
        ),
        timeSeries(
          'Completed',
          'ops',
          'The ten most completed types.',
          orZero(top(10, sumBy(['task_type'], withType(rate('agenthub_tasks_total', 'status="completed"'))))),
        ),
        timeSeries('Processing time, p99', 's', 'The ten slowest types.', {
          expr: `topk(10, histogram_quantile(0.99, sum by (le, task_type) (${withType(rate('agenthub_task_duration_seconds_bucket'))})))`,
          legend: '{{task_type}}',
        }),
        timeSeries(
          'Failed, expired, cancelled, dead',
          'ops',
          'Tasks that ended without completing.',
          orZero({
            expr: `sum by (task_type, status) (${withType(rate('agenthub_tasks_total', 'status!~"accepted|completed"'))}) > 0`,
            legend: '{{task_type}} {{status}}',
          }),
        ),
      ],
    },
    {
      title: 'Backlog',
      panels: [
        timeSeries(
          'Tasks',
          'short',
          'Waiting (also delayed or sleeping), leased to workers, and waiting in mailboxes without workers or consuming listeners.',
          { expr: `sum(${series('agenthub_queued_tasks')})`, legend: 'waiting' },
          { expr: `sum(${series('agenthub_active_tasks')})`, legend: 'with workers' },
          { expr: `sum(${series('agenthub_unserved_tasks')})`, legend: 'without an agent' },
        ),
        timeSeries(
          'Oldest task',
          's',
          'Grows steadily if no worker takes the task.',
          { expr: `max(${series('agenthub_oldest_task_age_seconds')})`, legend: 'all' },
          { expr: `max(${series('agenthub_oldest_unserved_task_age_seconds')})`, legend: 'without an agent' },
        ),
        timeSeries(
          'Longest-running task',
          's',
          'By type. Grows steadily if a task hangs.',
          orZero({
            expr: `topk(10, max by (task_type) (${withType(series('agenthub_oldest_held_task_age_seconds'))}))`,
            legend: '{{task_type}}',
          }),
        ),
        timeSeries('Queued bytes', 'bytes', 'Size of the waiting tasks, which are held in memory.', {
          expr: `sum(${series('agenthub_queued_bytes')})`,
          legend: 'queued',
        }),
        timeSeries(
          'Workers and credit',
          'short',
          'Attached workers and listeners, and the used and free credit of workers.',
          { expr: `sum(${series('agenthub_workers')})`, legend: 'workers' },
          { expr: `sum(${series('agenthub_listeners')})`, legend: 'listeners' },
          { expr: `sum(${series('agenthub_credit', 'state="used"')})`, legend: 'credit used' },
          { expr: `sum(${series('agenthub_credit', 'state="free"')})`, legend: 'credit free' },
        ),
        timeSeries(
          'Hottest shards',
          'ops',
          'Incoming tasks and results. A shard can use at most one core.',
          top(5, sumBy(['shard'], rate('agenthub_shard_arrivals_total'))),
        ),
        timeSeries(
          'Fullest shards',
          'short',
          'Waiting and leased tasks.',
          top(5, sumBy(['shard'], series('agenthub_shard_queued_tasks'))),
        ),
        timeSeries(
          'Mailboxes',
          'short',
          'Mailboxes with tasks, workers or listeners.',
          {
            expr: `sum(${series('agenthub_mailboxes')})`,
            legend: 'all',
          },
          { expr: `sum(${series('agenthub_unserved_mailboxes')})`, legend: 'without an agent' },
        ),
        timeSeries(
          'Suspended tasks',
          'short',
          'Tasks that wait for input. They count as neither backlog nor demand.',
          { expr: `sum(${series('agenthub_suspended_tasks')})`, legend: 'suspended' },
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
        timeSeries(
          'Events by kind',
          'ops',
          'Chunks of output, attempts, questions and inputs.',
          sumBy(['kind'], rate('agenthub_stream_events_total')),
        ),
        timeSeries(
          'Replay warnings',
          'ops',
          'Runs of a handler that may differ from an earlier run. `agenthub task get` has the cause.',
          sumBy(['kind'], rate('agenthub_replay_warnings_total')),
        ),
        timeSeries('Event bytes', 'Bps', 'Written to the streams of tasks.', {
          expr: `sum(${rate('agenthub_stream_written_bytes_total')})`,
          legend: 'written',
        }),
        timeSeries('Stream readers', 'short', 'Open readers of task events, over all protocols.', {
          expr: `sum(${series('agenthub_stream_readers')})`,
          legend: 'readers',
        }),
        timeSeries(
          'Events in memory',
          'bytes',
          'Both count against limits.shardStreamBytes. Pending records grow while the history is unavailable.',
          { expr: `sum(${series('agenthub_stream_held_bytes')})`, legend: 'live tasks' },
          { expr: `sum(${series('agenthub_history_pending_bytes')})`, legend: 'pending records' },
        ),
        timeSeries(
          'History writes',
          'ops',
          'Failed records are retried. Skipped summaries are gaps in the search index.',
          {
            expr: `sum by (result) (${rate('agenthub_history_records_total')})`,
            legend: 'records {{result}}',
          },
          {
            expr: `sum by (result) (${rate('agenthub_history_summaries_total')})`,
            legend: 'summaries {{result}}',
          },
        ),
        timeSeries(
          'Search latency',
          's',
          'Searches in the history.',
          ...percentiles('agenthub_history_search_duration_seconds'),
        ),
        timeSeries(
          'Indexer follows',
          'short',
          '1 while the indexer reads ended tasks from NATS.',
          perBroker(indexers.series('agenthub_indexer_following')),
        ),
        timeSeries(
          'Indexer backlog',
          'short',
          'Batches of ended tasks that searches do not find yet.',
          perBroker(indexers.series('agenthub_indexer_pending_batches')),
        ),
        timeSeries(
          'Indexer memory',
          'bytes',
          'Resident memory.',
          perBroker(indexers.series('agenthub_indexer_memory_bytes')),
        ),
      ],
    },
    {
      title: 'HTTP API and webhooks',
      panels: [
        timeSeries(
          'HTTP API responses',
          'ops',
          'By status code.',
          orZero(sumBy(['status'], rate('agenthub_http_api_responses_total'))),
        ),
        timeSeries(
          'Webhook requests',
          'reqps',
          'Failed requests are retried. Refused: not in the allow list. Gone: status 410.',
          sumBy(['result'], rate('agenthub_webhook_requests_total')),
        ),
      ],
    },
    {
      title: 'AgentHub namespaces',
      panels: [
        timeSeries(
          'Tasks by namespace',
          'ops',
          'Accepted and delivered, without the default namespace.',
          topWithNamespace(rate('agenthub_namespace_tasks_total'), 'status'),
        ),
        timeSeries(
          'Refusals by namespace',
          'ops',
          'By the limit of the namespace that was exceeded.',
          topWithNamespace(`${rate('agenthub_namespace_refused_total')} > 0`, 'limit'),
        ),
        timeSeries(
          'Queued by namespace',
          'short',
          'Tasks, results and dead letters. None while there is only the default namespace.',
          topWithNamespace(series('agenthub_namespace_queued_tasks')),
        ),
        timeSeries(
          'Bytes by namespace',
          'bytes',
          'Size of all mailboxes. None while there is only the default namespace.',
          topWithNamespace(series('agenthub_namespace_queued_bytes')),
        ),
        timeSeries(
          'Agents by namespace',
          'short',
          'Connected agents. None while there is only the default namespace.',
          topWithNamespace(series('agenthub_namespace_agents')),
        ),
      ],
    },
    {
      title: 'Failures',
      panels: [
        timeSeries(
          'Redeliveries',
          'ops',
          'All deliveries after the first one of a task, also after a suspension or a sleep. For failures, see the requeued tasks.',
          {
            expr: `sum(${rate('agenthub_redeliveries_total')})`,
            legend: 'redelivered',
          },
        ),
        timeSeries(
          'Requeued tasks by cause',
          'ops',
          'Why tasks are delivered again. The runbook explains the causes under "A task ran twice".',
          orZero(sumBy(['cause'], rate('agenthub_requeued_tasks_total'))),
        ),
        timeSeries(
          'Dead letters by reason',
          'ops',
          'agenthub dead ls shows them.',
          orZero(sumBy(['reason'], rate('agenthub_dead_letters_total'))),
        ),
        timeSeries(
          'Deleted by retention',
          'ops',
          'Results and dead letters that were too old or too many, by configuration key.',
          sumBy(['limit'], rate('agenthub_discarded_total')),
        ),
        timeSeries(
          'Lost work',
          'ops',
          'Dead letters and unread results that a limit has deleted. The log of the broker names the mailbox.',
          sumBy(['limit'], rate('agenthub_lost_work_total')),
        ),
        timeSeries(
          'Refused by reason',
          'ops',
          'Publishers get an error.',
          orZero(sumBy(['reason'], `${rate('agenthub_refused_total')} > 0`)),
        ),
        timeSeries(
          'Limits hit',
          'ops',
          'By configuration key.',
          orZero(sumBy(['limit'], rate('agenthub_limits_hit_total'))),
        ),
        timeSeries(
          'Duplicates',
          'ops',
          'Publishes with a duplicate id: acknowledged, but not stored again.',
          {
            expr: `sum(${rate('agenthub_duplicates_total')})`,
            legend: 'duplicates',
          },
        ),
        timeSeries('Copies dropped', 'ops', 'Listeners that are too slow.', {
          expr: `sum(${rate('agenthub_listener_copies_dropped_total')})`,
          legend: 'dropped',
        }),
      ],
    },
  ],
});

/** The ten highest sums by AgentHub namespace and by further labels. */
function topWithNamespace(expr: string, ...labels: string[]): Query {
  return orZero(top(10, sumBy(['namespace', ...labels], withOwnNamespace(expr))));
}

/** Gives the tasks without a type a name for the legend. */
function withType(expr: string): string {
  return `label_replace(${expr}, "task_type", "(no type)", "task_type", "")`;
}
