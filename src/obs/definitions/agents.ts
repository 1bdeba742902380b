import type { MetricSpec } from './spec.ts';

const MAILBOX = ['namespace', 'mailbox'] as const;

/** The part of `EVENT_METRICS` about the runs of handlers. */
export const RUN_METRICS = {
  steps: {
    name: 'agenthub_mailbox_steps_total',
    type: 'counter',
    labels: [...MAILBOX, 'result'],
    unit: 'steps',
    help: 'Tries of steps that have ended: succeeded or failed. A step that returns its recorded outcome does not count again.',
  },
  repeatedSteps: {
    name: 'agenthub_mailbox_repeated_steps_total',
    type: 'counter',
    labels: [...MAILBOX, 'reason'],
    unit: 'steps',
    help: 'Steps that were set to run again: retry (by their retry policy), discarded (their error has ended the attempt or the enclosing step), or replay (of a dead letter, which also counts failed sub-tasks and questions).',
  },
  interruptedRuns: {
    name: 'agenthub_mailbox_interrupted_runs_total',
    type: 'counter',
    labels: [...MAILBOX, 'reason'],
    unit: 'runs',
    help: 'Runs of a handler that the broker has ended, so that the next attempt repeats their unfinished steps: lost (the worker) or timeout (max_run_ms).',
  },
  skippedOccurrences: {
    name: 'agenthub_mailbox_skipped_occurrences_total',
    type: 'counter',
    labels: [...MAILBOX, 'reason'],
    unit: 'occurrences',
    help: 'Occurrences that a schedule has skipped: unfinished (the previous scheduled task has not ended) or busy (its serial key, with the busy policy reject).',
  },
} as const satisfies Record<string, MetricSpec>;

/** The part of `EVENT_METRICS` with the names of steps. */
export const STEP_METRICS = {
  stepDuration: {
    name: 'agenthub_step_duration_seconds',
    type: 'histogram',
    labels: [...MAILBOX, 'step'],
    unit: 'seconds',
    help: 'Duration of each succeeded or failed try of a step, including the steps inside it.',
  },
  stepFailures: {
    name: 'agenthub_step_failures_total',
    type: 'counter',
    labels: [...MAILBOX, 'step'],
    unit: 'tries',
    help: 'Failed tries of a step.',
  },
  stepCost: {
    name: 'agenthub_step_cost_total',
    type: 'counter',
    labels: [...MAILBOX, 'step'],
    unit: 'cost',
    help: 'Cost of the succeeded and failed tries of a step, including the steps inside it. For totals, use agenthub_mailbox_cost_total.',
  },
} as const satisfies Record<string, MetricSpec>;

/** The part of `STATE_METRICS` about what the tasks of each mailbox wait for. */
export const WAIT_METRICS = {
  sleepingTasks: {
    name: 'agenthub_mailbox_sleeping_tasks',
    type: 'gauge',
    labels: MAILBOX,
    unit: 'tasks',
    help: 'Tasks that sleep, or wait for sub-tasks or for the next try of a step, without a worker. They also count in agenthub_queued_tasks.',
  },
  postponedTasks: {
    name: 'agenthub_mailbox_postponed_tasks',
    type: 'gauge',
    labels: MAILBOX,
    unit: 'tasks',
    help: 'Tasks that wait because their handler has found a service unavailable.',
  },
  mailboxHeldTasks: {
    name: 'agenthub_mailbox_held_tasks',
    type: 'gauge',
    labels: MAILBOX,
    unit: 'tasks',
    help: 'Tasks that are held because their handler has changed or decides outside a step, including those in a trial run.',
  },
  setAsideWorkers: {
    name: 'agenthub_mailbox_set_aside_workers',
    type: 'gauge',
    labels: MAILBOX,
    unit: 'workers',
    help: 'Workers that get only trial tasks, because other workers have completed several tasks that they failed in a row.',
  },
  backoffTasks: {
    name: 'agenthub_mailbox_backoff_tasks',
    type: 'gauge',
    labels: MAILBOX,
    unit: 'tasks',
    help: 'Tasks in the delay after a failed attempt or a release. After a restart or a move of their shard, postponed tasks count here until their next try.',
  },
  openQuestions: {
    name: 'agenthub_mailbox_open_questions',
    type: 'gauge',
    labels: MAILBOX,
    unit: 'tasks',
    help: 'Tasks that wait for an answer or a named input.',
  },
  oldestQuestion: {
    name: 'agenthub_mailbox_oldest_question_age_seconds',
    type: 'gauge',
    labels: MAILBOX,
    unit: 'seconds',
    help: 'Time since the oldest open question was first asked; 0 if there is none.',
  },
  heldMailboxes: {
    name: 'agenthub_mailbox_held',
    type: 'gauge',
    labels: [...MAILBOX, 'reason'],
    unit: 'mailboxes',
    help: '1 while a mailbox holds back its tasks: paused, handler (has asked for a hold) or outage (only probes start). For the mailbox other, the number of such mailboxes.',
  },
} as const satisfies Record<string, MetricSpec>;

/** The part of `STATE_METRICS` about erasures. */
export const ERASURE_METRICS = {
  pendingErasures: {
    name: 'agenthub_pending_erasures',
    type: 'gauge',
    labels: ['state'],
    unit: 'erasures',
    help: 'Unfinished erasures of all namespaces, without dry runs: deleting or scrubbing. Every broker reports the whole cluster.',
  },
  overdueErasures: {
    name: 'agenthub_overdue_erasures',
    type: 'gauge',
    labels: [],
    unit: 'erasures',
    help: 'Pending erasures that are past their due time. Every broker reports the whole cluster.',
  },
} as const satisfies Record<string, MetricSpec>;
