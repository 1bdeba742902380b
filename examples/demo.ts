/** `make demo`: a temporary broker with a simulated customer support crew, to explore in the web console. */
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Hub } from '../src/client/index.ts';
import { connect } from '../src/client/index.ts';
import type { LocalBroker } from '../src/client/testing/index.ts';
import { startBroker } from '../src/client/testing/index.ts';
import { run, say } from './crew/program.ts';
import { chooseHttpPort } from './demo/http-port.ts';
import { runInbox } from './demo/inbox.ts';
import { startKnowledgeSearch } from './demo/knowledge-search.ts';
import { startOrderLookup } from './demo/order-lookup.ts';
import { startRefunds } from './demo/refund.ts';
import { startShippingLookup } from './demo/shipping-lookup.ts';
import { runTrackingPage } from './demo/tracking-page.ts';
import { describeTranslator } from './demo/translate.ts';
import { startTriage } from './demo/triage.ts';
import { startWriter, throttleWriters } from './demo/write-reply.ts';

/** Short retention bounds memory and disk, however long the demo runs and whichever mailbox is paused. */
const BROKER_FLAGS = [
  '--data-sync=none',
  '--data-max-bytes=1GiB',
  '--retention-task-ms=10m',
  '--retention-result-ms=15m',
  '--retention-dead-letter-ms=15m',
  '--retention-dead-per-mailbox=200',
  '--history-max-age-ms=2h',
  '--history-max-bytes=256MiB',
];

const INTRODUCTION = `
A customer support crew is at work. It is simulated: the answers come from templates, not from a model.

  Agents        try "write-reply", and watch its answer stream
  Tasks         open a "triage" task to see its tree, or a "translate" task to see why it waits
  Questions     approve a refund
  Dead letters  replay the lookups that failed during a carrier's outage

Ctrl-C stops the demo and removes its data.`;

async function main(args: string[]): Promise<void> {
  const httpPort = await chooseHttpPort(args);
  const stop = new AbortController();
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => stop.abort());
  const stopped = once(stop.signal, 'abort');

  await using open = new AsyncDisposableStack();
  const data = await mkdtemp(join(tmpdir(), 'agenthub-demo-'));
  open.defer(() => rm(data, { recursive: true, force: true }));
  const broker = await startBroker({
    dataDir: data,
    flags: [...BROKER_FLAGS, '--auth-local-groups=clerks', `--http-port=${httpPort}`],
  });
  // `failed` has the error of a broker that has ended early.
  open.defer(() => broker.stop().catch(() => {}));
  try {
    await Promise.race([
      stopped,
      broker.failed,
      runCrew(broker, open.use(new AsyncDisposableStack()), stop.signal),
    ]);
  } catch (error) {
    // A Ctrl-C during the start of the crew may interrupt one of its calls.
    if (!stop.signal.aborted) throw error;
  } finally {
    stop.abort();
  }
}

async function runCrew(broker: LocalBroker, open: AsyncDisposableStack, stop: AbortSignal): Promise<void> {
  // Each agent has its own connection, as it would in its own program. The console shows the handlers' errors.
  const connectAs = async (agent: string): Promise<Hub> => {
    const hub = await connect({ address: broker.address, agent, client: 'demo', env: {}, logger: false });
    return open.adopt(hub, () => hub.close({ graceMs: 0 }));
  };
  const [inbox, trackingPage] = await Promise.all([connectAs('inbox'), connectAs('tracking-page')]);
  await Promise.all([
    connectAs('triage-agent').then(startTriage),
    connectAs('order-agent').then(startOrderLookup),
    connectAs('shipping-agent').then(startShippingLookup),
    connectAs('knowledge-agent').then(startKnowledgeSearch),
    connectAs('refund-agent').then(startRefunds),
    connectAs('writer-1').then(startWriter),
    connectAs('writer-2').then(startWriter),
    throttleWriters(inbox),
    describeTranslator(broker.url),
  ]);
  say(`Console  ${broker.url}/\ngRPC     ${broker.address}\n${INTRODUCTION}`);
  await Promise.all([runInbox(inbox, stop), runTrackingPage(trackingPage, stop)]);
}

await run(() => main(process.argv.slice(2)));
