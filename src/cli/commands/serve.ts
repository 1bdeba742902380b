import { hasAgentCredentials, hasCredentials } from '../../auth/configured.ts';
import type { LoadedConfig } from '../../config/load.ts';
import type { Config } from '../../config/schema.ts';
import { redactUrl } from '../../std/redact-url.ts';
import { HubError } from '../../std/errors.ts';
import type { Logger, LogThreshold } from '../../std/logger.ts';
import type { RunningProcesses } from '../../server/processes/start.ts';
import type { Cli } from '../cli.ts';
import type { Command } from '../command.ts';
import { aborted, closed } from '../terminal.ts';
import { createLogger } from '../../server/logger.ts';
import { addConfigFlags } from '../options.ts';
import { shortenHelp } from '../short-help.ts';

const USUAL_FLAGS = {
  '--port <port>': 'port for agents (gRPC)',
  '--http-port <port>': 'port of the console, the HTTP API and metrics',
  '--grpc-host <address>': 'address to listen on; also --http-host',
  '--auth-tokens-file <path>': 'tokens for agents on other machines',
  '--data-log <kind>': 'where tasks are stored: file, jetstream or memory',
  '--data-dir <path>': 'folder for --data-log file',
  '--nats-servers <list>': 'servers for --data-log jetstream',
  '--nats-sync <when>': 'their sync_interval: always or interval',
  '--log-level <level>': 'minimum level to log, such as debug',
  '--config <path>': 'configuration file',
  '--until-stdin-closes': 'also stop when standard input closes',
};

/** `agenthub serve` */
export function addServe(program: Command, cli: Cli): void {
  const command = program
    .command('serve')
    .summary('Run a broker')
    .description(
      'Run a broker. These flags override environment variables, which override the configuration file; `agenthub config show` prints the result. SIGTERM or Ctrl-C stops the broker gracefully; a second signal stops it immediately.',
    )
    .option(
      '--until-stdin-closes',
      'Also stop when standard input closes, so that the broker ends with the program that has started it.',
    )
    .examples(
      ['agenthub serve', 'durable in ./agenthub-data, for clients on this machine'],
      ['agenthub serve --data-log memory --port 0', 'in memory, on a free port'],
      ['agenthub serve --data-log jetstream --nats-sync always --workers auto', 'a broker for each core'],
      ['agenthub serve --config /etc/agenthub.yaml', 'with a configuration file'],
    )
    .action((flags: Record<string, unknown>) => serve(cli, command, flags));
  shortenHelp(command, USUAL_FLAGS);
  addConfigFlags(command);
}

async function serve(
  cli: Cli,
  command: Command,
  { untilStdinCloses, ...flags }: Record<string, unknown>,
): Promise<void> {
  const loaded = cli.load(command, flags);
  const { config } = loaded;
  requireNatsSync(config);
  const threshold = { level: config.log.level };
  const logger = createLogger(config, cli.terminal.stderr, threshold);
  using interruption = cli.terminal.untilInterrupted();
  const signalled = aborted(interruption.signal);
  const interrupted =
    untilStdinCloses === true ? Promise.race([signalled, closed(cli.terminal.stdin)]) : signalled;
  const serving = await Promise.race([start(cli, loaded, logger, threshold), interrupted]);
  // Interrupted before it was ready: it holds nothing yet, so it can end at once.
  if (serving === undefined) return;
  const output = cli.output(command);
  output.event(readyEvent(config, serving), ...banner(cli.version, config, serving).split('\n'));
  const reason = await Promise.race([interrupted, serving.failed]);
  if (reason !== undefined) throw reason;
  logger.info({ signal: interruption.signal.reason as unknown }, 'stopping; a second signal stops at once');
  await serving.stop();
}

/** NATS acknowledges before it flushes by default, and a client can't see whether its servers do. */
function requireNatsSync({ data, nats }: Config): void {
  if (data.log !== 'jetstream' || nats.storage === 'memory' || nats.sync !== undefined) return;
  throw new HubError(
    'invalid',
    "nats.sync is missing, and NATS does not report when it flushes; put `sync_interval: always` into the servers' " +
      'jetstream block, and pass --nats-sync always. With --nats-sync interval, a power failure loses acknowledged tasks',
    { field: 'nats.sync' },
  );
}

/** A running broker, or several behind one port. */
interface Serving extends RunningProcesses {
  /** Resolves with an error if the broker fails fatally. */
  readonly failed: Promise<HubError>;
}

/** Loads the broker on demand, because no other command needs it. */
async function start(
  cli: Cli,
  { config, highWaterPercent }: LoadedConfig,
  logger: Logger,
  threshold: LogThreshold,
): Promise<Serving> {
  if (config.workers > 1) {
    const { startProcesses } = await import('../../server/processes/start.ts');
    const workers = await startProcesses(config, logger, threshold, cli.version, highWaterPercent);
    return { ...workers, failed: new Promise(() => {}) };
  }
  const { startServer } = await import('../../server/server.ts');
  const embedded = await startServer(config, logger, threshold, { percent: highWaterPercent });
  const { id, log } = embedded.broker;
  return { ...embedded, id, durability: log.durability };
}

function readyEvent({ workers, grpc, http }: Config, serving: Serving): object {
  return {
    broker: serving.id,
    grpc: `${grpc.host}:${serving.grpcPort}`,
    http: `${http.host}:${serving.httpPort}`,
    durability: serving.durability,
    ...(workers > 1 ? { workers } : {}),
    pid: process.pid,
  };
}

function banner(
  version: string,
  config: Config,
  { grpcPort, httpPort, privateHttpPort, durability }: Serving,
): string {
  const { workers, grpc, http, data, nats, tls, auth, insecure } = config;
  // In a checkout, use the script next to package.json.
  const agenthub = import.meta.filename.endsWith('.ts') ? './agenthub' : 'agenthub';
  const usesCertificate = auth.certificates !== 'none' && tls.clientCertificates === 'require';
  const needsToken = !usesCertificate && (insecure ? hasAgentCredentials(config) : hasCredentials(config));
  const clientFlags = [
    grpcPort === 50051 ? '' : ` --broker localhost:${grpcPort}`,
    tls.certFile === undefined ? '' : ' --ca-file <its CA certificate>',
    tls.clientCaFile === undefined || tls.clientCertificates === 'request'
      ? ''
      : ' --cert-file <a certificate> --key-file <its key>',
    needsToken ? ' --token <a token>' : '',
  ].join('');
  const storage = {
    memory: 'in memory only: lost when this process exits',
    file: `${data.dir} (${durability})`,
    jetstream: `${nats.streamPrefix}-… on NATS at ${redactUrl(nats.servers.join(', '))} (${durability})`,
  }[data.log];
  const scheme = tls.certFile === undefined ? 'http' : 'https';
  const origin = `${scheme}://${http.host}:${httpPort}`;
  const administration =
    privateHttpPort === undefined
      ? ''
      : ` or, with administration, at ${browserUrl(scheme, http.privateHost, privateHttpPort)}`;
  const consoleUrls =
    http.api === 'off'
      ? ''
      : `\n\nOpen the console at ${browserUrl(scheme, http.host, httpPort)}${administration}`;
  const endpoints = `
  API    ${origin}/v1/  described by /v1/openapi.json
  A2A    ${origin}/a2a/<mailbox>/
  MCP    ${origin}/mcp`;
  const api = http.api === 'off' ? '' : endpoints;
  return `AgentHub ${version} is ready.
  gRPC   ${grpc.host}:${grpcPort}${workers > 1 ? `  (${workers} workers)` : ''}
  HTTP   ${origin}  /healthz /readyz /metrics /capacity${api}
  tasks  ${storage}${consoleUrls}

Try it in another terminal:
  ${agenthub} work echo --exec ${process.platform === 'win32' ? 'more' : 'cat'}${clientFlags}
  ${agenthub} task publish echo 'hello' --wait${clientFlags}
`;
}

/** The URL at which a browser on this machine reaches a listener. Browsers refuse wildcard addresses. */
function browserUrl(scheme: string, host: string, port: number): string {
  if (host === '0.0.0.0' || host === '::') return `${scheme}://localhost:${port}/`;
  return `${scheme}://${host.includes(':') ? `[${host}]` : host}:${port}/`;
}
