import { connect } from '../../../src/client/index.ts';
import { MAILBOX } from './chunks.ts';

/** The output of a stream: 20 chunks of 1,000 bytes. */
const CHUNKS = Array.from({ length: 20 }, (_, index) => String(index % 10).repeat(1_000));
const CONCURRENCY = 200;
/** One in this many streams has a reader. The others have a requester that waits for the result. */
const READ_EVERY = 10;

/** Runs `count` tasks with 20 KB of output each, to their end. */
export async function endStreams({
  port,
  count,
}: {
  readonly port: number;
  readonly count: number;
}): Promise<void> {
  await using hub = await connect({ address: `127.0.0.1:${port}`, env: {} });
  await hub.work(MAILBOX, (_task, { emit }) => CHUNKS.forEach((chunk) => void emit(chunk)), {
    concurrency: CONCURRENCY,
  });
  const read = async (): Promise<void> => {
    const { length } = await Array.fromAsync(hub.stream({ to: MAILBOX }));
    if (length !== CHUNKS.length + 2) throw new Error(`a stream has ${length} events`);
  };
  let started = 0;
  const run = async (): Promise<void> => {
    while (started < count) await (started++ % READ_EVERY === 0 ? read() : hub.request({ to: MAILBOX }));
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, run));
}
