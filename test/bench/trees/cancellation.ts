import { setTimeout as sleep } from 'node:timers/promises';
import type { Hub } from '../../../src/client/index.ts';
import { Admin, connect } from '../../../src/client/index.ts';
import { median, short } from '../figures.ts';
import { withNats } from '../nats.ts';
import type { Part } from '../part.ts';
import type { Rig } from '../rig.ts';

const SIZES = [1000, 10_000];
const FAN_OUT = 100;
const MAILBOXES = 32;
const POLL_MS = 10;

const method = (rounds: number): string => `
**Cancellation.** Three brokers on one NATS server. A tree is queued in ${MAILBOXES} mailboxes, on all brokers: each task has up to ${FAN_OUT} children. The time runs
from the cancellation of the root until no mailbox has a task, which is polled every ${POLL_MS} ms. Each figure is the median of
${rounds} trees, after one for warm-up. The sizes alternate.
`;

/** Measures how the time to cancel a tree grows with its size. */
export async function cancellation(rig: Rig): Promise<Part> {
  const rounds = rig.quick ? 1 : 5;
  const runs = await withNats((nats) =>
    rig.brokers(
      () => ({ 'data-log': 'jetstream', 'nats-servers': nats.url }),
      3,
      ([first]) => measure(rig, first!.port, rounds),
    ),
  );
  const figures = SIZES.map((size) => {
    const own = runs.filter((run) => run.size === size);
    return {
      size,
      createMs: median(own.map(({ createMs }) => createMs)),
      cancelMs: median(own.map(({ cancelMs }) => cancelMs)),
    };
  });
  const ratio = figures[1]!.cancelMs / figures[0]!.cancelMs;
  return {
    text: method(rounds),
    results: [
      {
        name: 'Time to cancel a tree of 10,000 tasks, relative to 1,000 (goal ≤ 12 ×)',
        value: `${short(ratio)} ×`,
      },
    ],
    tables: [
      {
        title: 'Cancellation',
        columns: ['tasks', 'creation, ms', 'cancellation, ms'],
        rows: figures.map(({ size, createMs, cancelMs }) => [
          size.toLocaleString('en'),
          short(createMs),
          short(cancelMs),
        ]),
      },
    ],
    raw: runs,
  };
}

async function measure(rig: Rig, port: number, rounds: number) {
  await using hub = await connect({ address: `127.0.0.1:${port}`, env: {}, logger: false });
  const runs = [];
  for (let round = 0; round <= rounds; round++) {
    for (const size of SIZES) {
      rig.showProgress(`${size} tasks, round ${round}`);
      const name = (number: number) => ({
        mailbox: `node-${number % MAILBOXES}`,
        id: `${round}-${size}-${number}`,
      });
      const createMs = await timed(() => createTree(hub, size, name));
      if ((await queued(hub)) !== size) throw new Error('the tree is incomplete');
      const cancelMs = await timed(async () => {
        await hub.cancel(name(0));
        while ((await queued(hub)) > 0) await sleep(POLL_MS);
      });
      if (round > 0) runs.push({ size, createMs, cancelMs });
      // The cancelled tasks still report to the root.
      await sleep(2000);
    }
  }
  return runs;
}

/** Creates one level after the other, because a parent must exist before its children. */
async function createTree(hub: Hub, size: number, name: (number: number) => { mailbox: string; id: string }) {
  for (let first = 0; first < size; first = first * FAN_OUT + 1) {
    const level = Array.from({ length: Math.min(size, first * FAN_OUT + 1) - first }, (_, at) => first + at);
    await Promise.all(
      level.map((number) =>
        hub.publish({
          to: name(number).mailbox,
          id: name(number).id,
          parent: number === 0 ? undefined : name(Math.floor((number - 1) / FAN_OUT)),
        }),
      ),
    );
  }
}

async function queued(hub: Hub): Promise<number> {
  const { mailboxes } = await hub.call(Admin.method.listMailboxes, { prefix: 'node-' });
  return mailboxes.reduce((sum, mailbox) => sum + Number(mailbox.queued), 0);
}

async function timed(run: () => Promise<void>): Promise<number> {
  const start = performance.now();
  await run();
  return performance.now() - start;
}
