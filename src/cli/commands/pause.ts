import { suggestMailbox } from '../../client/connection/mailbox-hints.ts';
import { hasWildcard } from '../../std/glob.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Cli } from '../cli.ts';
import type { Command } from '../command.ts';
import { warn } from '../output/output.ts';

/** `agenthub pause` */
export function addPause(program: Command, cli: Cli): void {
  const command = program
    .command('pause')
    .description(
      'Stop delivering the tasks of a mailbox, until agenthub resume. It still accepts tasks, and running ones finish',
    )
    .argument('<mailbox>', 'an agent, or type:<capability>')
    .examples(['agenthub pause type:summarize', 'on all brokers, also after a restart'])
    .action(async (mailbox: string) => {
      using broker = cli.caller(command);
      const { changed } = await broker.call(Admin.method.pauseMailbox, { mailbox });
      const state = changed ? 'paused' : 'already paused';
      cli.output(command).item({ mailbox, paused: true, changed }, { mailbox, state });
      const hint = hasWildcard(mailbox)
        ? 'only the mailbox with exactly this name is paused; for a glob, use agenthub throttle set with the limit 0'
        : await suggestMailbox(broker, mailbox);
      if (hint !== '') warn(cli.terminal.stderr, hint);
    });
}
