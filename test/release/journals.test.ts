/** The short form of test/e2e/release-journals.test.ts and of the journals in test/e2e/release-upgrade.test.ts. */
import { afterAll, beforeAll, describe, jest, test } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { freePort } from '../support/network/ports.ts';
import { AGENTS, expectAgentToContinue } from './journals/adapters.ts';
import type { Order } from './journals/order.ts';
import type { Program } from './journals/shop.ts';
import { PROGRAMS, Shop } from './journals/shop.ts';
import type { BrokerProcess } from './sandbox.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import { CURRENT, REPLAY_1_RELEASE as release } from './versions.ts';

jest.setTimeout(TIMEOUT_MS);

describe(`the unfinished journals of ${release.name}`, () => {
  const sandbox = new Sandbox();
  const begun = new Map<Program, { shop: Shop; orders: Order[] }>();
  let broker: BrokerProcess;
  let requester: Hub;

  beforeAll(async () => {
    const flags = ['--grpc-port', `${await freePort()}`, '--session-grace-ms', '100ms'];
    const released = await sandbox.serve(release.cli, ...flags);
    requester = await release.connect(released.grpc, 'requester');
    const begin = async (program: Program): Promise<void> => {
      const shop = await Shop.open(sandbox, program, release);
      const orders = shop.orders(requester);
      await shop.begin(release, released, orders);
      begun.set(program, { shop, orders });
    };
    await Promise.all(PROGRAMS.map(begin));
    await released.stop('SIGTERM');
    broker = await sandbox.serve(CURRENT.cli, ...flags);
  });

  afterAll(() => requester.close({ graceMs: 0 }));

  test.each(PROGRAMS)('keep the order, the ids and the keys of concurrent branches in %s', (program) => {
    const { shop, orders } = begun.get(program)!;
    return shop.expectOldJournalsToEnd(CURRENT, broker, orders);
  });

  test.each(AGENTS)('continue in the tool that was cut off, with its key, in $file', (agent) =>
    expectAgentToContinue(release, broker, agent, ['refunds']),
  );
});
