import type { Hub } from '../../client/index.ts';
import { messageOf, retryable } from '../../std/errors.ts';
import type { Cli } from '../cli.ts';
import type { Command } from '../command.ts';
import { durationOption } from '../options.ts';
import { warn } from '../output/output.ts';

interface Flags {
  readonly agent?: string;
  readonly wait: number;
  readonly elicitation: boolean;
}

/** `agenthub mcp` */
export function addMcp(program: Command, cli: Cli): void {
  const command = program
    .command('mcp')
    .summary('Let a model give tasks to agents, over MCP')
    .description(
      'Serve the Model Context Protocol on standard input and output, for applications that run such servers. Their model can then list the agents and their tasks, give them new ones, once or every day, and get the results. The server also starts while the broker is down.',
    )
    .option('--agent <id>', 'name of the requester of the tasks (default: a new one)')
    .addOption(
      durationOption(
        '--wait',
        'how long a call waits for a result. Keep it below the timeout of the application',
        '45s',
      ),
    )
    .option(
      '--no-elicitation',
      'let the model answer approvals, and show no forms: for a client without a person',
    )
    .examples(['agenthub mcp --broker localhost:50051', 'what an application has to run'])
    .action((flags: Flags) => serve(cli, command, flags));
}

async function serve(cli: Cli, command: Command, { agent, wait: waitMs, elicitation }: Flags): Promise<void> {
  const { terminal, clock, version } = cli;
  using interruption = terminal.untilInterrupted();
  const { promise: ended, resolve: end, reject: fail } = Promise.withResolvers<void>();
  ended.catch(() => {});
  interruption.signal.addEventListener('abort', () => end());
  terminal.stdin.once('close', end).once('end', end).once('error', fail);
  await using connection = new LazyConnection(() => cli.connect(command, agent));
  // An invalid option or token ends the server. A broker that is down may be up by the first tool call.
  connection.get().catch((error: unknown) => {
    if (retryable(error)) warn(terminal.stderr, `${messageOf(error)}. Each tool call tries again`);
    else fail(error);
  });
  const { mcpServer } = await import('../../frontend/mcp/tools.ts');
  const { SessionTaskRunner } = await import('../../frontend/mcp/tasks/session-task-runner.ts');
  const { listCardTools } = await import('../../frontend/mcp/cards/card-tools.ts');
  const { ToolWatch } = await import('../../frontend/mcp/cards/tool-watch.ts');
  const { StdioTransport } = await import('../../frontend/mcp/stdio-transport.ts');
  const { serveStdio } = await import('@modelcontextprotocol/server/stdio');
  const transport = new StdioTransport(terminal.stdin, terminal.stdout);
  using cardTools = new ToolWatch(async () => listCardTools(await connection.get()), clock);
  const options = {
    connection: () => connection.get(),
    tasks: new SessionTaskRunner(clock),
    clock,
    version,
    waitMs,
    elicitation,
  };
  const served = serveStdio(() => cardTools.ready.then(() => mcpServer({ ...options, cardTools })), {
    transport,
  });
  await ended.finally(() => served.close());
}

/** Connects on demand, and again if the last attempt has failed or the broker has ended the session. */
class LazyConnection implements AsyncDisposable {
  private readonly connect: () => Promise<Hub>;
  private hub: Hub | undefined;
  private attempt: Promise<Hub> | undefined;

  constructor(connect: () => Promise<Hub>) {
    this.connect = connect;
  }

  async get(): Promise<Hub> {
    if (this.hub !== undefined && this.hub.state !== 'closed') return this.hub;
    this.attempt ??= this.connect().finally(() => (this.attempt = undefined));
    return (this.hub = await this.attempt);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const hub = (await this.attempt?.catch(() => undefined)) ?? this.hub;
    await hub?.close();
  }
}
