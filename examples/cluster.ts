/** `make cluster`: a temporary cluster on this machine, with agents that keep working while you kill its servers. */
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { Agents, ANSWER_TIMEOUT_MS, NAMES } from './cluster/agents.ts';
import type { Layout } from './cluster/layout.ts';
import { layOut } from './cluster/layout.ts';
import type { Server } from './cluster/server.ts';
import { run, say, UsageError } from './crew/program.ts';

/** How long Ctrl-C waits for the last answers. */
const FINISH_MS = 10_000;
/** In a terminal, each output replaces the line with the counts. */
const CLEAR_LINE = process.stdout.isTTY ? '\r\u001B[K' : '';

const stop = new AbortController();
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => stop.abort());
// The terminal or the pipe was closed.
process.stdout.on('error', () => stop.abort());
const stopped = once(stop.signal, 'abort');

async function main(): Promise<void> {
  const port = portFlag();
  await using open = new AsyncDisposableStack();
  const folder = await mkdtemp(join(tmpdir(), 'agenthub-cluster-'));
  open.defer(() => rm(folder, { recursive: true, force: true }));
  const layout = await layOut(folder, port);
  const servers = [...layout.nats, ...layout.brokers.map(({ server }) => server), layout.indexer];
  for (const server of servers) open.defer(() => server.kill());

  say('Starting three NATS servers, three brokers and an indexer.');
  const agents = open.use(new Agents());
  const address = layout.brokers.map(({ grpc }) => grpc).join();
  const started = Promise.all(servers.map((server) => server.start())).then(() => agents.start(address));
  await Promise.race([stopped, started]);
  if (stop.signal.aborted) return;

  for (const server of servers) void reportEnd(server);
  process.on('SIGUSR2', () => {
    for (const server of servers) if (server.pid === undefined && !stop.signal.aborted) void restart(server);
  });
  say(introduction(layout));
  await showCounts(agents);
}

function introduction({ brokers, nats }: Layout): string {
  const [first, second] = brokers;
  const rows = brokers.map(
    ({ server, grpc, http }) => `  ${server.name}  gRPC ${grpc}  console http://${http}/  pid ${server.pid}`,
  );
  return `
${rows.join('\n')}
  NATS      pids ${nats.map(({ pid }) => pid).join(', ')}

${NAMES.length} agents send each other tasks. A task is lost unless its sender gets the right answer within ${ANSWER_TIMEOUT_MS / 1000} s.
Open the shard map, and run the commands in another terminal:

  Shard map      http://${first!.http}/#/cluster
  Kill broker-2  kill -9 ${second!.server.pid}
  Bring it back  kill -USR2 ${process.pid}
  Add load       ./agenthub bench --broker ${first!.grpc}

Ctrl-C stops the cluster and removes its data.
`;
}

/** Shows the agents' counts each second, and a last time after Ctrl-C. */
async function showCounts(agents: Agents): Promise<void> {
  const counts = (): string =>
    `sent ${agents.sent}   answered ${agents.answered}   waiting ${agents.waiting}   lost ${agents.lost}`;
  let reportedLosses = 0;
  const timer = setInterval(() => {
    if (agents.lost > reportedLosses) report(`Lost a task: ${agents.lastLoss}`);
    reportedLosses = agents.lost;
    process.stdout.write(process.stdout.isTTY ? `${CLEAR_LINE}${counts()}` : `${counts()}\n`);
  }, 1000);
  await stopped;
  clearInterval(timer);
  report('Waiting for the last answers.');
  await Promise.race([agents.finish(), sleep(FINISH_MS, undefined, { ref: false })]);
  report(counts());
  if (agents.answered < agents.sent) process.exitCode = 1;
}

async function restart(server: Server): Promise<void> {
  report(`Starting ${server.name}.`);
  try {
    await server.start();
    report(`${server.name} is back. To kill it again: kill -9 ${server.pid}`);
  } catch (error) {
    if (!stop.signal.aborted) report((error as Error).message);
  }
  await reportEnd(server);
}

async function reportEnd(server: Server): Promise<void> {
  await server.ended;
  if (!stop.signal.aborted) report(`${server.name} is down. To bring it back: kill -USR2 ${process.pid}`);
}

function report(text: string): void {
  process.stdout.write(CLEAR_LINE);
  say(text);
}

/** `--port` is the lowest port to try for gRPC. */
function portFlag(): number {
  const { port } = parseArgs({ options: { port: { type: 'string', default: '50051' } } }).values;
  if (/^[1-9]\d*$/.test(port) && Number(port) <= 65_535) return Number(port);
  throw new UsageError(`--port must be a number from 1 to 65535, not "${port}".`);
}

await run(main);
// After Ctrl-C during the start, an agent may still be connecting.
process.exit();
