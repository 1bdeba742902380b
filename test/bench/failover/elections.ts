import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from 'nats';
import { Broker } from '../../../src/client/index.ts';
import { streamName } from '../../../src/log/jetstream/provision.ts';
import type { NatsServer } from '../../support/nats/server.ts';
import { MAILBOX, Trickle } from '../load/trickle.ts';
import { onReplicas, withThreeNats } from '../nats.ts';
import type { Rig } from '../rig.ts';

/** The longest election timeout of NATS is 9 s. Other streams may elect their leaders later, and pause the tasks again. */
const WATCH_MS = 10_000;

/** Milliseconds from the kill until the stream has a new leader, and the pause of the tasks. */
export interface Election {
  readonly electionMs: number;
  readonly pauseMs: number;
  readonly twiceAfterElection: number;
}

/** Measures how long clients wait when the NATS server that leads their stream is killed. */
export function killNatsLeader(rig: Rig): Promise<Election> {
  return withThreeNats((servers) =>
    rig.brokers(
      () => ({ ...onReplicas(servers), 'cluster-sessions': 'stay' }),
      3,
      (brokers) => measure(servers, brokers[2]!.port),
    ),
  );
}

async function measure(servers: readonly NatsServer[], port: number): Promise<Election> {
  const trickle = await Trickle.start(port);
  // Lets the shards spread over the brokers.
  await sleep(4000);
  const { shard } = await trickle.hub.call(Broker.method.locate, { mailbox: MAILBOX });
  const stream = streamName('agenthub', shard);
  const leader = await leaderOf(servers, stream);
  const witness = await connect({ servers: servers.find((server) => server !== leader)!.url });
  const advisory = `$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.${stream}`;
  const elected = witness.subscribe(advisory, { timeout: 30_000 })[Symbol.asyncIterator]();
  await witness.flush();
  trickle.resetPauses();
  const killedAt = performance.now();
  await leader.kill();
  const [electionMs] = await Promise.all([
    elected.next().then(() => performance.now() - killedAt),
    sleep(WATCH_MS),
  ]);
  const pauseMs = await trickle.settledPause();
  await Promise.all([trickle.finish(), witness.close()]);
  return { electionMs, pauseMs, twiceAfterElection: trickle.redelivered };
}

async function leaderOf(servers: readonly NatsServer[], stream: string): Promise<NatsServer> {
  const nats = await connect({ servers: servers[0]!.url });
  const { cluster } = await (await nats.jetstreamManager()).streams.info(stream);
  await nats.close();
  // The servers are named n0, n1 and n2.
  return servers[Number(cluster!.leader!.slice(1))]!;
}
