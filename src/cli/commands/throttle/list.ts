import { Admin } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import type { Column } from '../../output/output.ts';

const COLUMNS: readonly Column<{ mailboxes: string; limits: string[] }>[] = [
  { head: 'MAILBOXES', value: ({ mailboxes }) => mailboxes },
  { head: 'LIMITS', value: ({ limits }) => limits.join(', ') },
];

/** `agenthub throttle list` */
export function addThrottleList(throttle: Command, cli: Cli): void {
  const command = throttle
    .command('list')
    .description(
      'List the throttles that were set at run time. agenthub mailboxes also shows pauses and configured limits',
    )
    .examples(['agenthub throttle list -o json', 'as JSON'])
    .action(async () => {
      using broker = cli.caller(command);
      const { throttles } = await broker.call(Admin.method.listThrottles, {});
      const rows = throttles.map(({ mailboxes, limits }) => ({ mailboxes, limits }));
      cli.output(command).list(rows, COLUMNS, 'No throttles were set at run time.');
    });
}
