import { setTimeout as sleep } from 'node:timers/promises';
import { Admin, Broker } from '../../../src/client/index.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { quantile, short } from '../figures.ts';
import { EVERY_MS, MAILBOX, Trickle } from '../load/trickle.ts';
import type { Report } from '../report.ts';
import type { Rig, RunningBroker } from '../rig.ts';

const TEXT = `
Three brokers on one NATS server. A requester publishes a task every ${EVERY_MS} ms to one mailbox. Requester and worker connect to
the third broker. The pause is the longest time between two completions: during each planned move of the mailbox's shard
between the first two brokers (\`agenthub shards move\`), and once after its owner is killed (\`kill -9\`), with the default
\`cluster.deadAfterMs\` of 1.75 s. The run fails unless every task completes exactly once.
`;

/** Measures how long clients wait while a shard changes its owner. */
export async function moves(rig: Rig): Promise<Report> {
  const times = rig.quick ? 3 : 30;
  const nats = await NatsServer.start();
  try {
    const flags = { 'data-log': 'jetstream', 'nats-servers': nats.url, 'cluster-sessions': 'stay' };
    const { planned, unplanned } = await rig.brokers(
      () => flags,
      3,
      (brokers) => measured(rig, brokers, times),
    );
    const longest = Math.max(...unplanned);
    return {
      text: TEXT,
      results: [
        {
          name: `Pause during a planned shard move (${times} moves)`,
          value: `p50 ${short(quantile(planned, 0.5))} ms, max ${short(Math.max(...planned))} ms`,
        },
        { name: 'Pause after `kill -9` of a broker', value: `${short(longest / 1000)} s` },
      ],
      tables: [],
      charts: [
        {
          title: 'Pauses of planned moves',
          x: 'move',
          y: 'ms',
          series: [{ name: 'pause', points: planned.map((ms, index) => [index + 1, ms] as const) }],
        },
      ],
      raw: { planned, unplanned },
    };
  } finally {
    await nats.remove();
  }
}

async function measured(
  rig: Rig,
  brokers: readonly RunningBroker[],
  times: number,
): Promise<{ planned: number[]; unplanned: number[] }> {
  const [one, two, three] = brokers as [RunningBroker, RunningBroker, RunningBroker];
  const stream = await Trickle.start(three.port);
  const requester = stream.hub;
  const planned: number[] = [];
  const { shard } = await requester.call(Broker.method.locate, { mailbox: MAILBOX });
  for (let move = 0; move < times; move++) {
    rig.showProgress(`planned move ${move + 1} of ${times}`);
    const to = move % 2 === 0 ? one : two;
    stream.resetPauses();
    await requester.call(Admin.method.moveShard, { shard, broker: `b${brokers.indexOf(to)}` });
    while ((await to.child.call('owned', [MAILBOX])).length === 0) await sleep(20);
    await sleep(200);
    planned.push(stream.longest);
  }
  rig.showProgress('kill -9 of the owner');
  const owner = (await one.child.call('owned', [MAILBOX])).length > 0 ? one : two;
  stream.resetPauses();
  owner.child.kill();
  await sleep(6000);
  const unplanned = [stream.longest];
  await stream.finish();
  return { planned, unplanned };
}
