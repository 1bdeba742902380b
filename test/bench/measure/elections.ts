import { setTimeout as sleep } from 'node:timers/promises';
import type { JetStreamManager } from 'nats';
import { connect } from 'nats';
import { Broker } from '../../../src/client/index.ts';
import { streamName } from '../../../src/log/jetstream/provision.ts';
import type { NatsServer } from '../../support/nats/server.ts';
import { median } from '../figures.ts';
import { EVERY_MS, MAILBOX, Trickle } from '../load/trickle.ts';
import { onReplicas, withThreeNats } from '../nats.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';

const TEXT = `
Three brokers on three NATS servers, with three replicas. A requester publishes a task every ${EVERY_MS} ms to one mailbox, as in
[shard moves](moves.md). The server that leads the stream of that mailbox is killed (\`kill -9\`) and not restarted. Each row is
one kill in a new cluster. The run fails unless every task completes exactly once.

- **Election**: the time until the stream has a new leader, and the NATS cluster too if tasks had to wait for it. NATS
  picks a random election timeout between 4 and 9 s.
- **Pause**: the longest time from a publish to its delivery.
`;

/** The polling error in detecting the new leader of the NATS cluster, in seconds. */
const PROBE_S = 0.06;

/** Seconds from the kill to the new leader, and the latency of the slowest task. */
interface Kill {
  readonly election: number;
  readonly pause: number;
}

/** Measures how much longer than the JetStream election clients wait when a NATS server is killed. */
export async function elections(rig: Rig): Promise<Report> {
  const turns = rig.quick ? 1 : 3;
  const kills: Kill[] = [];
  for (let turn = 1; turn <= turns; turn++) {
    rig.showProgress(`kill ${turn} of ${turns}`);
    const kill = await withThreeNats((servers) =>
      rig.brokers(
        () => ({ ...onReplicas(servers), 'cluster-sessions': 'stay' }),
        3,
        (brokers) => killLeader(servers, brokers[2]!.port),
      ),
    );
    kills.push(kill);
  }
  const more = kills.map(({ election, pause }) => pause - election);
  return {
    text: TEXT,
    results: [
      {
        name: 'Pause after `kill -9` of a NATS server, three replicas',
        value: `the election + ${median(more).toFixed(2)} s (median), at most + ${Math.max(...more).toFixed(2)} s`,
      },
    ],
    tables: [
      {
        title: 'Seconds',
        columns: ['election', 'pause', 'difference'],
        rows: kills.map(({ election, pause }) =>
          [election, pause, pause - election].map((s) => s.toFixed(2)),
        ),
      },
    ],
    charts: [],
    raw: { kills },
  };
}

async function killLeader(servers: readonly NatsServer[], port: number): Promise<Kill> {
  const trickle = await Trickle.start(port);
  // Lets the shards spread over the brokers.
  await sleep(4000);
  const { shard } = await trickle.hub.call(Broker.method.locate, { mailbox: MAILBOX });
  const stream = streamName('agenthub', shard);
  const leader = await leaderOf(servers, stream);
  const witness = await connect({ servers: servers.find((server) => server !== leader)!.url });
  const jsm = await witness.jetstreamManager({ checkAPI: false, timeout: 50 });
  const advisory = `$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.${stream}`;
  const elected = witness.subscribe(advisory, { timeout: 30_000 })[Symbol.asyncIterator]();
  await witness.flush();
  trickle.resetPauses();
  const killedAt = performance.now();
  const seconds = (): number => (performance.now() - killedAt) / 1000;
  await leader.kill();
  const [ofStream, ofCluster] = await Promise.all([
    elected.next().then(seconds),
    clusterLeader(jsm).then(seconds),
  ]);
  // Other streams may elect their leaders later, which could pause the tasks again.
  await sleep(6000);
  await Promise.all([trickle.finish(), witness.close()]);
  const pause = trickle.slowest / 1000;
  // If tasks resumed before the NATS cluster had a leader, that election did not delay them.
  return { election: ofCluster < pause + PROBE_S ? Math.max(ofStream, ofCluster) : ofStream, pause };
}

async function leaderOf(servers: readonly NatsServer[], stream: string): Promise<NatsServer> {
  const nats = await connect({ servers: servers[0]!.url });
  const { cluster } = await (await nats.jetstreamManager()).streams.info(stream);
  await nats.close();
  // The servers are named n0, n1 and n2.
  return servers[Number(cluster!.leader!.slice(1))]!;
}

/** Resolves when the NATS cluster has a leader. Only the leader answers requests for account information. */
async function clusterLeader(jsm: JetStreamManager): Promise<void> {
  while (!(await jsm.getAccountInfo().catch(() => sleep(10))));
}
