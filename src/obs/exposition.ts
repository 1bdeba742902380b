import type { STATE_METRICS } from './definitions/state.ts';
import { Registry } from 'prom-client';
import type { Metric } from 'prom-client';
import type { Counter, Histogram } from './instruments.ts';
import type { Metrics } from './metrics.ts';
import type { ProcessProbe } from './process.ts';
import { METRICS, TASK_STATUS } from './metric-definitions.ts';
import type { MetricName } from './metric-definitions.ts';

/** Values that the broker reads when Prometheus asks, instead of counting along. */
export type GaugeName = keyof typeof STATE_METRICS;

/** One value, or one per value of the metric's label. */
export type Readings = number | Iterable<readonly [label: string, value: number]>;

/** Where a gauge gets its values. */
export type GaugeSource = () => Readings | Promise<Readings>;

type Labels = Readonly<Record<string, string | number>>;

/** A sample, as prom-client expects it. */
interface Sample {
  readonly value: number;
  readonly labels: Labels;
  /** Labels that many samples share; prom-client serializes the same object only once. */
  readonly sharedLabels?: Labels;
  /** Name of the sample, if it differs from that of the metric: histograms have three. */
  readonly metricName?: string;
}

/** Counters of {@link Metrics} without labels. */
const COUNTERS = [
  'delivered',
  'redelivered',
  'results',
  'progress',
  'duplicates',
  'copiesDropped',
  'appendBytes',
  'replayBytes',
  'stalls',
] as const;
const HISTOGRAMS = [
  'routing',
  'endToEnd',
  'appendSeconds',
  'decisionSeconds',
  'appendTasks',
  'replaySeconds',
] as const;
const BY_LABEL = [
  'refused',
  'limits',
  'dead',
  'discarded',
  'appendFailures',
  'ownership',
  'sessionEvents',
  'connectionsBroken',
] as const;
/** Metrics of any process that authenticates callers. */
const OF_THE_GUARD = ['audited', 'denied', 'tlsReloads', 'fileReloads'] as const;
const RATES = ['tasksPerSecond', 'resultsPerSecond', 'progressPerSecond', 'messagesPerSecond'] as const;

/** The contents of `/metrics`, which are read only when Prometheus asks. */
export class Exposition {
  readonly #registry = new Registry();

  /** Metrics of the process and of the broker are left out if they are not given. */
  constructor(metrics?: Metrics, process?: ProcessProbe) {
    if (metrics !== undefined) {
      this.#showGuard(metrics);
      this.#showBroker(metrics);
      this.#showTaskTypes(metrics);
      this.#showNamespaces(metrics);
    }
    if (process !== undefined) this.#showProcess(process);
  }

  /** For a process that authenticates callers and supervises brokers, but is none itself. */
  static withoutBroker(metrics: Metrics, process: ProcessProbe): Exposition {
    const exposition = new Exposition(undefined, process);
    exposition.#showGuard(metrics);
    return exposition;
  }

  /** Adds gauges. Each may be added once. */
  watch(sources: Readonly<Partial<Record<GaugeName, GaugeSource>>>): void {
    for (const [name, read] of Object.entries(sources)) this.#watch(name as GaugeName, read);
  }

  #watch(row: GaugeName, read: GaugeSource): void {
    const [label = ''] = METRICS[row].labels;
    this.#show(row, async () => {
      const seen = await read();
      if (typeof seen === 'number') return [single(seen)];
      return Array.from(seen, ([value, reading]) => single(reading, { [label]: value }));
    });
  }

  /** The content type of {@link text}. */
  get contentType(): string {
    return this.#registry.contentType;
  }

  /** All metrics, in the format of https://prometheus.io/docs/instrumenting/exposition_formats/ */
  text(): Promise<string> {
    return this.#registry.metrics();
  }

  #showGuard(metrics: Metrics): void {
    this.#show('workerRestarts', () => [single(metrics.workerRestarts.value)]);
    for (const name of OF_THE_GUARD)
      this.#show(name, () => each(METRICS[name].labels[0], metrics[name].entries()));
  }

  #showBroker(metrics: Metrics): void {
    for (const name of COUNTERS) this.#show(name, () => [single(metrics[name].value)]);
    this.#show('messages', () => [single(metrics.messages)]);
    for (const name of RATES) this.#gauge(name, () => metrics.rates()[name]);
    for (const name of HISTOGRAMS) this.#show(name, () => buckets(name, metrics[name]));
    for (const name of BY_LABEL)
      this.#show(name, () => each(METRICS[name].labels[0], metrics[name].entries()));
    this.#show('handover', () =>
      [...metrics.handover.entries()].flatMap(([side, pauses]) => buckets('handover', pauses, { side })),
    );
  }

  #showTaskTypes({ taskTypes }: Metrics): void {
    this.#show('tasks', () =>
      [...taskTypes.entries()].flatMap(([task_type, figures]) =>
        TASK_STATUS.map((status) => single(figures[status].value, { task_type, status })),
      ),
    );
    this.#show('taskDuration', () =>
      [...taskTypes.entries()].flatMap(([task_type, { duration }]) =>
        buckets('taskDuration', duration, { task_type }),
      ),
    );
  }

  #showNamespaces({ namespaces }: Metrics): void {
    this.#show('namespaceTasks', () =>
      [...namespaces.entries()].flatMap(([namespace, { accepted, delivered }]) => [
        single(accepted.value, { namespace, status: 'accepted' }),
        single(delivered.value, { namespace, status: 'delivered' }),
      ]),
    );
    this.#show('namespaceRefused', () =>
      [...namespaces.entries()].flatMap(([namespace, { refused }]) =>
        Object.entries(refused).map(([limit, { value }]) => single(value, { namespace, limit })),
      ),
    );
  }

  #showProcess(process: ProcessProbe): void {
    this.#gauge('cpu', () => process.cpu());
    this.#gauge('eventLoop', () => process.eventLoopUtilization());
    this.#gauge('cpuSeconds', () => process.cpuSeconds());
    this.#gauge('startTime', () => process.startedAtSeconds);
    this.#gauge('resident', () => process.memory().rss);
    this.#gauge('heapUsed', () => process.memory().heapUsed);
    this.#gauge('heapTotal', () => process.memory().heapTotal);
    this.#gauge('external', () => process.memory().external);
    this.#show('eventLoopDelay', () => {
      const { median, p99, max } = process.loopDelay();
      const { count, sum } = process.loopDelayTotals();
      const { name } = METRICS.eventLoopDelay;
      return [
        single(median, { quantile: 0.5 }),
        single(p99, { quantile: 0.99 }),
        single(max, { quantile: 1 }),
        // The OpenTelemetry Collector drops a summary without a count.
        { ...single(sum), metricName: `${name}_sum` },
        { ...single(count), metricName: `${name}_count` },
      ];
    });
    this.#show('gcPauses', () =>
      [...process.gcPauses()].flatMap(([kind, pauses]) => buckets('gcPauses', pauses, { kind })),
    );
  }

  #gauge(name: MetricName, read: () => number): void {
    this.#show(name, () => [single(read())]);
  }

  /**
   * Registers a metric. The registry only needs a name and `get()`, although its types ask for one of its own
   * classes.
   */
  #show(row: MetricName, read: () => readonly Sample[] | Promise<readonly Sample[]>): void {
    const { name, type, help } = METRICS[row];
    const get = async () => ({ name, help, type, aggregator: 'sum', values: await read() });
    this.#registry.registerMetric({ name, get } as unknown as Metric);
  }
}

function single(value: number, labels: Labels = {}): Sample {
  return { value, labels };
}

function each(label: string, counters: Iterable<readonly [string, Counter]>): readonly Sample[] {
  return Array.from(counters, ([value, counter]) => single(counter.value, { [label]: value }));
}

function buckets(row: MetricName, histogram: Histogram, sharedLabels: Labels = {}): readonly Sample[] {
  const { name } = METRICS[row];
  const seen = histogram.cumulative();
  const samples: Sample[] = [];
  const add = (suffix: string, value: number, labels: Labels) => {
    samples.push({ value, labels, sharedLabels, metricName: name + suffix });
  };
  for (const [index, le] of [...histogram.bounds, '+Inf'].entries()) add('_bucket', seen[index] ?? 0, { le });
  add('_sum', histogram.sum, {});
  add('_count', seen.at(-1) ?? 0, {});
  return samples;
}
