import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { CURRENT, LAST_RELEASE } from '../release/versions.ts';
import { IS_FULL_FORM, longTest } from '../support/full-form.ts';
import { until } from '../support/inbox.ts';
import type { Fleet } from './overload/fleets.ts';
import { GoFleet, TypeScriptFleet } from './overload/fleets.ts';
import { Line, longMailbox } from './overload/protocol.ts';
import { SlowCluster } from './overload/slow-cluster.ts';

const SDKS = [CURRENT, LAST_RELEASE];
const AGENTS_PER_SDK = Math.ceil((IS_FULL_FORM ? 180 : 120) / SDKS.length);
const GO_AGENTS = 60;
const PAUSE_MS = 10_000;
const TIMEOUT_MS = 540_000;
/** The worker that is killed together with the fault. */
const VICTIM = 'victim';

const builds = mkdtempSync(join(tmpdir(), 'agenthub-builds-'));
afterAll(() => rmSync(builds, { recursive: true }));

test(
  'when one of two saturated brokers is killed, only the task of a dead worker moves, and all requests are answered',
  () => survive(['b0'], ({ brokers }) => brokers[0]!.end('SIGKILL')),
  TIMEOUT_MS,
);

longTest(
  'when a saturated broker is paused, only the task of a dead worker moves, and all requests are answered',
  () =>
    survive(['b0'], async ({ brokers }) => {
      brokers[0]!.signal('SIGSTOP');
      await sleep(PAUSE_MS);
      brokers[0]!.signal('SIGCONT');
    }),
  TIMEOUT_MS,
);

longTest(
  'in a rolling update of saturated brokers, only the task of a dead worker moves, and all requests are answered',
  () =>
    survive([], async (cluster) => {
      for (const [index, broker] of cluster.brokers.entries()) {
        expect(await broker.end('SIGTERM')).toMatchObject({ code: 0 });
        await cluster.startBroker(index);
      }
    }),
  TIMEOUT_MS,
);

/**
 * Saturates a cluster with the requests of agents that also hold long tasks, and injects a fault. An idle rival works on
 * the mailboxes of all long tasks, and so gets each task that its agent loses.
 *
 * @param dead the brokers that must be declared dead, once each
 */
async function survive(
  dead: readonly string[],
  inject: (cluster: SlowCluster) => Promise<unknown>,
): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const cluster = stack.use(new SlowCluster());
  const own = <T extends Fleet>(fleet: T): T =>
    stack.adopt(fleet, async () => void (await fleet.end('SIGKILL')));
  await cluster.start();

  const groups = SDKS.map((_, sdk) =>
    Array.from({ length: AGENTS_PER_SDK }, (_name, index) => `sdk${sdk}-${index}`),
  );
  const agents = groups.flat();
  const holders = groups.map((names, sdk) =>
    own(new TypeScriptFleet(cluster, SDKS[sdk]!, { names, recipients: agents })),
  );
  const victim = own(new TypeScriptFleet(cluster, CURRENT, { names: [VICTIM], recipients: [] }));
  await Promise.all([...holders, victim].map((fleet) => fleet.waitForOutput(Line.ready)));
  const starts = (): string[] => holders.flatMap((fleet) => fleet.starts).sort();

  const hub = await connect({ address: cluster.addresses.join(), env: cluster.clientEnv, logger: false });
  stack.defer(() => hub.close({ graceMs: 0 }));
  const finishers = new Map<string, unknown>();
  for (const agent of [...agents, VICTIM]) {
    void hub.request({ to: longMailbox(agent) }).then(
      (result) => finishers.set(agent, result.text()),
      (error: unknown) => finishers.set(agent, error),
    );
  }
  await until(() => starts().length >= agents.length && victim.starts.length > 0);
  const taken: string[] = [];
  const takeOver = (agent: string) => (): string => {
    taken.push(agent);
    return 'rival';
  };
  await Promise.all([...agents, VICTIM].map((agent) => hub.work(longMailbox(agent), takeOver(agent))));

  const fleets = [
    ...holders,
    ...(IS_FULL_FORM ? [own(await GoFleet.start(cluster, GO_AGENTS, builds))] : []),
  ];
  await Promise.all(fleets.map((fleet) => fleet.waitForOutput(Line.ready)));
  const problems = (): string[] => [
    ...fleets.flatMap((fleet) => fleet.problems),
    ...taken.filter((agent) => agent !== VICTIM).map((agent) => `the rival got the long task of ${agent}`),
    ...cluster.declaredDead().flatMap((name) => (dead.includes(name) ? [] : `${name} was declared dead`)),
  ];
  /** Fails at the first problem, because the condition may then never hold. */
  const waitFor = async (...conditions: (() => boolean)[]): Promise<void> => {
    await until(() => problems().length > 0 || conditions.every((holds) => holds()));
    expect(problems()).toEqual([]);
  };
  const allAreAnswered = (): Promise<void> => waitFor(...fleets.map((fleet) => fleet.nextRound()));

  await allAreAnswered();
  await allAreAnswered();
  expect({ taken, dead: cluster.declaredDead() }).toEqual({ taken: [], dead: [] });

  await Promise.all([victim.end('SIGKILL'), inject(cluster)]);
  await allAreAnswered();
  await waitFor(() => finishers.has(VICTIM));
  await allAreAnswered();

  for (const fleet of holders) fleet.signal('SIGALRM');
  await waitFor(
    () => holders.every(({ stdout }) => stdout.includes(Line.finished)),
    () => finishers.size > agents.length,
  );
  expect(finishers).toEqual(new Map([...agents.map((agent) => [agent, agent] as const), [VICTIM, 'rival']]));
  expect(starts()).toEqual(agents.toSorted());
  expect(cluster.declaredDead()).toEqual(dead);
}
