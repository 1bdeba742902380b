import { HubError } from '../../../std/errors.ts';
import { Admin } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';

/** `agenthub throttle remove` */
export function addThrottleRemove(throttle: Command, cli: Cli): void {
  const command = throttle
    .command('remove')
    .description('Remove a throttle that was set at run time')
    .argument('<mailboxes>', 'the mailbox or glob, as agenthub throttle list shows it')
    .examples(["agenthub throttle remove 'type:gpt-*'", 'all limits of this glob'])
    .action(async (mailboxes: string) => {
      using broker = cli.caller(command);
      const { removed } = await broker.call(Admin.method.removeThrottle, { mailboxes });
      if (!removed) {
        const message = `no throttle was set for ${mailboxes} at run time; see agenthub throttle list`;
        throw new HubError('not_found', message);
      }
      cli.output(command).item({ mailboxes, removed }, { removed: mailboxes });
    });
}
