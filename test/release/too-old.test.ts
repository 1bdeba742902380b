import { expect, test } from '@jest/globals';
import { Broker } from '../../src/client/index.ts';
import { FEATURE_LEVEL, MIN_FEATURE_LEVEL } from '../../src/wire/feature-level.ts';
import { casesOf } from '../support/full-form.ts';
import type { BrokerProcess } from './sandbox.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import type { Version } from './versions.ts';
import { CURRENT, LAST_RELEASE, OLDER_RELEASES, RELEASES } from './versions.ts';

const releaseOf = (version: string): Version => RELEASES.find((release) => release.version === version)!;
const pin = (level: number): string[] => ['--cluster-feature-level', `${level}`];

/** Returns a function that starts the brokers of one cluster. */
async function clusterIn(sandbox: Sandbox) {
  const flags = ['--data-log', 'jetstream', '--nats-servers', await sandbox.nats(), '--shards', '2'];
  return (version: Version, ...more: string[]) => sandbox.serve(version.cli, ...flags, ...more);
}

async function publish(version: Version, { grpc }: BrokerProcess): Promise<void> {
  const hub = await version.connect(grpc, 'app');
  await hub.publish({ to: 'jobs', payload: 'kept', requester: '' });
  await hub.close();
}

/** Expects that the broker runs at this level, and delivers the task of {@link publish}. */
async function expectUpgraded({ grpc }: BrokerProcess, featureLevel: number): Promise<void> {
  await using hub = await CURRENT.connect(grpc, 'worker');
  expect(await hub.call(Broker.method.describeCluster, {})).toMatchObject({ featureLevel });
  const delivered = Promise.withResolvers<string>();
  await hub.work('jobs', (task) => delivered.resolve(task.text()));
  expect(await delivered.promise).toBe('kept');
}

test.each(casesOf(OLDER_RELEASES, ({ version }) => version === '0.7.0'))(
  'a broker refuses to start beside $name, which keeps working, and starts once that has stopped',
  async (release) => {
    await using sandbox = new Sandbox();
    const serve = await clusterIn(sandbox);
    const old = await serve(release, '--service-name', 'hub');
    const { version } = JSON.parse(release.read('package.json'));
    await expect(serve(CURRENT)).rejects.toThrow(
      new RegExp(`broker hub-\\w+ runs ${version}, .* upgrade all brokers to 0.8.0 first, or stop them all`),
    );
    await publish(release, old);
    expect(await old.stop('SIGTERM')).toBe(0);
    await expectUpgraded(await serve(CURRENT), FEATURE_LEVEL);
  },
  TIMEOUT_MS,
);

test(
  'a broker refuses to start beside a pin below its lowest level, and starts when the pin is raised',
  async () => {
    await using sandbox = new Sandbox();
    const serve = await clusterIn(sandbox);
    const pinned = await serve(LAST_RELEASE, ...pin(5));
    await publish(LAST_RELEASE, pinned);
    await expect(serve(CURRENT)).rejects.toThrow(
      'has cluster.featureLevel 5, and this version needs level 6',
    );
    await pinned.stop('SIGTERM');
    await serve(LAST_RELEASE, ...pin(MIN_FEATURE_LEVEL), '--service-version', '0.1.0');
    await expectUpgraded(await serve(CURRENT), MIN_FEATURE_LEVEL);
  },
  TIMEOUT_MS,
);

// The wait for a killed broker that is not replaced takes minutes, so test/unit/cluster/admission.test.ts has it.
const KILLED = [
  { version: '0.4.0', hasAddress: true, level: FEATURE_LEVEL },
  { version: '0.7.0', hasAddress: false, level: MIN_FEATURE_LEVEL },
];

test.each(casesOf(KILLED, ({ hasAddress }) => hasAddress))(
  'a broker replaces a killed one of release $version, at level $level',
  async ({ version, hasAddress, level }) => {
    await using sandbox = new Sandbox();
    const serve = await clusterIn(sandbox);
    const { host } = new URL(await sandbox.listen((_, response) => response.end()));
    const flags = hasAddress ? ['--cluster-address', host] : [];
    const old = await serve(releaseOf(version), ...flags);
    await publish(releaseOf(version), old);
    await old.stop('SIGKILL');
    await expectUpgraded(await serve(CURRENT, ...flags), level);
  },
  TIMEOUT_MS,
);

test(
  'an old broker can not join an upgraded cluster',
  async () => {
    await using sandbox = new Sandbox();
    const serve = await clusterIn(sandbox);
    await serve(CURRENT);
    await expect(serve(releaseOf('0.7.0'))).rejects.toThrow(`raised to feature level ${FEATURE_LEVEL}`);
  },
  TIMEOUT_MS,
);

test(
  'a single broker refuses a pin below its lowest level, and raises the level of its folder without that pin',
  async () => {
    await using sandbox = new Sandbox();
    const serve = (version: Version, level: number) =>
      sandbox.serve(version.cli, '--data-dir', 'data', ...pin(level));
    const old = await serve(releaseOf('0.4.0'), 4);
    await publish(releaseOf('0.4.0'), old);
    await old.stop('SIGKILL');
    await expect(serve(CURRENT, 4)).rejects.toThrow('use a whole number from 6 to 1000');
    await expectUpgraded(await serve(CURRENT, MIN_FEATURE_LEVEL), MIN_FEATURE_LEVEL);
  },
  TIMEOUT_MS,
);
