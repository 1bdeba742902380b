import type { Alert, Select } from './alerts/alert.ts';
import { BROKER_ALERTS } from './alerts/brokers.ts';
import { OPERATOR_ALERTS } from './alerts/operator.ts';

/** All alerts. The chart's rules, the operator's PrometheusRules and their tests are generated from this list. */
export const ALERTS: readonly Alert[] = [...BROKER_ALERTS, ...OPERATOR_ALERTS];

/** A rule in the format of Prometheus. */
export interface AlertRule {
  readonly alert: string;
  readonly expr: string;
  readonly for: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly annotations: Readonly<Record<string, string>>;
}

/** Options of {@link alertRules}. */
export interface RulesOptions {
  readonly about?: Alert['about'];
  /** Matchers for every selector, such as `namespace="agents"`. */
  readonly within?: string;
  /** Matchers for `up` only, a metric that every target of Prometheus has. */
  readonly targets?: string;
  readonly labels?: Readonly<Record<string, string>>;
}

/** The rules for all alerts, or for those with one subject. */
export function alertRules({
  about,
  within = '',
  targets = '',
  labels = {},
}: RulesOptions = {}): readonly AlertRule[] {
  const select: Select = (metric, matchers = '') => {
    const all = [within, metric === 'up' ? targets : '', matchers].filter((each) => each !== '');
    return all.length === 0 ? metric : `${metric}{${all.join(',')}}`;
  };
  return ALERTS.filter((alert) => about === undefined || alert.about === about).map((alert) => ({
    alert: alert.alert,
    expr: alert.expr(select),
    for: alert.for,
    labels: { severity: alert.severity, ...labels },
    annotations: {
      summary: alert.summary,
      description: alert.description,
      // Not `runbook_url`, which Grafana and Alertmanager turn into a link: the manual has no public address.
      runbook: `docs/runbook.md#${alert.alert.toLowerCase()}`,
    },
  }));
}
