import { create } from '@bufbuild/protobuf';
import type { Owner } from '../../../../src/broker/owner/owner.ts';
import { WatchTasksRequestSchema } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import { MAILBOXES } from '../traffic/traffic.ts';
import { World } from './world.ts';

/** Number of steps between two reads of the watch buffers. */
const READ_INTERVAL = 20;

/**
 * Runs a seed twice, the second time with all mailboxes watched.
 *
 * @throws InvariantViolation also if the second run differs from the first.
 */
export function runWatched(seed: number, trace: (line: string) => void = () => {}): void {
  const unwatched: string[] = [];
  new World(seed, { trace: (line) => unwatched.push(line) }).run();
  const watched: string[] = [];
  let steps = 0;
  const stepped = (owners: readonly Owner[]): void => {
    if (steps++ % READ_INTERVAL === 0) owners.forEach(readEvents);
  };
  new World(seed, { trace: (line) => watched.push(line), stepped }).run();
  const first = watched.findIndex((line, at) => line !== unwatched[at]);
  for (const line of watched.slice(0, first + 1)) trace(line);
  if (first >= 0 || watched.length !== unwatched.length)
    throw new InvariantViolation(`the run without watchers had this event instead:\n${unwatched[first]}`);
}

function readEvents({ streams: { watchBuffer } }: Owner): void {
  for (const mailbox of MAILBOXES)
    watchBuffer.read(create(WatchTasksRequestSchema, { mailbox, after: 'from the beginning' }));
}
