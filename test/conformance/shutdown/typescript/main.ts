/** The worker of ../workers.ts, which shuts down as docs/guides/workers.md describes. */
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Handler } from '../../../../src/client/index.ts';
import { connect } from '../../../../src/client/index.ts';
import { parent } from './parents.ts';
import { withSteps } from './steps.ts';

const handle: Handler = async (task, context) => {
  await context.emit('started ');
  while (!existsSync(task.text())) {
    if (task.id !== 'stubborn') context.signal.throwIfAborted();
    await sleep(20);
  }
  if (task.id === 'offline') return 'started ';
  const answer = await context.request({ to: 'helper' });
  await context.emit(answer.text());
  return `started ${answer.text()}`;
};

await using hub = await connect();
process.on('SIGTERM', () => void hub.close({ graceMs: Number(process.argv[2]) * 1000 }));
const chosen = (process.env['STEPS'] && withSteps) || (process.env['PARENTS'] && parent);
const worker = await (chosen ? hub.work('jobs', chosen) : hub.work('jobs', handle, { concurrency: 2 }));
await worker.closed;
