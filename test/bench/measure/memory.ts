import type { Child } from '../child.ts';
import type { BrokerCalls } from '../broker/main.ts';
import { agents, standardShape } from '../load/shapes.ts';
import { short } from '../figures.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';
import type { Usage } from '../usage.ts';

const TEXT = `
The growth of the broker process after adding many items of one kind and collecting garbage, divided by the number of items.
One run each, on the file log. _Objects and buffers_ is what V8 and Node count as live. RSS also includes reserved memory, and
is less precise.

- **Idle attached agent**: agents attached to their own empty mailboxes, in 10 sessions.
- **Queued task**: tasks of 150 bytes in 16 mailboxes without workers. The log record of a task stays in memory. Everything
  beyond the 150 bytes counts as overhead.
- **Idle mailbox**: the difference between tasks in one mailbox each and the same tasks in 16 mailboxes.
`;

/** Measures how much memory agents, mailboxes and tasks take. */
export async function memory(rig: Rig): Promise<Report> {
  const many = rig.quick ? 20_000 : 100_000;
  const tasks = rig.quick ? 100_000 : 1_000_000;
  rig.showProgress(`${many} agents`);
  const agent = await grown(rig, many, (load, port) =>
    load('attachLoad', { port, sessions: 10, mailboxes: agents(many), window: 0 }),
  );
  rig.showProgress(`${tasks} tasks in 16 mailboxes`);
  const task = await grown(rig, tasks, (load, port) =>
    load('fillLoad', { ...standardShape(agents(16)), port, tasks, first: 0 }),
  );
  rig.showProgress(`${many} tasks in one mailbox each`);
  const apart = await grown(rig, many, (load, port) =>
    load('fillLoad', { ...standardShape(agents(many), 'task'), port, tasks: many, first: 0 }),
  );
  rig.showProgress(`${many} tasks in 16 mailboxes`);
  const together = await grown(rig, many, (load, port) =>
    load('fillLoad', { ...standardShape(agents(16), 'task'), port, tasks: many, first: 0 }),
  );
  const mailbox = { live: apart.live - together.live, rss: apart.rss - together.rss };
  const index = task.live - 150;
  return {
    text: TEXT,
    results: [
      { name: 'Memory per idle mailbox', value: `${short(mailbox.live)} B` },
      { name: 'Memory per queued task, beyond the task itself', value: `${short(index)} B` },
      { name: 'Memory per idle attached agent', value: `${short(agent.live)} B` },
    ],
    tables: [
      {
        title: 'Bytes per item',
        columns: ['', 'number', 'objects and buffers', 'RSS'],
        rows: [
          ['idle mailbox', short(many), short(mailbox.live), short(mailbox.rss)],
          ['queued task of 150 bytes, total', short(tasks), short(task.live), short(task.rss)],
          ['queued task, overhead', short(tasks), short(index), short(task.rss - 150)],
          ['idle attached agent', short(many), short(agent.live), short(agent.rss)],
        ],
      },
    ],
    charts: [],
    raw: { many, tasks, agent, task, apart, together },
  };
}

type LoadCall = Parameters<Parameters<Rig['load']>[0]>[0]['call'];

/** The memory growth of a new broker per added item, in bytes. */
function grown(
  rig: Rig,
  count: number,
  add: (call: LoadCall, port: number) => Promise<void>,
): Promise<{ live: number; rss: number }> {
  return rig.broker({}, ({ child, port }) =>
    rig.load(async (load) => {
      await load.call('attachLoad', { port, sessions: 10, mailboxes: agents(200, 'warm'), window: 0 });
      const before = await settled(child);
      await add(load.call.bind(load), port);
      const after = await settled(child);
      const live = after.heapBytes + after.bufferBytes - before.heapBytes - before.bufferBytes;
      return { live: live / count, rss: (after.rssBytes - before.rssBytes) / count };
    }),
  );
}

/** The usage after a pause that lets pending work finish. */
async function settled(child: Child<BrokerCalls>): Promise<Usage> {
  await new Promise((resolve) => setTimeout(resolve, 1500));
  return child.call('usage', { collect: true });
}
