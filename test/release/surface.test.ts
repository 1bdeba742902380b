import { globSync } from 'node:fs';
import { describe, expect, test } from '@jest/globals';
import type { BrokerProcess } from './sandbox.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import * as surface from './surface.ts';
import type { Version } from './versions.ts';
import { CURRENT, LAST_RELEASE as release } from './versions.ts';

/** The changelog has an upgrade step for each of these. */
const REMOVED =
  /maxResetsPerSecond|maxPingsPerSecond|penaltyMs|--grpc-(max-(resets|pings)-per-second|penalty-ms)|--a2a-separate-contexts|Throttle\.warnings|placement has \.warnings/;

test.each([
  ['command and flag', surface.commands],
  ['configuration key and environment variable', surface.configuration],
  ['metric name and label', surface.declaredMetrics],
  ['chart value', surface.chartValues],
  ['CRD field', surface.crdFields],
])(
  'every released %s still exists',
  async (_kind, facts) => {
    const removed = surface.removed(await facts(release), await facts(CURRENT));
    expect(removed.filter((fact) => !REMOVED.test(fact))).toEqual([]);
  },
  TIMEOUT_MS,
);

describe(`the public surface of ${release.name}`, () => {
  test(
    'a running broker still serves every HTTP route, and exports every metric series',
    async () => {
      await using sandbox = new Sandbox();
      const [released, current] = await Promise.all([
        usedBroker(sandbox, release),
        usedBroker(sandbox, CURRENT),
      ]);
      const paths = await surface.httpPaths(released);
      const facts = async (broker: BrokerProcess): Promise<string[]> => [
        ...(await surface.httpRoutes(broker, paths)),
        ...(await surface.httpApi(broker)),
        ...(await surface.exportedMetrics(broker)),
      ];
      const expected = await facts(released);
      expect(expected).toEqual(
        expect.arrayContaining(['POST /drain', 'agenthub_tasks_total has the label status']),
      );
      const removed = surface.removed(expected, await facts(current));
      expect(removed.filter((fact) => !REMOVED.test(fact))).toEqual([]);
    },
    TIMEOUT_MS,
  );

  test('buf finds no breaking change in the protobuf contracts', async () => {
    await using sandbox = new Sandbox();
    const buf = CURRENT.path('node_modules/.bin/buf');
    expect(
      await sandbox.run(buf, 'breaking', CURRENT.path('proto'), '--against', release.path('proto')),
    ).toBe('');
  });

  test('every runbook URL in its alerts leads to a section', () => {
    const urls = globSync('charts/agenthub/alerts/*.yaml', { cwd: release.path() }).flatMap(
      (file) => release.read(file).match(/(?<=runbook(?:_url)?: )\S+/g) ?? [],
    );
    expect(urls).not.toEqual([]);
    expect(urls.filter((url) => !leadsToSection(url))).toEqual([]);
  });
});

/** The heading of an alert is one word, so its anchor is that word in lower case. */
function leadsToSection(url: string): boolean {
  const [page = '', anchor = ''] = url.split('#');
  return CURRENT.read(page).toLowerCase().includes(`\n## ${anchor}\n`);
}

/** Starts a broker, and completes one task on it, because series with labels appear only then. */
async function usedBroker(sandbox: Sandbox, version: Version): Promise<BrokerProcess> {
  const broker = await sandbox.serve(version.cli, '--data-log', 'memory');
  await using hub = await CURRENT.connect(broker.grpc, 'echo');
  await hub.work('echo', (task) => task.text());
  await hub.request({ to: 'echo', type: 'echo' });
  return broker;
}
