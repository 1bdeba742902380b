import {
  DatasourceVariableBuilder,
  QueryVariableBuilder,
  VariableRefresh,
  VariableSort,
} from '@grafana/grafana-foundation-sdk/dashboard';
import { BROKER_METRIC, CLUSTER, withBroker } from './queries.ts';

/** The data source that {@link datasourceVariable} selects. */
export const DATASOURCE = { type: 'prometheus', uid: '${datasource}' } as const;

/** Selects a Prometheus. Without `current`, Grafana would start with the first one instead of its default one. */
export function datasourceVariable(): DatasourceVariableBuilder {
  return new DatasourceVariableBuilder('datasource')
    .label('Prometheus')
    .type(DATASOURCE.type)
    .current({ text: 'default', value: 'default' });
}

/** Selects among the Kubernetes namespaces of a metric. */
export function namespaceVariable(metric: string): QueryVariableBuilder {
  return labelVariable('namespace', metric).label('Kubernetes namespace');
}

/** The variables of the matchers {@link CLUSTER}. */
export function clusterVariables(): QueryVariableBuilder[] {
  return [
    namespaceVariable(BROKER_METRIC),
    labelVariable('job', `${BROKER_METRIC}{namespace=~"$namespace"}`).label('Job'),
  ];
}

/** `$instance`: the pod name or address of one of the brokers that ran during the dashboard's time range. */
export function brokerVariable(): QueryVariableBuilder {
  const brokers = withBroker(`last_over_time(${BROKER_METRIC}{${CLUSTER}}[$__range])`);
  return queryVariable('instance', `query_result(count by (broker) (${brokers}))`)
    .label('Broker')
    .regex('/broker="([^"]+)"/');
}

/** The default is `.*`, which also matches series without the label, such as `namespace` outside Kubernetes. */
function labelVariable(label: string, selector: string): QueryVariableBuilder {
  return queryVariable(label, `label_values(${selector}, ${label})`)
    .multi(true)
    .includeAll(true)
    .allValue('.*')
    .current({ text: 'All', value: '$__all' });
}

function queryVariable(name: string, query: string): QueryVariableBuilder {
  return new QueryVariableBuilder(name)
    .datasource(DATASOURCE)
    .query({ query, refId: name })
    .definition(query)
    .refresh(VariableRefresh.OnTimeRangeChanged)
    .sort(VariableSort.AlphabeticalAsc);
}
