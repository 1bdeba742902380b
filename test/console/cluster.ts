import { expect, test } from '@jest/globals';
import { TestCluster } from '../support/brokers/cluster.ts';
import { until } from '../support/inbox.ts';
import { NatsServer } from '../support/nats/server.ts';
import type { ConsoleFixture } from './support/fixture.ts';
import { consoleFixture, fixedHttpPorts } from './support/fixture.ts';
import { Namespace } from './support/namespace.ts';
import { confirm, expectText, expectTexts, named, press, rowsOf, visit } from './support/page.ts';

/** The screen Cluster. */
export function testCluster(fixture: ConsoleFixture): void {
  test('a broker can be drained, and the drain can be cancelled', async () => {
    const count = fixture.brokers.brokers.length;
    const admin = new Namespace('default', fixture.brokers);
    const { id } = (await admin.get('/v1/cluster')).brokers.at(-1);
    const expectBroker = (fields: object) =>
      admin.expectJson('/v1/cluster', {
        brokers: expect.arrayContaining([expect.objectContaining({ id, ...fields })]),
      });
    const page = await fixture.open('cluster', {}, { namespace: 'default' });
    const rows = rowsOf(page, 'Brokers');
    const row = rows.filter({ hasText: id });
    const shards = named(page, 'list', `Shards of ${id}`).getByRole('listitem');
    const share = Array(6 / count).fill(expect.stringMatching(/tasks?$/));
    await expectTexts(rows, Array(count).fill(expect.stringContaining('serving')));
    await expectTexts(shards, share);

    await press(row, 'Drain');
    await confirm(page, {
      title: `Drain ${id}?`,
      says: count === 1 ? 'No other broker can take over' : 'hands over 2 shards',
      verb: 'Drain',
      outcome: `Draining ${id}.`,
    });
    await expectBroker({ draining: true });
    await expectText(row, /draining|drained/);
    if (count > 1) {
      await expectBroker({ shards: 0 });
      await expectTexts(shards, []);
      await expectText(named(page, 'region', 'Moves'), /Shard \d moved to/);
      await expectTexts(
        named(page, 'region', 'NATS').getByText('connected', { exact: true }),
        Array(count).fill('connected'),
      );
    }

    await press(row, 'Cancel drain');
    await confirm(page, {
      title: `Cancel the drain of ${id}?`,
      verb: 'Cancel the drain',
      outcome: 'Cancelled the drain',
    });
    await expectBroker({ draining: false });
    await expectText(row, 'serving');
    await expectTexts(shards, share);
  });
}

/** The lost brokers of the screen Cluster, in a cluster of their own. */
export function testLostBrokers(): void {
  let cluster: TestCluster;
  let server: NatsServer;
  const fixture = consoleFixture(async (settings) => {
    server = await NatsServer.start();
    cluster = new TestCluster(server, settings);
    const near = await cluster.add({}, await fixedHttpPorts());
    return { brokers: [near], near, far: near, remove: () => cluster.remove().then(() => server.remove()) };
  });

  test('a killed broker moves to the lost brokers, with the time of its last heartbeat', async () => {
    const victim = await cluster.addProcess('victim');
    const page = await fixture.open('cluster', {}, { namespace: 'default' });
    const live = page.getByRole('table', { name: 'Brokers', exact: true }).getByText(/^victim-/);
    const lost = rowsOf(page, 'Lost brokers');
    await live.waitFor();
    await expectTexts(lost, []);

    await victim.end('SIGKILL');
    await expectText(lost, 'victim-', /\d:\d\d:\d\d/, 'ago');
    await expectTexts(live, []);
    await visit(page, 'overview');
    await expectText(named(page, 'region', 'Needs attention'), 'Brokers were lost', 'victim-');
  });

  test('without NATS, the overview says so, and what other brokers hold is unknown', async () => {
    await cluster.add();
    await until(() => cluster.served.join() === '3,3');
    const page = await fixture.open('overview', {}, { namespace: 'default' });
    await server.kill();
    try {
      await expectText(named(page, 'region', 'Needs attention'), 'NATS is unreachable');
      await expectText(named(page, 'list', 'Totals'), 'Queued or delayed unknown');
      await named(page, 'link', 'Show the cluster').first().click();
      const shards = named(page, 'list', `Shards of ${cluster.brokers[1]!.broker.id}`).getByRole('listitem');
      await expectTexts(shards, Array(3).fill(expect.stringContaining('no answer')));
      await expectText(rowsOf(page, 'Brokers'), 'cut off', 'not responding');
    } finally {
      await server.start();
    }
  });
}
