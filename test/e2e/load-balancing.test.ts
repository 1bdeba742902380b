import { afterAll, afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { connect } from '../../src/client/index.ts';
import { DEFAULT_POOL } from '../../src/core/placement/pools.ts';
import { NodeProcess } from '../../src/obs/process.ts';
import type { TestBroker } from '../support/brokers/broker.ts';
import { clusters } from '../support/brokers/cluster.ts';
import { LoadModel, loadOutcomes } from '../support/fixtures/load-model.ts';
import { until } from '../support/inbox.ts';
import { NatsServer } from '../support/nats/server.ts';

const PROMPT = 'p'.repeat(20_000);

describe('two saturated brokers', () => {
  const { start } = clusters();
  const hubs: Hub[] = [];
  let server: NatsServer;

  beforeAll(async () => {
    server = await NatsServer.start();
  });

  afterEach(async () => {
    jest.restoreAllMocks();
    await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
  });

  afterAll(() => server.remove());

  async function startSaturated() {
    // The brokers share this process, so their measurements would say nothing.
    jest.spyOn(NodeProcess.prototype, 'utilization').mockReturnValue(1);
    const settings = { shards: 4, cluster: { sessions: 'owner' }, session: { heartbeatMs: '500ms' } };
    const cluster = await start(server, 2, settings);
    await until(() => cluster.served.join() === '2,2');
    return cluster;
  }

  async function hubOf({ embedded }: TestBroker, agent?: string): Promise<Hub> {
    const hub = await connect({ address: `127.0.0.1:${embedded.grpcPort}`, ...(agent && { agent }) });
    hubs.push(hub);
    return hub;
  }

  /** The number of sessions at the broker that work on the capability. */
  function workersAt({ broker }: TestBroker, capability: string): number {
    return [...broker.sessions.values()].filter((session) =>
      [...session.bindings()].some(({ mailbox }) => mailbox.startsWith(`type:${capability}`)),
    ).length;
  }

  /** Sends requests to each capability until `isDone`, and checks every result. */
  async function requestUntil(hub: Hub, capabilities: string[], isDone: () => boolean): Promise<void> {
    const users = capabilities.map(async (capability) => {
      for (let number = 0; !isDone(); number++) {
        const result = await hub.request({ capability, payload: `${number} ${PROMPT}` });
        expect(result.text()).toBe(`${number}`);
      }
    });
    await Promise.all(users);
  }

  const answer = (task): string => task.text().split(' ')[0];

  test('one of two busy shards moves to the other broker, its worker follows, and every result arrives', async () => {
    const cluster = await startSaturated();
    const busy = cluster.ownerOf('reply:web')!;
    const idle = cluster.brokers.find((broker) => broker !== busy)!;
    const names = Array.from({ length: 26 }, (_, index) => `job-${(10 + index).toString(36)}`);
    const capabilities = busy.broker.owners.map(({ shard }) =>
      names.find((name) => busy.broker.shardOf(`type:${name}`) === shard)!,
    );
    for (const capability of capabilities) await (await hubOf(busy)).work({ capability }, answer);
    const hasMoved = (name: string): boolean =>
      cluster.ownerOf(`type:${name}`) === idle && workersAt(idle, name) === 1;
    await requestUntil(await hubOf(busy, 'web'), capabilities, () => capabilities.some(hasMoved));
    expect(capabilities.filter(hasMoved)).toHaveLength(1);
    expect(cluster.brokers.map(({ broker }) => broker.cluster.loadMoves).sort()).toEqual([0, 1]);
  }, 60_000);

  test('the workers of a split capability spread over both, and a shard with suggested tasks is reported', async () => {
    const cluster = await startSaturated();
    const [one, two] = cluster.brokers as [TestBroker, TestBroker];
    const rules = [{ pool: DEFAULT_POOL, taskTypes: 'ocr', spread: 4 }];
    await new Promise((done) =>
      one.broker.cluster.place({ version: 0, defaultPool: DEFAULT_POOL, rules }, done),
    );
    for (let count = 0; count < 4; count++) await (await hubOf(one)).work({ capability: 'ocr' }, answer);
    const suggested = () => two.broker.cluster.loadReport(one.broker.id)?.suggested ?? [];
    const isSpread = (): boolean => workersAt(one, 'ocr') === 2 && workersAt(two, 'ocr') === 2;
    await requestUntil(await hubOf(one, 'web'), ['ocr'], () => isSpread() && suggested().length > 0);
    expect(one.broker.owners.map(({ shard }) => shard)).toEqual(expect.arrayContaining([...suggested()]));
  }, 60_000);
});

describe('a hundred brokers', () => {
  test('no broker stays overloaded under skewed and shifting load, with fewer than two moves per broker', () => {
    const [light, ...busy] = loadOutcomes(100, 512);
    expect(light!.moves).toBe(0);
    for (const { name, busiest, served, moves } of busy) {
      const isRelieved = busiest.byCount > 1.5 && busiest.byLoad < 1 && served.byLoad > 0.99;
      expect({ name, isRelieved, hasFewMoves: moves < 200 }).toEqual({
        name,
        isRelieved: true,
        hasFewMoves: true,
      });
    }
  });

  test('a steady load with noisy reports causes no more moves once it is balanced', () => {
    const model = new LoadModel(100, 512);
    model.skew(0.55);
    model.run(300);
    const balancing = model.moves.length;
    model.run(900);
    expect(model.moves).toHaveLength(balancing);
  });
});
