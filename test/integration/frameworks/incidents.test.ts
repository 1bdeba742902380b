/** Everyday incidents. Each one hits the agents of all adapters at once, with and without a default step retry. */
import type { ServerResponse } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { IS_FULL_FORM, longTest } from '../../support/full-form.ts';
import { until } from '../../support/inbox.ts';
import type { AgentRun, Plan } from '../../support/incidents/agent-run.ts';
import { createBrokers } from '../../support/incidents/brokers.ts';
import { GRACE_S, Site } from '../../support/incidents/site.ts';

const ADAPTERS =
  process.env['INCIDENT_ADAPTERS']?.split(',') ??
  (IS_FULL_FORM ? ['ai-sdk', 'pydantic-ai', 'openai-agents', 'langchain'] : ['ai-sdk', 'pydantic-ai']);
/** More than the attempts of a task times the tries of a step. */
const FAILURES = 5;
/** So many failing runs open the circuit breaker of their mailbox. */
const CROWD = 5;

jest.setTimeout(360_000);

const untilAll = (runs: AgentRun[], condition: (run: AgentRun) => boolean): Promise<void> =>
  until(() => runs.every((run) => run.hasEnded || condition(run)));

describe.each<1 | 3>(IS_FULL_FORM ? [1, 3] : [1])('on %d broker(s)', (brokerCount) => {
  let site: Site;

  beforeAll(() => (site = new Site(createBrokers(brokerCount), ADAPTERS)).start());
  afterAll(() => site.remove());

  /** Starts runs, and waits until the provider has paused in the middle of that call. */
  async function pausedIn(call: string, plan: Plan = {}) {
    const { promise, resolve: resume } = Promise.withResolvers<void>();
    const runs = site.run({ ...plan, faults: { [call]: () => ({ pause: () => promise }) } });
    await untilAll(runs, ({ paid }) => paid.includes(call));
    return { runs, resume };
  }

  /** Breaks two calls of each run once, when the reader has the first half of the call's text. */
  async function expectRepeatedAfter(breakStream: (response: ServerResponse) => void, plan: Plan = {}) {
    const faults: Plan['faults'] = {};
    for (const call of ['main0', 'main2'])
      faults[call] = ({ run, repeats, response }) => ({
        async pause() {
          if (repeats > 0) return;
          await untilAll([run], ({ stream }) => stream.text.includes(call));
          breakStream(response);
          await new Promise(() => {});
        },
      });
    await site.expectEnded(site.run({ ...plan, faults }), { paid: 'main0 main0 main1 main2 main2' });
  }

  test('a 503 postpones the runs without using attempts', async () => {
    const plan: Plan = { faults: { main1: ({ repeats }) => (repeats < FAILURES ? { status: 503 } : {}) } };
    await site.expectEnded(site.run(plan, IS_FULL_FORM ? CROWD : 1));
  });

  longTest(
    "after a 429, neither the client's retries nor the next delivery precede Retry-After",
    async () => {
      const refusal = { status: 429, headers: { 'retry-after': '1', 'x-should-retry': 'true' } };
      const refusedAt = new Map<AgentRun, number>();
      const early: string[] = [];
      const faults: Plan['faults'] = {
        main1({ run, repeats }) {
          // A slow machine only lengthens the pause.
          if (performance.now() - (refusedAt.get(run) ?? -Infinity) < 950) early.push(`${run.id} ${repeats}`);
          refusedAt.set(run, performance.now());
          return repeats < 2 * FAILURES ? refusal : {};
        },
      };
      await site.expectEnded(site.run({ retries: 1, faults }));
      expect(early).toEqual([]);
    },
  );

  longTest('refused connections postpone the runs', async () => {
    const { runs, resume } = await pausedIn('main0');
    site.refuseConnections();
    resume();
    await untilAll(runs, (run) => site.count('delivered', run) > FAILURES);
    await site.acceptConnections();
    await site.expectEnded(runs);
  });

  test('a cut stream is requested again', () => expectRepeatedAfter((response) => response.destroy()));

  longTest('a stream that ends early is requested again', () =>
    expectRepeatedAfter((response) => response.end()),
  );

  longTest('a stalled stream is requested again', () => expectRepeatedAfter(() => {}, { stallS: 5 }));

  longTest("one customer's bad key fails only the runs of that customer", async () => {
    const [refused, others] = [site.run({ key: 'bad' }, CROWD), site.run({})];
    const failure = { result: expect.stringContaining('refused'), attempts: expect.any(Number) };
    await site.expectEnded(refused, { ...failure, text: '', paid: '', lookUps: 0 });
    expect(refused.filter(({ requested }) => requested.length > 2).map(({ id }) => id)).toEqual([]);
    await site.expectEnded([...others, ...site.run({})]);
  });

  longTest('a deployment moves the runs between two steps, also those of a sub-agent', async () => {
    const undisturbed = site.run({ isNested: true });
    const [plain, nested] = await Promise.all([pausedIn('main1'), pausedIn('sub1', { isNested: true })]);
    await Promise.all(undisturbed.map(({ ended }) => ended));

    const exits = (await site.startWorkers()).map((worker) => worker.end('SIGTERM'));
    await site.untilReplicas(1);
    await sleep((GRACE_S / 2) * 1000);
    plain.resume();
    nested.resume();

    for (const { code, stderr } of await Promise.all(exits))
      expect([code, stderr.match(/.*the grace period has ended.*/g)]).toEqual([0, null]);
    await site.expectEnded(plain.runs);
    const paid = 'main0 sub0 sub1 sub2 main1 main2';
    for (const [index, run] of nested.runs.entries())
      await site.expectEnded([run], { paid, lookUps: 3, text: undisturbed[index]!.stream.text });
    for (const run of [...plain.runs, ...nested.runs])
      expect([run.id, site.count('delivered', run)]).toEqual([run.id, 2]);
  });

  longTest.each(brokerCount === 1 ? [1] : [1, 3])(
    'calls that end while %d broker(s) are down are kept',
    async (count) => {
      const { runs, resume } = await pausedIn('main1');
      const killed = [0, 1, 2].slice(0, count);
      await Promise.all(killed.map((index) => site.brokers.killBroker(index)));
      resume();
      if (count < brokerCount) await Promise.all(runs.map(({ ended }) => ended));
      await Promise.all(killed.map((index) => site.brokers.startBroker(index)));
      await site.expectEnded(runs);
    },
  );
});
