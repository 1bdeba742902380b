/** Reads one event from the broker at the address in its argument. When its input ends, it leaves the loop and closes. */
import { text } from 'node:stream/consumers';
import { connect } from '../../../src/client/index.ts';

const hub = await connect({ address: process.argv[2]!, token: process.argv[3]!, logger: false });
for await (const { kind } of hub.events({ mailbox: 'type:chat', id: 'a' })) {
  process.stdout.write(kind);
  await text(process.stdin);
  break;
}
await hub.close();
