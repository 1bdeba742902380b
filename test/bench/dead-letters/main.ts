/** The memory that a dead letter takes in a broker with the default settings. Run it without arguments. */
import { tmpdir } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Hub, TaskContext } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { Rig } from '../rig.ts';

const WARM_UP = 500;
const COUNT = 5000;
const STEP_RESULT = 'x'.repeat(1000);

const rig = new Rig({ quick: false, folder: tmpdir(), profile: undefined, match: '', showProgress() {} });

/** Makes dead letters of tasks with 150 bytes, whose handler throws after so many steps. */
async function fail(hub: Hub, count: number, steps: number): Promise<void> {
  const handler = async (_task: unknown, { step }: TaskContext): Promise<never> => {
    for (let number = 0; number < steps; number++) await step(`step-${number}`, () => STEP_RESULT);
    throw new Error('the invoice has no customer');
  };
  const worker = await hub.work('invoices', handler, { concurrency: 100 });
  const task = { to: 'invoices', payload: 'x'.repeat(150), maxAttempts: 1 };
  for (let sent = 0; sent < count; sent += 100)
    await Promise.allSettled(Array.from({ length: 100 }, () => hub.request(task)));
  await worker.close();
}

for (const steps of [0, 3])
  await rig.broker({}, async ({ child, port }) => {
    const liveBytes = async (): Promise<number> => {
      await sleep(2000);
      const { heapBytes, bufferBytes } = await child.call('usage', { collect: true });
      return heapBytes + bufferBytes;
    };
    await using hub = await connect({ address: `127.0.0.1:${port}`, env: {}, logger: false });
    await fail(hub, WARM_UP, steps);
    const before = await liveBytes();
    await fail(hub, COUNT, steps);
    const kibibytes = ((await liveBytes()) - before) / COUNT / 1024;
    process.stdout.write(`${kibibytes.toFixed(1)} KiB for each dead letter with ${steps} steps of 1 KB\n`);
  });
