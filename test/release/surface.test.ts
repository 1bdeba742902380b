import { describe, expect, test } from '@jest/globals';
import type { BrokerProcess } from './sandbox.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import * as surface from './surface.ts';
import type { Version } from './versions.ts';
import { CURRENT, RELEASES } from './versions.ts';

test.each([
  ['command and flag', surface.commands],
  ['configuration key and environment variable', surface.configuration],
  ['metric name and label', surface.declaredMetrics],
  ['chart value', surface.chartValues],
  ['CRD field', surface.crdFields],
])(
  'every %s of every release still exists',
  async (_kind, facts) => {
    const current = await facts(CURRENT);
    for (const release of RELEASES)
      expect([release.name, surface.removed(await facts(release), current)]).toEqual([release.name, []]);
  },
  TIMEOUT_MS,
);

describe.each(RELEASES)('the public surface of $name', (release) => {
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
        ...(release.level >= 3 ? await surface.httpApi(broker) : []),
        ...(await surface.exportedMetrics(broker)),
      ];
      const expected = await facts(released);
      expect(expected).toEqual(
        expect.arrayContaining(['POST /drain', 'agenthub_tasks_total has the label status']),
      );
      expect(surface.removed(expected, await facts(current))).toEqual([]);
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
});

/** Starts a broker, and completes one task on it, because series with labels appear only then. */
async function usedBroker(sandbox: Sandbox, version: Version): Promise<BrokerProcess> {
  const broker = await sandbox.serve(version.cli, '--data-log', 'memory');
  await using hub = await CURRENT.connect(broker.grpc, 'echo');
  await hub.work('echo', (task) => task.text());
  await hub.request({ to: 'echo', type: 'echo' });
  return broker;
}
