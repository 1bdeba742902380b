import { setTimeout } from 'node:timers/promises';
import type { Hub, TaskInput } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';
import { median, quantile, short } from '../figures.ts';
import type { Part } from '../part.ts';
import { measureParts } from '../part.ts';
import type { Report } from '../report.ts';
import type { Rig, RunningBroker } from '../rig.ts';
import { alternate, repeat, tableOf } from '../rounds.ts';
import { timed } from '../timed.ts';

const MAILBOX = 'type:summarize';
const CONCURRENCY = 256;
const PUBLISH_BATCH = 2000;
/** The starts that each key may have in an hour. */
const STARTS = 3;
const SLOTS_LIMIT = '5 per key';
const LIMITS = [SLOTS_LIMIT, `${STARTS}/1h per key`];
const REQUESTS = 300;

/** Measures limits per key with many keys, and beside a large backlog. */
export function customers(rig: Rig): Promise<Report> {
  return measureParts(rig, { keys: manyKeys, backlog: besideBacklog });
}

async function manyKeys(rig: Rig): Promise<Part> {
  const keys = rig.quick ? 2000 : 100_000;
  const runs = await alternate(rig, {
    'no limits': () => withBroker(rig, (hub, broker) => drainKeys(hub, broker, keys, [])),
    'limits per key': () => withBroker(rig, (hub, broker) => drainKeys(hub, broker, keys, LIMITS)),
  });
  const ratios = runs['limits per key']!.map(({ rate }, round) => rate / runs['no limits']![round]!.rate);
  return {
    text: `
**Many keys.** One mailbox has the limits \`${LIMITS.join('` and `')}\`. Half of the keys have used up their starts, and each has a waiting task.
The other keys each get ${STARTS} empty tasks while the mailbox is paused. The rate is that at which one TypeScript worker then completes them.
The heap is measured afterwards, when every key has usage. The broker has its default settings.
A profile shows the added time in finding and updating each key's usage, and in garbage collection. Empty tasks are the worst case for the ratio.`,
    results: [
      { name: `rate with limits for ${short(keys)} keys`, value: `${short(median(ratios))} × that without` },
    ],
    tables: [
      tableOf(`${short(keys)} keys`, runs, {
        'tasks/s': ({ rate }) => rate,
        "broker's CPU per task, µs": ({ cpuUs }) => cpuUs,
        "broker's heap, MiB": ({ heapMib }) => heapMib,
      }),
    ],
    raw: runs,
  };
}

async function drainKeys(hub: Hub, { child }: RunningBroker, keys: number, limits: readonly string[]) {
  const half = keys / 2;
  const tasks = STARTS * half;
  let left = 0;
  let drained = Promise.withResolvers<void>();
  const publishRounds = (prefix: string, rounds: number) =>
    publishAll(hub, rounds * half, (number) => ({ fairnessKey: `${prefix}-${number % half}` }));
  const drain = async () => {
    [left, drained] = [tasks, Promise.withResolvers()];
    await hub.resume(MAILBOX);
    await drained.promise;
  };
  if (limits.length > 0) await hub.setThrottle(MAILBOX, limits);
  await hub.work(MAILBOX, () => void (--left === 0 && drained.resolve()), { concurrency: CONCURRENCY });
  await hub.pause(MAILBOX);
  await publishRounds('limited', limits.length > 0 ? STARTS + 1 : STARTS);
  await drain();
  await hub.pause(MAILBOX);
  await publishRounds('free', STARTS);
  const before = await child.call('usage', { collect: true });
  const seconds = await timed(drain);
  const after = await child.call('usage', { collect: false });
  const { heapBytes } = await child.call('usage', { collect: true });
  return { rate: tasks / seconds, cpuUs: (after.cpuUs - before.cpuUs) / tasks, heapMib: heapBytes / 2 ** 20 };
}

async function besideBacklog(rig: Rig): Promise<Part> {
  const backlog = rig.quick ? 10_000 : 1_000_000;
  const runs = await repeat(rig, 'backlog', () =>
    withBroker(rig, async (hub) => {
      await hub.setThrottle(MAILBOX, SLOTS_LIMIT);
      await hub.work(MAILBOX, ({ fairnessKey }) => (fairnessKey === 'large' ? setTimeout(100) : undefined), {
        concurrency: CONCURRENCY,
      });
      await latencies(hub);
      const alone = await latencies(hub);
      await publishAll(hub, backlog, () => ({ fairnessKey: 'large' }));
      return { alone, beside: await latencies(hub) };
    }),
  );
  const rows = {
    alone: runs.map(({ alone }) => alone),
    'beside the backlog': runs.map(({ beside }) => beside),
  };
  return {
    text: `
**Beside a backlog.** Under \`${SLOTS_LIMIT}\`, a small customer sends ${REQUESTS} requests, one at a time. It repeats them after another customer has
published ${short(backlog)} tasks to the same mailbox, each of which takes 100 ms.`,
    tables: [
      tableOf(`A small customer beside a backlog of ${short(backlog)}`, rows, {
        'p50, ms': ({ p50 }) => p50,
        'p99, ms': ({ p99 }) => p99,
      }),
    ],
    raw: runs,
  };
}

async function latencies(hub: Hub) {
  const ms: number[] = [];
  while (ms.length < REQUESTS)
    ms.push(1000 * (await timed(() => hub.request({ to: MAILBOX, fairnessKey: 'small' }))));
  return { p50: median(ms), p99: quantile(ms, 0.99) };
}

async function publishAll(hub: Hub, count: number, fieldsOf: (number: number) => Partial<TaskInput>) {
  for (let from = 0; from < count; from += PUBLISH_BATCH)
    await Promise.all(
      Array.from({ length: Math.min(PUBLISH_BATCH, count - from) }, (_, index) =>
        hub.publish({ to: MAILBOX, requester: '', ...fieldsOf(from + index) }),
      ),
    );
}

function withBroker<T>(rig: Rig, use: (hub: Hub, broker: RunningBroker) => Promise<T>): Promise<T> {
  return rig.broker({}, async (broker) => {
    await using hub = await connect({ address: `127.0.0.1:${broker.port}`, logger: silent });
    return await use(hub, broker);
  });
}
