/** The rate of new tasks beside 1,000 held ones. Run it with the address of an idle broker as its argument. */
import { setTimeout } from 'node:timers/promises';
import type { ReceivedTask, TaskContext } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';

const HELD = 1000;
const ROUNDS = 15;
const ROUND_MS = 1000;

await using hub = await connect({ address: process.argv[2]!, logger: false });

const handler =
  (name: string) =>
  async (task: ReceivedTask, { step, ask }: TaskContext) => {
    await step(name, () => 'paid');
    if (task.text() === 'old') await ask('Ship?', { answer: {} });
  };

async function untilAll(query: object): Promise<void> {
  while ((await Array.fromAsync(hub.listTasks({ ...query, pageSize: HELD }))).length < HELD)
    await setTimeout(200);
}

/** Each round starts a worker, so all held tasks are due: the worst case. */
async function tasksPerSecond(to: string): Promise<number> {
  const worker = await hub.work(to, handler('pay'));
  const start = performance.now();
  let count = 0;
  const request = async (): Promise<void> => {
    for (; performance.now() < start + ROUND_MS; count++) await hub.request({ to });
  };
  await Promise.all(Array.from({ length: 64 }, request));
  const seconds = (performance.now() - start) / 1000;
  await worker.close();
  return count / seconds;
}

const old = await hub.work('with-held', handler('charge'), { concurrency: HELD });
const tasks = await Promise.all(
  Array.from({ length: HELD }, () => hub.publish({ to: 'with-held', payload: 'old' })),
);
await untilAll({ states: ['suspended'] });
await old.close();
const changed = await hub.work('with-held', handler('pay'), { concurrency: HELD });
for (const task of tasks) await hub.answer(task, 'yes');
await untilAll({ held: true });
await changed.close();

await tasksPerSecond('without');
const ratios: number[] = [];
for (let round = 0; round < ROUNDS; round++) {
  const [beside, alone] = [await tasksPerSecond('with-held'), await tasksPerSecond('without')];
  process.stdout.write(`${beside.toFixed(0)} tasks/s beside held tasks, ${alone.toFixed(0)} without\n`);
  ratios.push(beside / alone);
}
process.stdout.write(`median ratio: ${ratios.sort((a, b) => a - b)[ROUNDS >> 1]!.toFixed(2)}\n`);
