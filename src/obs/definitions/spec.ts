/** The definition of a metric. */
export interface MetricSpec {
  /** The Prometheus name. It ends in the unit, followed by `_total` for a counter. */
  readonly name: string;
  readonly type: 'counter' | 'gauge' | 'histogram' | 'summary';
  readonly labels: readonly string[];
  readonly unit: string;
  readonly help: string;
}
