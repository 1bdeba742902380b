/** How the lists of agents, cards and mailboxes show a worker that is set aside. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { agentLines } from '../../../src/frontend/mcp/replies/listings.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures } from '../../support/nats/fixtures.ts';

const { start } = clusters();
const nats = new NatsFixtures();
const dir = mkdtempSync(join(tmpdir(), 'agenthub-set-aside-'));
afterAll(() => rmSync(dir, { recursive: true }));

const MAILBOX = 'type:render';
const tokenOf = (user) => `the-secret-token-of-${user}`;
const addressOf = (broker) => `127.0.0.1:${broker.embedded.grpcPort}`;

function write(name, text) {
  writeFileSync(join(dir, name), text);
  return join(dir, name);
}

function authIn(namespace) {
  const line = (user) =>
    `${tokenOf(user)} ${user} ${namespace === 'default' ? '' : `namespace=${namespace}`}`;
  const policy = "rules: [{ who: ['token:lister'], admin: [listAgents, listMailboxes, stats] }]";
  return {
    adminTokensFile: write('admins', `${tokenOf('root')} root\n${line('admin')}`),
    tokensFile: write('tokens', line('lister')),
    policyFile: write('policy.yaml', policy),
  };
}

test.each([
  ['acme', 1],
  ['default', 4],
])(
  'in the namespace %s with %i partitions, every broker shows a worker that is set aside to readers of its mailbox',
  async (namespace, spread) => {
    const settings = { shards: 4, auth: authIn(namespace), delivery: { backoffInitialMs: '1ms' } };
    const { brokers } = await start(await nats.server(), 2, settings);
    const rules = [{ pool: 'default', match: { case: 'taskTypes', value: 'render' }, spread }];
    await brokers[0].call(
      Admin.method.setPlacement,
      { rules },
      { authorization: `Bearer ${tokenOf('root')}` },
    );

    // Each broker has a worker that fails, so one of them is not at the owner of the mailbox.
    const hubOf = (broker, agent) =>
      connect({ address: addressOf(broker), token: tokenOf('admin'), agent, env: {}, logger: false });
    await using first = await hubOf(brokers[0], 'broken-0');
    await using second = await hubOf(brokers[1], 'broken-1');
    await using healthy = await hubOf(brokers[0], 'healthy');
    for (const hub of [first, second]) await hub.work(MAILBOX, () => Promise.reject(new Error('no GPU')));
    await first.work('type:other', () => 'done');
    await healthy.work(MAILBOX, () => 'done', { description: 'Renders' });

    const shown = async (broker, user) => {
      const headers = { authorization: `Bearer ${tokenOf(user)}` };
      const http = new HttpClient(broker.embedded.httpPort, { headers });
      const [{ agents }, { cards }, { mailboxes }] = await Promise.all(
        ['agents', 'cards', 'mailboxes'].map(async (list) => (await http.get(`/v1/${list}`)).json),
      );
      return {
        agents: agents.filter(({ setAside }) => setAside).map(({ agent }) => agent),
        cards: cards.map(({ setAsideWorkers }) => setAsideWorkers),
        mailbox: Math.max(...mailboxes.map(({ setAsideWorkers = 0 }) => setAsideWorkers)),
      };
    };
    expect(await shown(brokers[0], 'admin')).toEqual({ agents: [], cards: [undefined], mailbox: 0 });
    let sent = 0;
    await until(async () => {
      // Without an id of its own, a task would stay in the partitions of the publisher's broker.
      await healthy.request({ to: MAILBOX, id: `t${sent++}`, maxAttempts: 10 });
      return (await shown(brokers[0], 'admin')).mailbox === 2;
    });

    const agents = ['broken-0', 'broken-1'].flatMap((agent) => Array(spread).fill(agent));
    for (const broker of brokers) {
      expect(await shown(broker, 'admin')).toEqual({ agents, cards: [2], mailbox: 2 });
      expect(await shown(broker, 'lister')).toEqual({ agents: [], cards: [undefined], mailbox: 0 });
    }
    const httpOf = (user) =>
      new HttpClient(brokers[1].embedded.httpPort, { headers: { authorization: `Bearer ${tokenOf(user)}` } });
    const overviewOf = async (user) =>
      JSON.stringify((await httpOf(user).get('/v1/overview')).json.attention.setAside);
    await until(async () => (await overviewOf('admin')).includes('no GPU'));
    expect(await overviewOf('lister')).not.toMatch(/errors|no GPU/);

    const run = async (...args) =>
      (
        await new TestTerminal({ AGENTHUB_CLIENT_TOKEN: tokenOf('admin') }).run(
          '--broker',
          addressOf(brokers[1]),
          ...args,
        )
      ).stdout;
    const tables = await run('agents');
    expect(tables).toMatch(/^broken-0 +type:render\S* +worker \(set aside\) /m);
    expect(tables).not.toMatch(/^healthy.*set aside/m);
    expect(tables).toMatch(/^type:render +online, 2 set aside /m);
    expect(JSON.parse(await run('agents', 'broken-1', '-o', 'json'))).toContainEqual(
      expect.objectContaining({ setAside: true }),
    );

    const listing = (await agentLines(healthy)).join('\n');
    expect(listing).toMatch(/^type:render\S* \(\d+ free, \d+ busy, \d+ set aside\)$/m);
    expect(listing).not.toMatch(/^type:other.*set aside/m);
    if (spread === 1) expect(listing).toContain('type:render (1 free, 0 busy, 2 set aside)');

    // A broker that fails this call must not fail the list.
    expect(brokers[0].broker.router.options.peers.handlers.delete('ListSetAside')).toBe(true);
    expect(await run('agents')).toMatch(/^healthy /m);
  },
);
