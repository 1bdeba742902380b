/** Grafana's names for the units of numbers. */
type Unit = 'short' | 's' | 'bytes' | 'Bps' | 'percentunit' | 'reqps' | 'ops';

/** A query with a line for each series that it returns. */
export interface Query {
  /** PromQL. `$rate` stands for the interval of rates, `$of` for the matchers of the dashboard's variables. */
  readonly expr: string;
  /** The name of a line, with labels in braces, such as `{{instance}}`. */
  readonly legend: string;
}

/** A panel of a dashboard. */
export interface Panel {
  readonly title: string;
  /** The panel's description: what it shows, or how to interpret it. */
  readonly description: string;
  readonly unit: Unit;
  readonly queries: readonly Query[];
  /** `stat` shows only the last value. Default: lines over time. */
  readonly kind?: 'stat';
  /** Whether it may stay 0 in tests, because it shows a problem that they can't cause. */
  readonly mayBeZero?: true;
}

/** A section of a dashboard, with a heading. */
export interface Row {
  readonly title: string;
  readonly panels: readonly Panel[];
}

/** A dashboard, which {@link toGrafana} converts to Grafana's JSON model. */
export interface Dashboard {
  readonly uid: string;
  readonly title: string;
  readonly description: string;
  /** The dashboard's variables. `$of` stands for their matchers. */
  readonly variables: readonly Variable[];
  readonly rows: readonly Row[];
}

/** A dashboard variable that selects values of a label. */
export interface Variable {
  readonly label: string;
  /** A metric that has the label. */
  readonly metric: string;
  /** Whether several values can be selected. If so, the default is all. */
  readonly many: boolean;
}

/** Selects clusters. A cluster is a job in Prometheus, on Kubernetes together with its namespace. */
export const CLUSTER: readonly Variable[] = [
  { label: 'namespace', metric: 'agenthub_shards_owned', many: true },
  { label: 'job', metric: 'agenthub_shards_owned', many: true },
];

/** The legend for a line per broker. A pod with several processes has one line for each. */
export const BROKER = '{{instance}} {{worker}}';

/** A time series panel. */
export function timeSeries(title: string, unit: Unit, description: string, ...queries: Query[]): Panel {
  return { title, unit, description, queries };
}

/** A panel with a single number. */
export function stat(title: string, unit: Unit, description: string, expr: string): Panel {
  return { title, unit, description, queries: [{ expr, legend: title }], kind: 'stat' };
}

/** The same panel, marked as one that may stay 0 in tests. */
export function mayBeZero(panel: Panel): Panel {
  return { ...panel, mayBeZero: true };
}

/** The median and the 99th percentile of a histogram. */
export function percentiles(metric: string, by = ''): Query[] {
  const labels = by === '' ? 'le' : `le, ${by}`;
  const suffix = by === '' ? '' : ` {{${by}}}`;
  return [0.5, 0.99].map((quantile) => ({
    expr: `histogram_quantile(${quantile}, sum by (${labels}) (rate(${metric}_bucket{$of}[$rate])))`,
    legend: `p${quantile * 100}${suffix}`,
  }));
}

/** The PromQL of a query, with its placeholders replaced. */
export function expandQuery({ expr }: Query, of: string, rate: string): string {
  return expr
    .replaceAll(/\{\$of(,?)([^}]*)\}/g, (_, comma: string, more: string) => {
      const all = [of, more].filter((each) => each !== '').join(comma === '' ? '' : ',');
      return all === '' ? '' : `{${all}}`;
    })
    .replaceAll('$rate', rate);
}

const PANEL = { stat: { w: 6, h: 4 }, lines: { w: 12, h: 8 } } as const;
const WIDTH = 24;

/** A dashboard in the format that Grafana imports. */
export function toGrafana({ uid, title, description, variables, rows }: Dashboard): object {
  const of = variables.map(({ label }) => `${label}=~"$${label}"`).join(',');
  const panels: object[] = [];
  let id = 0;
  let y = 0;
  for (const row of rows) {
    panels.push({ id: ++id, type: 'row', title: row.title, gridPos: { x: 0, y: y++, w: WIDTH, h: 1 } });
    let x = 0;
    let height = 0;
    for (const panel of row.panels) {
      const { w, h } = PANEL[panel.kind ?? 'lines'];
      if (x + w > WIDTH) {
        x = 0;
        y += height;
        height = 0;
      }
      panels.push(panelOf(panel, ++id, of, { x, y, w, h }));
      x += w;
      height = Math.max(height, h);
    }
    y += height;
  }
  return {
    uid,
    title,
    description,
    tags: ['agenthub'],
    schemaVersion: 39,
    version: 1,
    editable: true,
    graphTooltip: 1,
    refresh: '30s',
    time: { from: 'now-1h', to: 'now' },
    templating: { list: [DATASOURCE, ...variables.map(variableOf)] },
    links: [
      {
        type: 'dashboards',
        title: 'AgentHub',
        tags: ['agenthub'],
        asDropdown: true,
        keepTime: true,
        includeVars: true,
      },
    ],
    panels,
  };
}

const SOURCE = { type: 'prometheus', uid: '${datasource}' } as const;
const DATASOURCE = { name: 'datasource', type: 'datasource', query: 'prometheus', label: 'Prometheus' };

function variableOf({ label, metric, many }: Variable): object {
  const query = `label_values(${metric}, ${label})`;
  return {
    name: label,
    label,
    type: 'query',
    datasource: SOURCE,
    query: { query, refId: label },
    definition: query,
    refresh: 2,
    sort: 1,
    multi: many,
    includeAll: many,
    // Without Kubernetes there is no label `namespace`, which `.*` matches, too.
    ...(many ? { allValue: '.*', current: { text: 'All', value: '$__all' } } : {}),
  };
}

function panelOf(
  { title, description, unit, kind, queries }: Panel,
  id: number,
  of: string,
  gridPos: object,
): object {
  return {
    id,
    type: kind ?? 'timeseries',
    title,
    description,
    datasource: SOURCE,
    gridPos,
    fieldConfig: {
      defaults: {
        unit,
        min: 0,
        ...(kind === 'stat' ? {} : { custom: { fillOpacity: 10, showPoints: 'never', lineWidth: 1 } }),
      },
      overrides: [],
    },
    options:
      kind === 'stat'
        ? { reduceOptions: { calcs: ['lastNotNull'] }, graphMode: 'area', colorMode: 'value' }
        : { legend: { displayMode: 'list', placement: 'bottom' }, tooltip: { mode: 'multi', sort: 'desc' } },
    targets: queries.map((query, index) => ({
      refId: String.fromCharCode(65 + index),
      datasource: SOURCE,
      expr: expandQuery(query, of, '$__rate_interval'),
      legendFormat: query.legend,
    })),
  };
}
