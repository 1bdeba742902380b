import type { Command } from 'commander';
import { capabilityMailbox, sourceMailbox } from '../../core/mailbox-name.ts';
import { withoutPartition } from '../../core/placement/rules.ts';
import type { TaskQuery } from '../../client/index.ts';
import type { UnaryCaller } from '../../client/connection/mailbox-hints.ts';
import { suggestMailbox } from '../../client/connection/mailbox-hints.ts';
import { closest } from '../../std/did-you-mean.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Caller } from '../caller.ts';
import type { Cli } from '../cli.ts';
import { note, warn } from './output.ts';
import { listTasks } from '../tasks.ts';

/** Warns if a command names the agent `shout`, which has no workers, while `type:shout` has some. */
export async function warnOfMissingPrefix(cli: Cli, broker: UnaryCaller, mailbox: string): Promise<void> {
  const hint = await suggestMailbox(broker, mailbox);
  if (hint !== '') warn(cli.terminal.stderr, hint);
}

/** After an empty result, warns if the broker knows nothing of the mailbox, and names a similar one. */
export async function warnOfUnknownMailbox(cli: Cli, broker: UnaryCaller, mailbox: string): Promise<void> {
  const namesWith = async (prefix: string): Promise<string[]> =>
    (await broker.call(Admin.method.listMailboxes, { prefix, pageSize: 1000 })).mailboxes.map((one) =>
      withoutPartition(sourceMailbox(one.mailbox)),
    );
  try {
    const names = [...(await namesWith(mailbox)), ...(await namesWith(''))];
    if (names.includes(mailbox)) return;
    const capability = capabilityMailbox(mailbox);
    const similar = names.includes(capability) ? capability : closest(mailbox, names);
    const next = similar === undefined ? 'agenthub mailboxes lists the others' : `did you mean ${similar}?`;
    warn(cli.terminal.stderr, `the mailbox ${mailbox} has no tasks and no workers; ${next}`);
  } catch {
    // The hint is optional, and the caller may lack permission to list mailboxes.
  }
}

/** After an empty result for the agent `shout`, prints a hint if `type:shout` has matching tasks. */
export async function hintAtCapability(
  cli: Cli,
  command: Command,
  broker: Caller,
  query: TaskQuery,
): Promise<void> {
  const agent = sourceMailbox(query.mailbox ?? ':');
  if (agent.includes(':') || cli.output(command).json) return;
  const capability = capabilityMailbox(agent);
  try {
    for await (const _ of listTasks(cli, broker, { ...query, mailbox: capability, pageSize: 1 })) {
      note(cli.terminal.stderr, `hint: ${capability} has matching tasks`);
      return;
    }
  } catch {
    // The hint is optional, and the caller may lack permission for the capability.
  }
}
