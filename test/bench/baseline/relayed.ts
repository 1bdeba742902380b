import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Hub } from '../../../src/client/index.ts';
import { Admin, Broker, connect } from '../../../src/client/index.ts';
import type { Version } from '../../release/versions.ts';
import type { Span } from '../load/meter.ts';
import { agents, standardShape } from '../load/shapes.ts';
import { onReplicas, withNats } from '../nats.ts';
import { cpuOf } from '../processes.ts';
import type { Rig } from '../rig.ts';
import type { Run } from '../run.ts';
import { measured } from '../run.ts';
import { withVersion } from '../versions.ts';

const CANDIDATES = agents(128);
const SETTLE_TIMEOUT_MS = 30_000;

interface Member {
  readonly port: number;
  readonly cpuUs: () => number;
}

/**
 * Saturates three brokers on one NATS server. The first owns the mailboxes, the publisher connects to the second and the
 * worker to the third. The CPU time is that of the brokers and NATS.
 */
export function relayedTasks(rig: Rig, version: Version, span: Span): Promise<Run> {
  return withNats((nats) => {
    const flags = {
      ...onReplicas([nats]),
      'cluster-sessions': 'stay',
      // A saturated broker on shared cores must not count as dead.
      'cluster-dead-after-ms': '20s',
      // A version that skips more summaries at this rate would seem to relay faster.
      ...(existsSync(version.path('src/history')) && { 'history-enabled': 'false' }),
    };
    const grow = (members: readonly Member[]): Promise<Run> =>
      members.length === 3
        ? saturate(rig, members, () => cpuOf(nats.pid!), span)
        : withVersion(rig, version, { ...flags, 'service-name': `b${members.length}` }, (port, { daemon }) =>
            grow([...members, { port, cpuUs: () => daemon.usage().cpuUs }]),
          );
    return grow([]);
  });
}

async function saturate(
  rig: Rig,
  members: readonly Member[],
  natsUs: () => number,
  span: Span,
): Promise<Run> {
  const [first, second, third] = members as [Member, Member, Member];
  await using hub = await connect({ address: `127.0.0.1:${first.port}`, env: {}, logger: false });
  const mailboxes = (await settledAtFirst(hub)).slice(0, 16);
  // Pinned, because balancing by load would move these shards away from the saturated broker.
  for (const mailbox of mailboxes) {
    const { shard, broker } = await hub.call(Broker.method.locate, { mailbox });
    await hub.call(Admin.method.moveShard, { shard, broker });
  }
  const load = {
    ...standardShape(mailboxes),
    ...span,
    outstanding: 128,
    port: second.port,
    workerPort: third.port,
  };
  const run = await rig.load((child) =>
    measured(
      () => members.reduce((sum, { cpuUs }) => sum + cpuUs(), natsUs()),
      () => child.call('nativeLoad', load),
    ),
  );
  if ((await ownersOf(hub, mailboxes)).some((owner) => owner !== 'b0'))
    throw new Error('a shard moved during the run, so not every task was relayed twice');
  return run;
}

/** The mailboxes of the first broker, once all three have shards and none moves any more. */
async function settledAtFirst(hub: Hub): Promise<string[]> {
  let before = '';
  for (const until = Date.now() + SETTLE_TIMEOUT_MS; Date.now() < until; await sleep(700)) {
    // A shard has no owner while it moves.
    const owners = await ownersOf(hub, CANDIDATES).catch(() => []);
    if (owners.join() === before && [...new Set(owners)].sort().join() === 'b0,b1,b2')
      return CANDIDATES.filter((_, index) => owners[index] === 'b0');
    before = owners.join();
  }
  throw new Error('the shards did not spread over the three brokers');
}

/** The service name of each mailbox's owner. A broker's id is that name with a random suffix. */
async function ownersOf(hub: Hub, mailboxes: readonly string[]): Promise<string[]> {
  const located = await Promise.all(mailboxes.map((mailbox) => hub.call(Broker.method.locate, { mailbox })));
  return located.map(({ broker }) => broker.split('-')[0]!);
}
