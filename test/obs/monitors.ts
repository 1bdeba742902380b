import { readFileSync } from 'node:fs';
import type { Job } from '../support/obs/prometheus.ts';

const POD_MONITOR = `${import.meta.dirname}/../../charts/agenthub/templates/monitoring.yaml`;

/** The job that the Prometheus Operator derives from the ServiceMonitor of a BrokerCluster. */
export function serviceMonitorJob(
  namespace: string,
  service: string,
  pods: readonly (readonly [pod: string, address: string])[],
): Job {
  return {
    job_name: `serviceMonitor/${namespace}/${service}`,
    static_configs: pods.map(([pod, address]) => ({
      targets: [address],
      labels: { job: service, namespace, service, pod, container: 'broker', endpoint: 'http' },
    })),
  };
}

/** The job that the Prometheus Operator derives from the chart's PodMonitor, for an operator in a namespace of its own. */
export function podMonitorJob(address: string): Job {
  return {
    job_name: 'operator',
    honor_labels: readFileSync(POD_MONITOR, 'utf8').includes('honorLabels: true'),
    static_configs: [{ targets: [address], labels: { namespace: 'operators', pod: 'operator-0' } }],
  };
}

/** A job outside Kubernetes, whose targets have only the labels `job` and `instance`. */
export function plainJob(name: string, targets: readonly string[]): Job {
  return { job_name: name, static_configs: [{ targets }] };
}
