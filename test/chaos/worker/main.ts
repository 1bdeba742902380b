import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ReceivedTask } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';

const CHUNK_INTERVAL_MS = 200;

/**
 * A worker process: `main.ts <address> <mailbox>...`. A task's payload is the number of chunks to emit. Each delivery emits
 * a different text, and returns that text as its result.
 */
const [address, ...mailboxes] = process.argv.slice(2);
const hub = await connect({ address, logger: false });
for (const mailbox of mailboxes) await hub.work(mailbox, answer, { concurrency: 100 });

async function* answer(task: ReceivedTask): AsyncGenerator<string, string> {
  const delivery = randomUUID().slice(0, 8);
  const chunks = Array.from({ length: Number(task.text()) }, (_, index) => `${delivery}:${index}\n`);
  for (const chunk of chunks) {
    yield chunk;
    await sleep(CHUNK_INTERVAL_MS);
  }
  return chunks.join('');
}
