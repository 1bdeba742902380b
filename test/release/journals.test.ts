/** The short form of test/e2e/release-journals.test.ts and of the journals in test/e2e/release-upgrade.test.ts. */
import { afterAll, beforeAll, describe, jest, test } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { casesOf } from '../support/full-form.ts';
import { freePort } from '../support/network/ports.ts';
import { expectAgentToContinue } from './journals/adapters.ts';
import type { Agent } from './journals/agent-site.ts';
import { AGENTS, STATEFUL_AGENTS } from './journals/agent-site.ts';
import { CHAT_LANGUAGES, Chats } from './journals/chats.ts';
import { expectNoReplayWarning } from './journals/checks.ts';
import type { Order } from './journals/order.ts';
import type { Program } from './journals/shop.ts';
import { PROGRAMS, Shop } from './journals/shop.ts';
import type { BrokerProcess } from './sandbox.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import type { Release } from './versions.ts';
import { CURRENT, REPLAY_1_RELEASE, testedReleases } from './versions.ts';

jest.setTimeout(TIMEOUT_MS);

/** A framework in Python needs seconds to start, so the short form has each of them in only one test. */
const shortWith = (agents: readonly Agent[], ...names: string[]): Agent[] =>
  casesOf(agents, ({ name, environment }) => environment === undefined || names.includes(name));

/** Before the tests, begins the orders of each program and the `chats` on a broker of the release, and upgrades that broker. */
function upgradeFrom(release: Release, chats = new Map<(typeof CHAT_LANGUAGES)[number], Chats>()) {
  const sandbox = new Sandbox();
  const upgraded = { begun: new Map() } as {
    begun: Map<Program, { shop: Shop; orders: Order[] }>;
    broker: BrokerProcess;
    requester: Hub;
  };

  beforeAll(async () => {
    const flags = ['--grpc-port', `${await freePort()}`, '--session-grace-ms', '100ms'];
    const released = await sandbox.serve(release.cli, ...flags);
    upgraded.requester = await release.connect(released.grpc, 'requester');
    const begin = async (program: Program): Promise<void> => {
      const shop = await Shop.open(sandbox, program, release);
      const orders = shop.orders(upgraded.requester);
      await shop.begin(release, released, orders);
      upgraded.begun.set(program, { shop, orders });
    };
    await Promise.all([
      ...PROGRAMS.map(begin),
      ...Array.from(chats, ([language, each]) => each.begin(sandbox, released, language)),
    ]);
    await released.stop('SIGTERM');
    // From release 0.5.0 on, only clerks may approve the refund of the examples.
    upgraded.broker = await sandbox.serve(CURRENT.cli, ...flags, '--auth-local-groups', 'clerks');
  });

  afterAll(() => upgraded.requester.close({ graceMs: 0 }));
  return upgraded;
}

// No later release writes this format, so CI needs this release too.
describe(`the unfinished journals of ${REPLAY_1_RELEASE.name}`, () => {
  const upgraded = upgradeFrom(REPLAY_1_RELEASE);

  test.each(PROGRAMS)('keep the order, the ids and the keys of concurrent branches in %s', (program) => {
    const { shop, orders } = upgraded.begun.get(program)!;
    return shop.expectOldJournalsToEnd(CURRENT, upgraded.broker, orders);
  });

  test.each(shortWith(AGENTS, 'LangGraph'))(
    'continue in the tool that was cut off, with its key, in $name',
    (agent) => expectAgentToContinue(REPLAY_1_RELEASE, upgraded.broker, agent, ['refunds']),
  );
});

describe.each(testedReleases(5))('the unfinished journals of $name', (release) => {
  const chats = new Map(
    CHAT_LANGUAGES.map((language) => [language, new Chats(release, `${language}-chats`)]),
  );
  const upgraded = upgradeFrom(release, chats);

  test.each(PROGRAMS)(
    'keep the order, the ids and the keys of concurrent branches in %s',
    async (program) => {
      const { shop, orders } = upgraded.begun.get(program)!;
      await shop.expectNewJournalsToEnd(upgraded.broker, orders);
      await shop.expectReleasedSteps(upgraded.broker, orders);
      for (const order of orders) await expectNoReplayWarning(upgraded.requester, order);
    },
  );

  test.each(CHAT_LANGUAGES)(
    'continue in chats with parts, whose stored turns read the same, in %s',
    (language) => chats.get(language)!.expectToContinue(upgraded.broker, language),
  );

  // Deep Agents uses the steps of LangChain, and starts slowly.
  const stateful = STATEFUL_AGENTS.filter(({ name }) => name !== 'Deep Agents');
  test.each(shortWith(stateful, 'OpenAI Agents', 'LangChain'))(
    'continue in the approved tool that was cut off, with its key and the declared state, in $name',
    (agent) => expectAgentToContinue(release, upgraded.broker, agent, ['refunds']),
  );

  test.each(shortWith(AGENTS, 'Pydantic AI'))(
    'leave readers no half answer of the unchanged example for $name',
    (agent) => expectAgentToContinue(release, upgraded.broker, agent, ['decide']),
  );
});
