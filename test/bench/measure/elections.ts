import { setTimeout as sleep } from 'node:timers/promises';
import type { JetStreamManager } from 'nats';
import { connect } from 'nats';
import { Broker } from '../../../src/client/index.ts';
import { streamName } from '../../../src/log/jetstream/provision.ts';
import type { NatsServer } from '../../support/nats-server.ts';
import { median } from '../figures.ts';
import { EVERY_MS, MAILBOX, Trickle } from '../load/trickle.ts';
import { onReplicas, withThreeNats } from '../nats.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';

const TEXT = `
Three brokers on three NATS servers, with three replicas. A requester publishes a task every ${EVERY_MS} ms to one mailbox, as in
[shards that change their owner](moves.md). The server that leads the stream of that mailbox is killed (\`kill -9\`), and stays
away. *Election* is the time until the stream has a new leader, and the cluster of servers too if tasks wait for that
(servers wait for 4 to 9 s, drawn by lot); *pause* is the longest time
from a publish to its worker. Every task is counted: all were completed, each once.
`;

/** How late the leader of the cluster may be noticed, in seconds. */
const PROBE_S = 0.06;

/** Seconds from the kill until there is a new leader, and that the slowest task took. */
interface Kill {
  readonly election: number;
  readonly pause: number;
}

/** Measures how much longer clients wait for a NATS server that dies than JetStream takes to replace it. */
export async function elections(rig: Rig): Promise<Report> {
  const turns = rig.quick ? 1 : 8;
  const kills: Kill[] = [];
  for (let turn = 1; turn <= turns; turn++) {
    rig.tell(`kill ${turn} of ${turns}`);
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
    targets: [
      {
        measure: 'pause after the kill -9 of a NATS server, three replicas',
        reach: "≤ JetStream's own election + 1 s",
        got: `election + ${median(more).toFixed(2)} s, at most + ${Math.max(...more).toFixed(2)} s`,
        reached: Math.max(...more) <= 1,
      },
    ],
    tables: [
      {
        title: 'Seconds',
        columns: ['election', 'pause', 'more'],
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
  // The shards spread out meanwhile.
  await sleep(4000);
  const { shard } = await trickle.hub.call(Broker.method.locate, { mailbox: MAILBOX });
  const stream = streamName('agenthub', shard);
  const leader = await leaderOf(servers, stream);
  const witness = await connect({ servers: servers.find((server) => server !== leader)!.url });
  const jsm = await witness.jetstreamManager({ checkAPI: false, timeout: 50 });
  const advisory = `$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.${stream}`;
  const elected = witness.subscribe(advisory, { timeout: 30_000 })[Symbol.asyncIterator]();
  await witness.flush();
  trickle.forget();
  const killedAt = performance.now();
  const seconds = (): number => (performance.now() - killedAt) / 1000;
  await leader.kill();
  const [ofStream, ofCluster] = await Promise.all([
    elected.next().then(seconds),
    clusterLeader(jsm).then(seconds),
  ]);
  // Other streams may find their leaders later, and that could stop the tasks again.
  await sleep(6000);
  await Promise.all([trickle.finish(), witness.close()]);
  const pause = trickle.slowest / 1000;
  // Tasks that went on before the cluster had its leader have not waited for that one.
  return { election: ofCluster < pause + PROBE_S ? Math.max(ofStream, ofCluster) : ofStream, pause };
}

async function leaderOf(servers: readonly NatsServer[], stream: string): Promise<NatsServer> {
  const nats = await connect({ servers: servers[0]!.url });
  const { cluster } = await (await nats.jetstreamManager()).streams.info(stream);
  await nats.close();
  // They are called n0, n1 and n2.
  return servers[Number(cluster!.leader!.slice(1))]!;
}

/** Resolves when the servers have a leader: only that one answers for the account. */
async function clusterLeader(jsm: JetStreamManager): Promise<void> {
  while (!(await jsm.getAccountInfo().catch(() => sleep(10))));
}
