import { setTimeout as sleep } from 'node:timers/promises';
import type { Hub } from '../../../src/client/index.ts';
import { Broker, connect } from '../../../src/client/index.ts';
import { shardOf } from '../../../src/core/mailbox-name.ts';
import { until } from '../../support/inbox.ts';
import { KubeCluster } from '../../support/kube/cluster.ts';
import { HUB, install, KubeHub, OPERATOR, WAIT_TIMEOUT } from '../../support/kube/hub.ts';
import { quantile } from '../../bench/figures.ts';

const SHARDS = 16;
/** Interval between the tasks of each shard, and so the resolution of measured pauses. */
const EVERY_MS = 25;
const ROUNDS = 4;
const SESSIONS = 10;
const AGENTS_EACH = 1000;
const QUEUED = 100_000;
const BATCH = 1000;

/** Measures how long adding, draining and removing a broker take, and how long agents wait meanwhile. */
export async function brokers(): Promise<string[]> {
  const rows = ['| what | measured |', '| --- | --- |'];
  const report = (what: string, seconds: readonly number[]): void => {
    rows.push(`| ${what} | ${seconds.map((one) => one.toFixed(1)).join(', ')} s |`);
    console.error(rows.at(-1));
  };
  const cluster = await KubeCluster.up({ nodes: 3 });
  try {
    const hub = new KubeHub(cluster);
    await hub.prepare();
    report('helm install until the operator is ready', [await took(() => install(cluster))]);
    const ready = await took(async () => {
      await hub.apply(HUB);
      await hub.wait('bc/hub', '--for=condition=Available');
      await hub.settled(3);
    });
    report('one object until three brokers and NATS are ready', [ready]);
    await hub.open();

    const { downs, ups, pauses } = await moves(hub);
    report('3 → 2 brokers, told until done, few agents', downs);
    report('2 → 3 brokers, told until the new one serves its shards', ups);
    rows.push(
      `| pause of a mailbox whose shard moves, of ${pauses.length} moves | p50 ${Math.round(quantile(pauses, 0.5))} ms, p99 ${Math.round(quantile(pauses, 0.99))} ms |`,
    );
    console.error(rows.at(-1));

    const hubs = await connectAgents(hub);
    await queue(hubs[0]!);
    const shape = `${SESSIONS * AGENTS_EACH} agents in ${SESSIONS} sessions and ${QUEUED} queued tasks`;
    const emptied: number[] = [];
    const gone: number[] = [];
    const back: number[] = [];
    for (let round = 0; round < ROUNDS; round++) {
      const begun = performance.now();
      const passed = (): number => (performance.now() - begun) / 1000;
      await hub.scale(2);
      await hub.wait('statefulset/hub-default', '--for=jsonpath={.spec.replicas}=2');
      emptied.push(passed());
      await hub.settled(2);
      gone.push(passed());
      back.push(
        await took(async () => {
          await hub.scale(3);
          await hub.settled(3);
        }),
      );
    }
    report(`told until a broker is empty, with ${shape}`, emptied);
    report(`told until 3 → 2 brokers are done, with ${shape}`, gone);
    report(`2 → 3 brokers, with ${shape}`, back);
    await Promise.all(hubs.map((one) => one.close({ graceMs: 0 })));

    const uninstalled = await took(async () => {
      await hub.kubectl('delete', 'bc/hub', WAIT_TIMEOUT);
      const mine = ['--selector', 'agenthub.io/cluster=hub', '--output', 'name'];
      await until(async () => (await hub.kubectl('get', 'all,configmaps,secrets,pvc', ...mine)) === '');
    });
    report('delete of the object until nothing of it is left', [uninstalled]);
    const removed = await took(async () => {
      await cluster.exec('helm', ['uninstall', 'agenthub', '--namespace', OPERATOR, '--wait']);
      await cluster.kubectl('delete', 'crd', 'brokerclusters.agenthub.io', WAIT_TIMEOUT);
    });
    report('helm uninstall and delete of the definition', [removed]);
  } finally {
    await cluster.down();
  }
  return rows;
}

/** Returns the duration of `what`, in seconds. */
async function took(what: () => Promise<unknown>): Promise<number> {
  const begun = performance.now();
  await what();
  return (performance.now() - begun) / 1000;
}

/** A mailbox in each shard. */
function mailboxes(): string[] {
  const found = new Map<number, string>();
  for (let at = 0; found.size < SHARDS; at++) found.set(shardOf(`probe-${at}`, SHARDS), `probe-${at}`);
  return [...found.values()];
}

interface Moves {
  readonly downs: number[];
  readonly ups: number[];
  /** Milliseconds. */
  readonly pauses: number[];
}

/** Removes and adds brokers while every shard gets a steady flow of tasks. */
async function moves(hub: KubeHub): Promise<Moves> {
  const { address, token } = hub;
  const [requester, worker] = await Promise.all(
    ['asker', 'worker'].map((agent) => connect({ address, token, agent, publishTimeoutMs: 60_000 })),
  );
  const streams = mailboxes().map((mailbox) => new Stream(requester!, mailbox));
  for (const stream of streams) {
    await worker!.work(stream.mailbox, ({ id }) => stream.completed(id), { concurrency: 64 });
  }
  let running = true;
  const publishing = (async () => {
    while (running) {
      for (const stream of streams) stream.publish();
      await sleep(EVERY_MS);
    }
  })();
  const ownerOf = async ({ mailbox }: Stream): Promise<string> =>
    (await requester!.call(Broker.method.locate, { mailbox })).broker;
  const pauses: number[] = [];
  const change = async (count: number): Promise<number> => {
    const before = await Promise.all(streams.map(ownerOf));
    for (const stream of streams) stream.forget();
    const seconds = await took(async () => {
      await hub.scale(count);
      await hub.settled(count);
    });
    const after = await Promise.all(streams.map(ownerOf));
    pauses.push(...streams.flatMap(({ longest }, at) => (before[at] === after[at] ? [] : [longest])));
    return seconds;
  };
  const downs: number[] = [];
  const ups: number[] = [];
  for (let round = 0; round < ROUNDS; round++) {
    downs.push(await change(2));
    ups.push(await change(3));
  }
  running = false;
  await publishing;
  await until(() => streams.every(({ open }) => open.size === 0));
  await Promise.all([requester!.close({ graceMs: 0 }), worker!.close({ graceMs: 0 })]);
  return { downs, ups, pauses };
}

/** Tasks for one mailbox, and the longest time in which none was completed. */
class Stream {
  readonly mailbox: string;
  readonly open = new Set<string>();
  longest = 0;
  private readonly hub: Hub;
  private last = performance.now();
  private sent = 0;

  constructor(hub: Hub, mailbox: string) {
    this.hub = hub;
    this.mailbox = mailbox;
  }

  publish(): void {
    const id = `${this.mailbox}/${this.sent++}`;
    this.open.add(id);
    void this.hub.publish({ to: this.mailbox, id });
  }

  completed(id: string): void {
    if (!this.open.delete(id)) throw new Error(`task ${id} was done twice`);
    const now = performance.now();
    this.longest = Math.max(this.longest, now - this.last);
    this.last = now;
  }

  forget(): void {
    this.longest = 0;
    this.last = performance.now();
  }
}

async function connectAgents({ address, token }: KubeHub): Promise<Hub[]> {
  return Promise.all(
    Array.from({ length: SESSIONS }, async (_, session) => {
      const hub = await connect({ address, token, agent: `crowd-${session}`, publishTimeoutMs: 60_000 });
      for (let at = 0; at < AGENTS_EACH; at++) {
        await hub.work(`agent-${session}-${at}`, () => undefined, { concurrency: 1 });
      }
      return hub;
    }),
  );
}

/** Publishes a backlog that no worker consumes. */
async function queue(hub: Hub): Promise<void> {
  for (let sent = 0; sent < QUEUED; sent += BATCH) {
    const tasks = Array.from({ length: BATCH }, (_, at) => ({
      to: `type:later-${(sent + at) % (4 * SHARDS)}`,
      payload: 'x'.repeat(150),
    }));
    const { outcomes } = await hub.publishBatch(tasks);
    const refused = outcomes.find(({ error }) => error !== undefined);
    if (refused?.error !== undefined) throw refused.error;
  }
}
