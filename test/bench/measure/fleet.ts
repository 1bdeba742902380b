import { setTimeout as sleep } from 'node:timers/promises';
import { short } from '../figures.ts';
import { agents, usual } from '../load/shapes.ts';
import { withNats } from '../nats.ts';
import type { Report } from '../report.ts';
import type { Rig, RunningBroker } from '../rig.ts';

const TEXT = `
One program has as many agents in one session of the SDK as a broker allows by default, and each of them works on a task
that takes long. Then things happen to all of them at once. A broker has one thread, so while it deals with that, all
its other clients wait: the table has the longest time for which a broker did nothing else.

- **by name**: each agent has a mailbox of its own. **by capability**: all of them share one.
- **on NATS**: two brokers, of which the program is connected to the first. They restart one after the other, so each
  shard moves to the other broker and back.
`;

/** Below this, no broker seems dead to the others, and no owner stops delivering. */
const STALL_MS = 500;

/** A stall is only seen if the broker has been at rest before and after it. */
const SETTLE_MS = 500;

/** By event: for how long a broker did nothing else, in milliseconds. */
type Stalls = Record<string, number>;

/** Measures how long a broker is held up when thousands of busy agents come, go, or lose their connection. */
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
      measure(`${how}, on NATS`, 2, {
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
    targets: [
      {
        measure: `longest stall while ${short(count)} busy agents of one session come, go, or lose their connection`,
        reach: `≤ ${STALL_MS} ms`,
        got: `${short(longest)} ms`,
        reached: longest <= STALL_MS,
      },
    ],
    tables: [
      {
        title: 'Longest stall of a broker, in milliseconds',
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
    rig.tell(`${name}: ${event}`);
    await Promise.all(brokers.map(({ child }) => child.ask('forgetPauses', undefined)));
    await sleep(SETTLE_MS);
    await happen();
    await sleep(SETTLE_MS);
    const usages = await Promise.all(brokers.map(({ child }) => child.ask('usage', { collect: false })));
    stalls[event] = Math.max(...usages.map(({ longestStallMs }) => longestStallMs));
  };
  await rig.load(async (first) => {
    await first.ask('fillLoad', { ...usual(mailboxes, 'task'), port, tasks: mailboxes.length, first: 0 });
    await during('they attach, and take their tasks', async () => {
      await first.ask('startFleet', { port, mailboxes });
      await first.ask('whenFleetIsBusy', undefined);
    });
    await during('their connection breaks', () => first.ask('interruptFleet', undefined));
    await during('the brokers restart', async () => {
      for (const { child } of brokers) await child.ask('restart', undefined);
      const aborted = await first.ask('abortedInFleet', undefined);
      if (aborted > 0) throw new Error(`${aborted} agents have lost their tasks`);
    });
    await during('they stop, and hand their tasks back', () => first.ask('closeFleet', 'hand back'));
  });
  await rig.load(async (doomed) => {
    await doomed.ask('startFleet', { port, mailboxes });
    await doomed.ask('whenFleetIsBusy', undefined);
    await rig.load(async (heir) => {
      await heir.ask('startFleet', { port, mailboxes });
      await during('their program is killed, and another gets the tasks', async () => {
        doomed.kill();
        await heir.ask('whenFleetIsBusy', undefined);
      });
      await during('they complete their tasks, and stop', () => heir.ask('closeFleet', 'complete'));
    });
  });
  return stalls;
}
