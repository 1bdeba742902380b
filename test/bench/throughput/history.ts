import { short } from '../figures.ts';
import type { Part } from '../part.ts';
import type { Rig } from '../rig.ts';
import { alternate, tableOf } from '../rounds.ts';
import { Deployment, HISTORY_MIB, IN_FLIGHT } from './deployment.ts';

/** The warm-up fills the history. The measured requests must fit into it, so that a search can find them all. */
const FULL = { warmUp: 24_000, requests: 6000 };
const QUICK = { warmUp: 2000, requests: 1000 };

/** The CPU time of a request in one round, in microseconds. */
interface Round {
  readonly on: number;
  readonly off: number;
}

/** Measures the CPU time that the history adds to a request, with every task indexed. */
export async function history(rig: Rig): Promise<Part> {
  const { warmUp, requests } = rig.quick ? QUICK : FULL;
  const runs = { 'file log': await compare(rig, 'file'), JetStream: await compare(rig, 'jetstream') };
  return {
    text: `
**The history.** Two brokers, with and without the history, get requests of 8 KB with answers of 2 KB from the TypeScript SDK, ${IN_FLIGHT} at a time.
They take turns with ${short(requests)} requests each, after a warm-up of ${short(warmUp)}. \`history.maxBytes\` is ${HISTORY_MIB} MiB, so that the history also
deletes old tasks. The CPU time is that of the broker, and on JetStream also of the indexer and of one NATS server.
Afterwards, a search must find every measured task, with its whole request and answer.
The extra time goes to SQLite and to copies of the payloads. On JetStream, NATS stores them a second time, and the indexer's garbage collector frees their buffers.`,
    tables: [
      tableOf('Server CPU per request, with and without the history', runs, {
        'with, µs': ({ on }) => on,
        'without, µs': ({ off }) => off,
        ratio: ({ on, off }) => on / off,
      }),
    ],
    raw: runs,
  };
}

async function compare(rig: Rig, log: 'file' | 'jetstream'): Promise<Round[]> {
  const { warmUp, requests } = rig.quick ? QUICK : FULL;
  await using on = new Deployment(true);
  await using off = new Deployment(false);
  rig.showProgress(`history on the ${log} log: warm-up`);
  for (const deployment of [on, off]) {
    await deployment.start(rig.folder, log);
    await deployment.run(warmUp);
  }
  const contenders = { history: () => on.run(requests), 'no history': () => off.run(requests) };
  const { history: kept = [], 'no history': without = [] } = await alternate(rig, contenders);
  const missing = await on.countMissing(kept.flatMap(({ ids }) => ids));
  if (missing > 0) throw new Error(`the history on the ${log} log lacks ${missing} measured tasks`);
  return kept.map(({ cpuUs }, round) => ({ on: cpuUs, off: without[round]!.cpuUs }));
}
