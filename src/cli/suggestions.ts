import type { Command } from 'commander';
import { BROADCAST, capabilityMailbox, sourceMailbox } from '../core/mailbox-name.ts';
import { Admin } from '../wire/gen/agenthub/v1/admin_pb.ts';
import type { TaskQuery } from '../client/index.ts';
import type { Caller } from './caller.ts';
import type { Cli } from './cli.ts';
import { note } from './output.ts';
import { listTasks } from './tasks.ts';

/** Calls a broker, with or without a session. */
type Calls = Pick<Caller, 'call'>;

/**
 * A hint for people who send a task to the agent `shout`, which has no workers, although `type:shout` has some. Empty
 * if there is nothing to say, or the caller may not see mailboxes.
 */
export async function suggestMailbox(broker: Calls, mailbox: string): Promise<string> {
  if (mailbox.includes(':') || mailbox === BROADCAST) return '';
  const capability = capabilityMailbox(mailbox);
  try {
    if (!(await isServed(broker, capability)) || (await isServed(broker, mailbox))) return '';
  } catch {
    return '';
  }
  return `${capability} has workers; did you mean that?`;
}

/**
 * Tells people who have found nothing at the agent `shout` that there is something at `type:shout`, if they may know.
 */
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
      note(cli.terminal.stderr, `hint: there are some at ${capability}`);
      return;
    }
  } catch {
    // What was asked for has been answered.
  }
}

/** Whether somebody is attached to the mailbox. */
export async function isServed(broker: Calls, mailbox: string): Promise<boolean> {
  const request = { prefix: mailbox, pageSize: 1 };
  const [first] = (await broker.call(Admin.method.listMailboxes, request)).mailboxes;
  return first?.mailbox === mailbox && first.workers + first.listeners > 0;
}
