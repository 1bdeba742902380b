/** A worker process for the programs of ../program.ts. Arguments: the broker's address, and the mailbox. */
import { connect } from '../../../../src/client/index.ts';
import { systemClock } from '../../../../src/std/system.ts';
import { workOnPrograms } from './handler.ts';

const [address, mailbox] = process.argv.slice(2);
await workOnPrograms(await connect({ address }), mailbox!, {
  clock: systemClock,
  report: (note) => console.log(JSON.stringify(note)),
});
