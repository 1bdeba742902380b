import type { Command } from 'commander';
import { shortDuration } from '../../std/duration.ts';
import type { AgentView } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Cli } from '../cli.ts';
import { time } from '../format.ts';
import { examples, integerParser } from '../options.ts';
import { numberColumn } from '../output.ts';
import { limited, paged } from '../paged.ts';

/** `agenthub agents` */
export function addAgents(program: Command, cli: Cli): void {
  const command = program
    .command('agents')
    .description('List connected agents and their mailboxes')
    .argument('[prefix]', 'only names with this prefix')
    .option('--limit <number>', 'maximum number of rows', integerParser(1), 100)
    .addHelpText(
      'after',
      examples(
        ['agenthub agents', 'the first 100'],
        ['agenthub agents plan -o json', 'agents whose names start with `plan`, as JSON'],
      ),
    )
    .action(async (prefix: string | undefined, { limit }: { limit: number }) => {
      using broker = cli.caller(command);
      const all = paged(async (pageToken) => {
        const { agents, nextPageToken } = await broker.call(Admin.method.listAgents, {
          prefix: prefix ?? '',
          pageSize: Math.min(limit + 1, 1000),
          pageToken,
        });
        return { items: agents, nextPageToken };
      });
      const agents = (await limited(cli, command, all)).map(viewOf);
      const now = cli.clock.now();
      const which = prefix === undefined ? 'No agent' : `No agent whose name starts with ${prefix}`;
      cli
        .output(command)
        .list(
          agents,
          [
            { head: 'AGENT', value: ({ agent }) => agent },
            { head: 'MAILBOX', value: ({ mailbox }) => mailbox },
            { head: 'AS', value: ({ listener }) => (listener ? 'listener' : 'worker') },
            numberColumn('RUNNING', ({ inFlight }) => inFlight),
            numberColumn('WINDOW', ({ window }) => (window === 0 ? 'adaptive' : window)),
            { head: 'TYPES', value: ({ types }) => types.join(',') || 'all' },
            { head: 'SESSION', value: ({ session }) => session },
            { head: 'CLIENT', value: ({ client }) => client },
            { head: 'PEER', value: ({ peer, connected }) => (connected ? peer : 'disconnected') },
            numberColumn('FOR', ({ attachedAt }) => shortDuration(now - Date.parse(attachedAt))),
          ],
          `${which} is attached to a mailbox.`,
        );
    });
}

function viewOf(view: AgentView) {
  const { agent, mailbox, listener, window, inFlight, types, sessionId, client, peer, connected } = view;
  const attachedAt = time(Number(view.attachedAtMs));
  return {
    agent,
    mailbox,
    listener,
    window,
    inFlight,
    types,
    session: sessionId,
    client,
    peer,
    connected,
    attachedAt,
  };
}
