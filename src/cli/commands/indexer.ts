import { createLogger } from '../../server/logger.ts';
import type { Cli } from '../cli.ts';
import type { Command } from '../command.ts';
import { addConfigFlags } from '../options.ts';
import { aborted } from '../terminal.ts';

/** `agenthub indexer` */
export function addIndexer(program: Command, cli: Cli): void {
  const command = program
    .command('indexer')
    .summary("Run a cluster's search index")
    .description(
      "Run the indexer, which keeps the search index of a cluster's ended tasks and answers the brokers' searches. A cluster needs one, and so does `serve --workers`; a single broker needs none. It takes the configuration and the flags of `serve`, and uses `nats.*`, `history.*`, `data.dir` for the index, and `http.host` and `http.port` for /healthz, /readyz and /metrics. An empty folder is rebuilt from NATS.",
    )
    .examples(
      ['agenthub indexer --nats-servers nats-1:4222', 'for the cluster on that NATS'],
      [
        'agenthub indexer --config /etc/agenthub.yaml --http-port 8090',
        'beside a broker, with its configuration file',
      ],
    )
    .action((flags: Record<string, unknown>) => runIndexer(cli, command, flags));
  addConfigFlags(command, true);
}

async function runIndexer(cli: Cli, command: Command, flags: Record<string, unknown>): Promise<void> {
  const { config } = cli.load(command, flags);
  const logger = createLogger(config, cli.terminal.stderr);
  using interruption = cli.terminal.untilInterrupted();
  const interrupted = aborted(interruption.signal);
  // Loaded on demand, because no other command needs it.
  const { startIndexer } = await import('../../server/indexer.ts');
  const indexer = await Promise.race([startIndexer(config, logger), interrupted]);
  if (indexer === undefined) return;
  const http = `${config.http.host}:${indexer.httpPort}`;
  cli
    .output(command)
    .event(
      { http, index: indexer.dir, pid: process.pid },
      `The indexer of the cluster ${config.nats.streamPrefix} is running.`,
      `  HTTP   http://${http}  /healthz /readyz /metrics`,
      `  index  ${indexer.dir}`,
      '',
    );
  const reason = await Promise.race([interrupted, indexer.failed]);
  await indexer.stop();
  if (reason !== undefined) throw reason;
}
