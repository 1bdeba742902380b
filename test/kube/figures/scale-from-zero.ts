import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { quantile } from '../../bench/figures.ts';
import { KubeCluster } from '../../support/kube/cluster.ts';
import { AutoscaledAgent } from '../../support/kube/autoscaled-agent.ts';

const ROUNDS = 8;
/** The `pollingInterval` of the sample. The rounds are spread over it. */
const POLLING_MS = 2000;
const PODS = '--selector=app=summarizer';

/** Measures the time from a task in an empty mailbox to its result, with the sample agent and a model that takes no time. */
export async function scaleFromZero(): Promise<string[]> {
  const cluster = await KubeCluster.up();
  try {
    const agent = new AutoscaledAgent(cluster);
    await agent.deploy();
    await agent.hub.kubectl('set', 'env', 'deployment/summarizer', 'MODEL_SECONDS=0');
    await using client = await agent.connect();
    const rounds: Round[] = [];
    for (let round = 0; round < ROUNDS; round++) {
      await agent.stopped();
      const watch = cluster.spawn('kubectl', [
        '--namespace=agents',
        'get',
        'pods',
        PODS,
        '--watch',
        '--output=name',
      ]);
      const creation = once(watch.stdout!, 'data').then(() => Date.now());
      await sleep(POLLING_MS * (1 + round / ROUNDS));
      const published = Date.now();
      await client.request({ capability: 'summarize', payload: 'Hello.' }, { timeoutMs: 120_000 });
      const answered = Date.now();
      const log = await agent.hub.kubectl('logs', PODS, '--timestamps');
      const started = Date.parse(/^(\S+) .* is connected to /m.exec(log)![1]!);
      rounds.push({ published, created: await creation, started, answered });
      watch.kill();
    }
    return [
      '| time | median | range |',
      '| --- | --- | --- |',
      row('from the publish until the pod is created', rounds, 'published', 'created'),
      row("the pod's own start-up, until the agent's code runs", rounds, 'created', 'started'),
      row(
        'connecting, authenticating, running the task and returning its result',
        rounds,
        'started',
        'answered',
      ),
      row('from the publish to the result', rounds, 'published', 'answered'),
    ];
  } finally {
    await cluster.down();
  }
}

/** Unix milliseconds. */
type Round = Record<'published' | 'created' | 'started' | 'answered', number>;

function row(what: string, rounds: readonly Round[], from: keyof Round, to: keyof Round): string {
  const seconds = rounds.map((round) => (round[to] - round[from]) / 1000);
  const [median, min, max] = [quantile(seconds, 0.5), Math.min(...seconds), Math.max(...seconds)];
  return `| ${what} | ${median.toFixed(2)} s | ${min.toFixed(2)} to ${max.toFixed(2)} s |`;
}
