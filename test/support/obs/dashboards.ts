import { globSync, readFileSync } from 'node:fs';
import type { Panel } from '@grafana/grafana-foundation-sdk/dashboard';
import type { Dataquery } from '@grafana/grafana-foundation-sdk/prometheus';
import type { Dashboard } from '../../../tools/dashboards/dashboard.ts';

/** The dashboards as the chart ships them. */
export const DASHBOARDS = globSync(`${import.meta.dirname}/../../../charts/agenthub/dashboards/*.json`)
  .toSorted()
  .map((file) => JSON.parse(readFileSync(file, 'utf8')) as Dashboard);

/** The dashboard with the uid `agenthub-<name>`. */
export function dashboardNamed(name: string): Dashboard {
  return DASHBOARDS.find(({ uid }) => uid === `agenthub-${name}`)!;
}

/** The panels of a dashboard, without the headings of its rows. */
export function panelsOf({ panels = [] }: Dashboard): Panel[] {
  return panels.filter(({ type }) => type !== 'row');
}

/** A panel of the dashboard with the uid `agenthub-<dashboard>`. Throws if there is none with this title. */
export function panelNamed(dashboard: string, title: string): Panel {
  const panel = panelsOf(dashboardNamed(dashboard)).find((each) => each.title === title);
  if (panel === undefined) throw new Error(`the dashboard ${dashboard} has no panel "${title}"`);
  return panel;
}

/** The queries of a panel. */
export function queriesOf({ targets = [] }: Panel): Dataquery[] {
  return targets as Dataquery[];
}
