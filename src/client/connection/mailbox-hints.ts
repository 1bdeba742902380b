import type { DescMessage, MessageInitShape, MessageShape } from '@bufbuild/protobuf';
import { BROADCAST, capabilityMailbox } from '../../core/mailbox-name.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import type { UnaryMethod } from './link.ts';

/** Makes unary calls to a broker, with or without a session. */
export interface UnaryCaller {
  call<I extends DescMessage, O extends DescMessage>(
    method: UnaryMethod<I, O>,
    request: MessageInitShape<I>,
  ): Promise<MessageShape<O>>;
}

/**
 * A "did you mean" hint for a task sent to the agent `shout`, which has no workers, while `type:shout` has some. Empty
 * in all other cases, and if the caller may not list mailboxes.
 */
export async function suggestMailbox(broker: UnaryCaller, mailbox: string): Promise<string> {
  if (mailbox.includes(':') || mailbox === BROADCAST) return '';
  const capability = capabilityMailbox(mailbox);
  try {
    if (!(await isServed(broker, capability)) || (await isServed(broker, mailbox))) return '';
  } catch {
    return '';
  }
  return `${capability} has workers; did you mean that?`;
}

/** Whether a worker or a consuming listener is attached to the mailbox. */
export async function isServed(broker: UnaryCaller, mailbox: string): Promise<boolean> {
  const request = { prefix: mailbox, pageSize: 1 };
  const [first] = (await broker.call(Admin.method.listMailboxes, request)).mailboxes;
  return first?.mailbox === mailbox && first.workers + first.listeners > 0;
}
