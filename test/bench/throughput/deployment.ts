import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { CliProcess, ServeProcess } from '../../support/brokers/serve.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { cpuOf } from '../processes.ts';

/** The size of the history, in MiB. */
export const HISTORY_MIB = 256;
/** The number of capabilities. Each has a worker and a requester. */
const CAPABILITIES = 4;
/** The number of unanswered requests. */
export const IN_FLIGHT = 128;

const REQUEST = randomBytes(6000).toString('base64');
const ANSWER = randomBytes(1500).toString('base64');

/** One broker with its clients, and on JetStream with NATS and the indexer. */
export class Deployment implements AsyncDisposable {
  private readonly open = new AsyncDisposableStack();
  private readonly pids: number[] = [];
  private readonly requesters: Hub[] = [];
  private readonly hasHistory: boolean;

  constructor(hasHistory: boolean) {
    this.hasHistory = hasHistory;
  }

  async start(folder: string, log: 'file' | 'jetstream'): Promise<void> {
    const { open, pids, hasHistory } = this;
    const dir = mkdtempSync(join(folder, 'history-'));
    open.defer(() => rmSync(dir, { recursive: true, force: true }));
    const flags = [`--history-enabled=${hasHistory}`, `--history-max-bytes=${HISTORY_MIB}MiB`];
    if (log === 'jetstream') {
      const nats = open.adopt(await NatsServer.start({ folder: dir }), (server) => server.remove());
      pids.push(nats.pid!);
      flags.push(`--nats-servers=${nats.url}`);
    }
    const broker = this.own(new ServeProcess(join(dir, 'broker'), [...flags, `--data-log=${log}`]));
    pids.push((await broker.ready()).pid!);
    if (log === 'jetstream' && hasHistory) {
      const indexer = this.own(new CliProcess(['indexer', ...flags, `--data-dir=${dir}`, '--http-port=0']));
      await indexer.waitForOutput('is running');
      pids.push(indexer.pid!);
    }
    for (let number = 0; number < CAPABILITIES; number++) {
      const worker = open.use(await connect({ address: broker.grpc, agent: `worker-${number}` }));
      await worker.work({ capability: `c${number}` }, () => ANSWER, { concurrency: IN_FLIGHT });
      this.requesters.push(open.use(await connect({ address: broker.grpc, agent: `web-${number}` })));
    }
  }

  /** Makes that many round trips, and waits until the index has them. Returns their ids, and the servers' CPU time for one. */
  async run(count: number): Promise<{ readonly ids: readonly string[]; readonly cpuUs: number }> {
    const before = this.cpuUs();
    const ids: string[] = [];
    let sent = 0;
    const requester = async (hub: Hub): Promise<void> => {
      while (sent < count)
        ids.push((await hub.request({ capability: `c${sent++ % CAPABILITIES}`, payload: REQUEST })).taskId);
    };
    await Promise.all(
      Array.from({ length: IN_FLIGHT }, (_, at) => requester(this.requesters[at % CAPABILITIES]!)),
    );
    // A search waits for the summaries that are on their way.
    if (this.hasHistory) await Array.fromAsync(this.requesters[0]!.search({ idPrefix: ids.at(-1)! }));
    return { ids, cpuUs: (this.cpuUs() - before) / count };
  }

  /** How many of these tasks a search by text does not find with their whole request and answer. */
  async countMissing(ids: readonly string[]): Promise<number> {
    const missing = new Set(ids);
    for await (const { task, result } of this.requesters[0]!.search({ text: REQUEST.slice(-20) }))
      if (task.text() === REQUEST && result.text() === ANSWER) missing.delete(task.id);
    return missing.size;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.open.disposeAsync();
  }

  private own<Process extends CliProcess>(child: Process): Process {
    return this.open.adopt(child, async () => void (await child.end('SIGKILL')));
  }

  private cpuUs(): number {
    return this.pids.reduce((sum, pid) => sum + cpuOf(pid), 0);
  }
}
