import { setTimeout as sleep } from 'node:timers/promises';
import { short } from '../figures.ts';
import { agents, standardShape } from '../load/shapes.ts';
import { withNats } from '../nats.ts';
import type { Report } from '../report.ts';
import type { Rig, RunningBroker } from '../rig.ts';

const TEXT = `
One SDK session hosts as many agents as a broker allows by default, each holding a long-running task. Each event in the table
then affects all agents at once. A broker has one thread, so its other clients wait meanwhile. The table shows the longest
event loop stall during each event, from one run.

- **By name**: each agent has its own mailbox. **By capability**: all agents share one.
- **JetStream**: two brokers, with the session on the first. They restart one after the other, so each shard moves to the
  other broker and back.
`;

/** A stall is only detected if the event loop is idle before and after it. */
const SETTLE_MS = 500;

/** The longest event loop stall by event, in milliseconds. */
type Stalls = Record<string, number>;

/** Measures event loop stalls when thousands of busy agents attach, leave or lose their connection. */
export async function fleet(rig: Rig): Promise<Report> {
  const count = rig.quick ? 1000 : 10_000;
  const addressed = {
    'by name': agents(count),
    'by capability': Array<string>(count).fill('type:summarize'),
  };
  const stalls: Record<string, Stalls> = {};
  for (const [how, mailboxes] of Object.entries(addressed)) {
    const measure = async (name: string, count: number, flags: Record<string, string>): Promise<void> => {
      if (name.includes(rig.match))
        stalls[name] = await rig.brokers(
          () => flags,
          count,
          (brokers) => events(rig, name, brokers, mailboxes),
        );
    };
    await measure(how, 1, {});
    await withNats(({ url }) =>
      measure(`${how}, JetStream`, 2, {
        'data-log': 'jetstream',
        'nats-servers': url,
        'cluster-sessions': 'stay',
      }),
    );
  }
  const all = Object.values(stalls);
  const longest = Math.max(...all.flatMap((each) => Object.values(each)));
  return {
    text: TEXT,
    results: [
      {
        name: `Longest stall while ${short(count)} busy agents attach, reconnect or leave`,
        value: `${short(longest)} ms`,
      },
    ],
    tables: [
      {
        title: 'Longest event loop stall in ms',
        columns: ['', ...Object.keys(stalls)],
        rows: Object.keys(all[0] ?? {}).map((event) => [event, ...all.map((each) => short(each[event]!))]),
      },
    ],
    charts: [],
    raw: stalls,
  };
}

async function events(
  rig: Rig,
  name: string,
  brokers: readonly RunningBroker[],
  mailboxes: readonly string[],
): Promise<Stalls> {
  const { port } = brokers[0]!;
  const stalls: Stalls = {};
  const during = async (event: string, happen: () => Promise<unknown>): Promise<void> => {
    rig.showProgress(`${name}: ${event}`);
    await Promise.all(brokers.map(({ child }) => child.call('forgetPauses', undefined)));
    await sleep(SETTLE_MS);
    await happen();
    await sleep(SETTLE_MS);
    const usages = await Promise.all(brokers.map(({ child }) => child.call('usage', { collect: false })));
    stalls[event] = Math.max(...usages.map(({ longestStallMs }) => longestStallMs));
  };
  await rig.load(async (first) => {
    await first.call('fillLoad', {
      ...standardShape(mailboxes, 'task'),
      port,
      tasks: mailboxes.length,
      first: 0,
    });
    await during('agents attach and receive tasks', async () => {
      await first.call('startFleet', { port, mailboxes });
      await first.call('whenFleetIsBusy', undefined);
    });
    await during('the connection breaks', () => first.call('interruptFleet', undefined));
    await during('the brokers restart', async () => {
      for (const { child } of brokers) await child.call('restart', undefined);
      const aborted = await first.call('abortedInFleet', undefined);
      if (aborted > 0) throw new Error(`${aborted} agents have lost their tasks`);
    });
    await during('agents stop and release their tasks', () => first.call('closeFleet', 'hand back'));
  });
  await rig.load(async (killed) => {
    await killed.call('startFleet', { port, mailboxes });
    await killed.call('whenFleetIsBusy', undefined);
    await rig.load(async (successor) => {
      await successor.call('startFleet', { port, mailboxes });
      await during('the client is killed and another takes over', async () => {
        killed.kill();
        await successor.call('whenFleetIsBusy', undefined);
      });
      await during('agents complete their tasks and stop', () => successor.call('closeFleet', 'complete'));
    });
  });
  return stalls;
}
