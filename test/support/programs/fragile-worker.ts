import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../src/client/index.ts';

/** A worker process with high concurrency: `fragile-worker.ts <address> <capability>`. The task `poison` crashes it. */
const [address, capability = ''] = process.argv.slice(2);
const hub = await connect({ address, logger: false });
await hub.work(
  { capability },
  async (task) => {
    if (task.text() === 'poison') process.abort();
    await sleep(20);
    return 'done';
  },
  { concurrency: 100 },
);
