import { expect } from '@jest/globals';
import type { Hub } from '../../src/client/index.ts';
import { Admin } from '../../src/client/index.ts';
import { DRIVERS } from '../conformance/sdk/driver.ts';
import { until } from '../support/inbox.ts';
import { freePort } from '../support/network/ports.ts';
import { convergenceProblems } from '../support/brokers/convergence.ts';
import { FeatureData, featuresOf } from './feature-data.ts';
import { PROGRAMS, Shop } from './journals/shop.ts';
import { poll } from './polling.ts';
import type { BrokerProcess } from './sandbox.ts';
import { Sandbox } from './sandbox.ts';
import { expectOldWorkersToContinueSteps, StepWorker } from './steps.ts';
import { expectStreamsToWork } from './streams.ts';
import type { Version } from './versions.ts';
import { CURRENT, LAST_RELEASE as release, REPLAY_1_RELEASE } from './versions.ts';

/** The cluster that is upgraded. */
export interface UpgradeCase {
  readonly brokers: number;
  /** The number of NATS servers, each with a replica of every stream. */
  readonly replicas: 1 | 3;
  /** The signal that ends each broker of the release. */
  readonly signal: 'SIGTERM' | 'SIGKILL';
  /** The number of tasks that must complete in every mailbox with each mix of versions. */
  readonly tasksPerStep: number;
  /** The SDKs whose workers try durable steps during and after the upgrade. */
  readonly sdks: readonly ('TypeScript' | 'Python' | 'Go')[];
}

/** Enough mailboxes that every broker owns some. */
const MAILBOXES = Array.from({ length: 12 }, (_, index) => `mailbox-${index}`);

/**
 * Replaces the brokers of the last release with this checkout's, one at a time under load. Checks that no task is lost, and
 * that all features work while the versions are mixed. Journals of replay version 1 continue at the workers of the
 * release until the last broker is replaced, and then at new workers.
 */
export async function expectRollingUpgrade(upgrade: UpgradeCase): Promise<void> {
  await using sandbox = new Sandbox();
  using data = await FeatureData.open(release);
  // Built first, because the load would slow the compilers.
  const drivers = await Promise.all(upgrade.sdks.map((sdk) => DRIVERS[sdk]!(sandbox.dir)));
  const programs = PROGRAMS.filter((program) => upgrade.sdks.some((sdk) => program.startsWith(sdk)));
  const shops = await Promise.all(
    programs.map((program) => Shop.open(sandbox, program, REPLAY_1_RELEASE, release)),
  );
  const nats = await sandbox.nats(upgrade.replicas);
  const ports = await Promise.all(Array.from({ length: upgrade.brokers }, freePort));
  const serve = (version: Version, port: number) =>
    sandbox.serve(
      version.cli,
      ...['--data-log', 'jetstream', '--nats-servers', nats],
      ...['--nats-replicas', `${upgrade.replicas}`, '--shards', `${2 * upgrade.brokers}`],
      ...['--service-name', `broker-${port}`, '--grpc-port', `${port}`],
      // A killed broker holds the feature level until another one has its address.
      ...(upgrade.signal === 'SIGKILL'
        ? ['--cluster-address', `127.0.0.1:${port}`, '--cluster-sessions', 'stay']
        : []),
      ...data.flags,
      // The tasks of a killed worker wait for this long.
      ...['--session-grace-ms', '2s'],
    );
  const released = await Promise.all(ports.map((port) => serve(release, port)));

  // Requester and worker each stay with one broker, so that tasks and results cross the links between versions.
  await using requester = await release.connect(released[0]!.grpc, 'requester');
  await using worker = await release.connect(released.at(-1)!.grpc, 'worker');
  const backlog = MAILBOXES.map((mailbox) => ({ to: `${mailbox}-backlog`, payload: mailbox }));
  const backlogResults = Promise.all(backlog.map((task) => requester.request(task)));
  backlogResults.catch(() => {}); // Awaited below, unless the test fails first.
  const load = await startLoad(requester, worker);
  const runStep = async (): Promise<void> => {
    await poll(async () => {
      for (const broker of released) broker.checkExit();
      return (await owners(requester)).size === upgrade.brokers;
    });
    await load.complete(upgrade.tasksPerStep);
  };
  const replace = async (index: number): Promise<BrokerProcess> => {
    expect(await released[index]!.stop(upgrade.signal)).toBe(upgrade.signal === 'SIGTERM' ? 0 : null);
    const broker = await serve(CURRENT, ports[index]!);
    await runStep();
    return broker;
  };

  await runStep();
  await data.store(released[0]!, featuresOf(release), upgrade.brokers - 1);
  const journals = shops.map((shop) => ({
    shop,
    mixed: shop.orders(requester),
    later: shop.orders(requester),
  }));
  for (const { shop, mixed, later } of journals)
    await shop.begin(REPLAY_1_RELEASE, released[0]!, [...mixed, ...later]);
  const upgraded = await replace(0);
  // Each version is a gateway to the shards of the other one.
  for (const gateway of [upgraded, released.at(-1)!]) await data.expectIntact(gateway);
  await data.expectToResume(upgraded);
  await data.purge(upgraded);
  {
    await using hub = await release.connect(released.at(-1)!.grpc, 'released-streamer');
    await expectStreamsToWork(hub, mailboxes('released'));
  }
  for (const { shop, mixed } of journals) await shop.expectOldJournalsToEnd(release, upgraded, mixed);
  await using streamer = await CURRENT.connect(upgraded.grpc, 'streamer');
  await using cleanup = new AsyncDisposableStack();
  const stepWorkers: StepWorker[] = [];
  for (const [index, driver] of drivers.entries())
    stepWorkers.push(cleanup.use(await StepWorker.start(driver, upgraded, mailboxes(`steps-${index}`))));
  for (let index = 1; index < upgrade.brokers; index++) {
    await expectStreamsToWork(streamer, mailboxes(`mixed-${index}`));
    for (const stepWorker of stepWorkers) await stepWorker.expectStepsToWork();
    await replace(index);
  }
  await expectStreamsToWork(streamer, mailboxes('upgraded'));
  for (const stepWorker of stepWorkers) await stepWorker.expectStepsToWork();
  for (const { shop, later } of journals) await shop.expectOldJournalsToEnd(CURRENT, upgraded, later);
  await expectOldWorkersToContinueSteps(streamer, worker, mailboxes('old-workers'));

  await load.stop();
  for (const { to } of backlog) await worker.work(to, (task) => task.text());
  expect((await backlogResults).map((result) => result.text())).toEqual(MAILBOXES);
  await poll(async () => (await convergenceProblems(requester)).length === 0);
}

/** Further mailboxes, of which every broker owns some. */
function mailboxes(suffix: string): string[] {
  return MAILBOXES.map((mailbox) => `${mailbox}-${suffix}`);
}

/** The brokers that own a shard. */
async function owners(hub: Hub): Promise<Set<string>> {
  const { shards } = await hub.call(Admin.method.listShards, {});
  return new Set(shards.map(({ owner }) => owner).filter((owner) => owner !== ''));
}

interface Load {
  /** Resolves when every mailbox has completed that many more tasks. Rejects if a task fails or has a wrong result. */
  complete(count: number): Promise<void>;
  /** Resolves when every task has its result. */
  stop(): Promise<void>;
}

/** Keeps one request in flight for each mailbox, so a lost task or result blocks its mailbox permanently. */
async function startLoad(requester: Hub, worker: Hub): Promise<Load> {
  for (const mailbox of MAILBOXES) await worker.work(mailbox, (task) => task.text());
  const completed = MAILBOXES.map(() => 0);
  let stopped = false;
  const running = Promise.all(
    MAILBOXES.map(async (to, index) => {
      while (!stopped) {
        const payload = `task ${completed[index]} of ${to}`;
        expect((await requester.request({ to, payload })).text()).toBe(payload);
        completed[index]!++;
      }
    }),
  );
  let failed = false;
  running.catch(() => (failed = true));
  return {
    async complete(count) {
      const targets = completed.map((done) => done + count);
      await until(() => failed || completed.every((done, index) => done >= targets[index]!));
      if (failed) await running;
    },
    async stop() {
      stopped = true;
      await running;
    },
  };
}
