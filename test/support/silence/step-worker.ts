// `step-worker.ts <address> <mailbox>...`, with the SDK of the current folder. Each step prints its task and its name.
// The step `long` ends with the standard input.
import { text } from 'node:stream/consumers';

const { connect } = await import(`${process.cwd()}/src/client/index.ts`);
const [address, ...mailboxes] = process.argv.slice(2);
const released = text(process.stdin);
const hub = await connect({ address, connectTimeoutMs: 120_000 });

for (const mailbox of mailboxes)
  await hub.work(mailbox, async ({ id }, context) => {
    for (const name of ['first', 'long', 'last'])
      await context.step(name, async () => {
        console.log(id, name);
        if (name === 'long') await released;
      });
    return 'kept';
  });
