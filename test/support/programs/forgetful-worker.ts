/**
 * A handler that makes two requests and awaits them one after the other, while its task is cancelled and its hub
 * closed.
 */
import { once } from 'node:events';
import { connect } from '../../../src/client/index.ts';

const hub = await connect({ address: process.argv[2], agent: 'forgetful', logger: false });
const arrivals = new EventTarget();
const worker = await hub.work('forgetful', async (_task, { signal }) => {
  const first = hub.request({ to: 'nobody' }, { signal });
  const second = hub.request({ to: 'nobody' }, { signal });
  arrivals.dispatchEvent(new Event('both'));
  return [(await first).text(), (await second).text()];
});
const both = once(arrivals, 'both');
const { id, mailbox } = await hub.publish({ to: 'forgetful' });
await both;
await hub.cancel({ id, mailbox });
while (worker.running > 0) await new Promise(setImmediate);
void hub.request({ to: 'nobody' });
await hub.close();
await new Promise(setImmediate);
process.stdout.write('alive');
