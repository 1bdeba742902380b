import { Counter, Gauge } from 'prom-client';
import type { Metric, Registry } from 'prom-client';
import type { MetricSpec } from './definitions/spec.ts';
import type { Histogram } from './instruments.ts';

type Labels = Readonly<Record<string, string | number>>;

/** The current value of one time series. */
export interface Sample {
  readonly labels: Labels;
  readonly value: number;
  /** `_bucket`, `_sum` or `_count`, in histograms and summaries. */
  readonly suffix?: string;
}

/** Registers a counter or gauge that replaces all its series with the result of `read` at each scrape. */
export function registerCollected(
  registry: Registry,
  { name, type, help, labels: labelNames }: MetricSpec,
  read: () => readonly Sample[] | Promise<readonly Sample[]>,
): void {
  const metric = new (type === 'counter' ? Counter : Gauge)({
    name,
    help,
    labelNames,
    registers: [registry],
    async collect() {
      // Read before resetting, so that concurrent scrapes don't add up.
      const samples = await read();
      metric.reset();
      // Resetting sets a metric without labels to 0, but a metric without samples must be absent.
      if (labelNames.length === 0) metric.remove();
      for (const { labels, value } of samples) metric.inc(labels, value);
    },
  });
}

/**
 * Registers a histogram or summary that is already aggregated. prom-client's own classes only accept single
 * observations. Its registry needs only `name` and `get()`, although its types require one of those classes.
 */
export function registerAggregated(
  registry: Registry,
  { name, type, help }: MetricSpec,
  read: () => readonly Sample[],
): void {
  const get = () => ({
    name,
    type,
    help,
    values: read().map(({ labels, value, suffix = '' }) => ({ labels, value, metricName: name + suffix })),
  });
  registry.registerMetric({ name, get } as unknown as Metric);
}

/** The `_bucket`, `_sum` and `_count` samples of a histogram. */
export function histogramSamples(histogram: Histogram, labels: Labels = {}): readonly Sample[] {
  const counts = histogram.cumulative();
  return [
    ...Array.from(counts, (value, index) => ({
      suffix: '_bucket',
      labels: { le: histogram.bounds[index] ?? '+Inf', ...labels },
      value,
    })),
    { suffix: '_sum', labels, value: histogram.sum },
    { suffix: '_count', labels, value: counts.at(-1) ?? 0 },
  ];
}
