import type { Clock } from '../std/clock.ts';
import { ERRORS } from '../std/errors.ts';
import { FlowSampler } from './flow-sampler.ts';
import { Counter, Histogram, Labelled, Rate } from './instruments.ts';
import { MailboxCounters } from './mailbox-counters.ts';
import { BATCH_BOUNDS, LATENCY_BOUNDS } from './metric-definitions.ts';
import type { RunCounters } from './run-counters.ts';
import { runCounters } from './run-counters.ts';
import { StepMetrics } from './step-metrics.ts';

/** The maximum number of values of labels that come from our own code; a guard against bugs. */
const MAX_LABEL_VALUES = 100;

/** Default number of namespaces with metrics of their own. */
const DEFAULT_MAX_NAMESPACES = 100;

/** The limits that delete in any deployment. */
const DELETING_LIMITS = ['deadLetterMs', 'deadPerMailbox', 'resultMs', 'resultsPerMailbox'].map(
  (key) => `retention.${key}`,
);

/** Options of {@link Metrics}. */
export interface MetricsOptions {
  readonly clock: Clock;
  /** How many task types get metrics of their own; additional ones count as `other`. */
  readonly taskTypes: number;
  /** The same for namespaces. Default: 100. */
  readonly namespaces?: number;
  /** Globs of the mailboxes that get metrics of their own, and how many of them do. Default: none. */
  readonly mailboxes?: readonly string[];
  readonly maxMailboxes?: number;
  /** How many step names of those mailboxes get metrics of their own. Default: none. */
  readonly stepNames?: number;
}

/** Metrics of one task type. Keep this object instead of looking it up again. */
export class TaskTypeMetrics {
  /** Acknowledged to the publisher. */
  readonly accepted = new Counter();
  readonly completed = new Counter();
  /** The worker reported a permanent failure. */
  readonly failed = new Counter();
  readonly cancelled = new Counter();
  /** Its deadline passed. */
  readonly expired = new Counter();
  /** Became a dead letter. */
  readonly dead = new Counter();
  /** Seconds from a delivery until its worker settled it. */
  readonly duration = new Histogram(LATENCY_BOUNDS);
}

/** Metrics of one namespace other than the default one. */
export class NamespaceMetrics {
  /** Acknowledged to the publisher. */
  readonly accepted = new Counter();
  /** Tasks and copies written to its sessions. */
  readonly delivered = new Counter();
  /** Refusals because of the namespace's limits. */
  readonly refused = {
    agents: new Counter(),
    sessions: new Counter(),
    queued: new Counter(),
    queuedBytes: new Counter(),
    tasksPerSecond: new Counter(),
  };
}

/** Per second, averaged over about 10 s. */
export interface Rates {
  readonly tasksPerSecond: number;
  readonly resultsPerSecond: number;
  readonly progressPerSecond: number;
  readonly messagesPerSecond: number;
}

/**
 * The instruments of a broker; `definitions/events.ts` describes each metric.
 *
 * The instruments are public fields, and the hot path calls `add` and `observe` on them, which allocates nothing. All
 * instruments together were measured to take 75 ns per task. Latencies are in seconds.
 */
export class Metrics {
  readonly routing = new Histogram(LATENCY_BOUNDS);
  readonly endToEnd = new Histogram(LATENCY_BOUNDS);
  readonly delivered = new Counter();
  readonly redelivered = new Counter();
  /** By cause. */
  readonly requeued = counters([
    'failed',
    'timeout',
    'released',
    'session_expired',
    'broker_failed',
    'lease_lost',
  ]);
  readonly results = new Counter();
  readonly progress = new Counter();
  readonly duplicates = new Counter();
  readonly copiesDropped = new Counter();
  readonly workerRestarts = new Counter();
  /** By error code. */
  readonly refused = counters(Object.keys(ERRORS));
  /** By configuration key. */
  readonly limits = counters();
  /** Connections closed because of a client error, by reason. */
  readonly connectionsBroken = counters(['protocol', 'tls']);
  /** Certificate changes, by result. */
  readonly tlsReloads = counters(['reloaded', 'refused']);
  /** Changes of other watched files, by result. */
  readonly fileReloads = counters(['reloaded', 'refused']);
  /** By reason. */
  readonly dead = counters(['attempts', 'rejected', 'deadline', 'retention', 'unreadable']);
  /** All that limits have deleted, by configuration key. */
  readonly discarded = counters(DELETING_LIMITS);
  /** The part of {@link discarded} that somebody may still need. */
  readonly lostWork = counters(DELETING_LIMITS);
  /** Audited actions, by kind. */
  readonly audited = counters();
  /** Callers that were not authenticated or not permitted, by error code. */
  readonly denied = counters(['unauthenticated', 'permission']);
  /** Tasks in one record. */
  readonly appendTasks = new Histogram(BATCH_BOUNDS);
  readonly appendSeconds = new Histogram(LATENCY_BOUNDS);
  readonly decisionSeconds = new Histogram(LATENCY_BOUNDS);
  readonly appendBytes = new Counter();
  /** By error code. */
  readonly appendFailures = counters(Object.keys(ERRORS));
  readonly replaySeconds = new Histogram(LATENCY_BOUNDS);
  readonly replayBytes = new Counter();
  readonly packBytes = counters(['written', 'read']);
  readonly packErrors = counters(['write', 'read', 'damaged']);
  /** `taken`, `released`, `lost`. */
  readonly ownership = counters(['taken', 'released', 'lost']);
  readonly ownerFailures = new Counter();
  readonly unreadableRecords = new Counter();
  /** `release`, `take`. */
  readonly handover = preallocated(['release', 'take'], () => new Histogram(LATENCY_BOUNDS));
  /** `opened`, `resumed`, `lost`, `expired`, `closed`. */
  readonly sessionEvents = counters(['opened', 'resumed', 'lost', 'expired', 'closed']);
  readonly stalls = new Counter();
  /** Stored events of tasks, by kind. */
  readonly streamEvents = counters(['output', 'attempt', 'question', 'input', 'step', 'wait']);
  readonly replayWarnings = counters(['held', 'changed', 'late', 'input', 'unstored']);
  readonly streamBytes = new Counter();
  /** Task records that were passed to the history: `stored`, `failed`. */
  readonly historyRecords = counters(['stored', 'failed']);
  /** Ended tasks for the search index: `added`, `skipped`. */
  readonly historySummaries = counters(['added', 'skipped']);
  readonly searchSeconds = new Histogram(LATENCY_BOUNDS);
  /** Responses of the HTTP API, by status code. */
  readonly httpResponses = counters();
  /** Attempts to send a webhook, by result. */
  readonly webhookRequests = counters(['delivered', 'failed', 'refused', 'gone']);

  /** Who sends tasks to whom. Not exported to Prometheus. */
  readonly flows = new FlowSampler();

  /** By task type; those beyond the limit share `other`. */
  readonly taskTypes: Labelled<TaskTypeMetrics>;

  /** By namespace, without the default one; those beyond the limit share `other`. */
  readonly namespaces: Labelled<NamespaceMetrics>;

  /** The cost that workers have reported. */
  readonly cost: MailboxCounters<Counter>;

  /** Steps, and interrupted runs of handlers. */
  readonly runs: MailboxCounters<RunCounters>;

  /** The tries of steps, by name. */
  readonly steps: StepMetrics;

  readonly #tasksPerSecond: Rate;
  readonly #resultsPerSecond: Rate;
  readonly #progressPerSecond: Rate;

  constructor({
    clock,
    taskTypes,
    namespaces = DEFAULT_MAX_NAMESPACES,
    mailboxes = [],
    maxMailboxes = 0,
    stepNames = 0,
  }: MetricsOptions) {
    this.cost = new MailboxCounters(mailboxes, maxMailboxes, () => new Counter());
    this.runs = new MailboxCounters(mailboxes, maxMailboxes, runCounters);
    this.steps = new StepMetrics(mailboxes, stepNames, clock);
    this.taskTypes = new Labelled(taskTypes, () => new TaskTypeMetrics());
    this.namespaces = new Labelled(namespaces, () => new NamespaceMetrics());
    this.#tasksPerSecond = new Rate(clock, () => this.accepted);
    this.#resultsPerSecond = new Rate(clock, () => this.results.value);
    this.#progressPerSecond = new Rate(clock, () => this.progress.value);
  }

  /** Accepted tasks of all types. */
  get accepted(): number {
    let sum = 0;
    for (const [, { accepted }] of this.taskTypes.entries()) sum += accepted.value;
    return sum;
  }

  /** Accepted tasks, results and progress reports. */
  get messages(): number {
    return this.accepted + this.results.value + this.progress.value;
  }

  rates(): Rates {
    const tasksPerSecond = this.#tasksPerSecond.perSecond();
    const resultsPerSecond = this.#resultsPerSecond.perSecond();
    const progressPerSecond = this.#progressPerSecond.perSecond();
    const messagesPerSecond = tasksPerSecond + resultsPerSecond + progressPerSecond;
    return { tasksPerSecond, resultsPerSecond, progressPerSecond, messagesPerSecond };
  }
}

/** A counter for each value of a label. The `known` values are {@link preallocated}. */
function counters(known: readonly string[] = []): Labelled<Counter> {
  return preallocated(known, () => new Counter());
}

/** Creates the instruments at the start, so that Prometheus sees the first event as an increase. */
function preallocated<T>(values: readonly string[], make: () => T): Labelled<T> {
  const labelled = new Labelled(MAX_LABEL_VALUES, make);
  for (const value of values) labelled.of(value);
  return labelled;
}
