import type { ReactNode } from 'react';
import { request } from '../../api/request.ts';
import type { Mailbox, MailboxAction } from '../../api/types.ts';
import { confirmAction } from '../../components/action.tsx';
import { plural } from '../../format.ts';
import { editThrottle } from './throttles.tsx';

/** The actions that a row of the list offers. */
export const MAILBOX_ACTIONS: readonly MailboxAction[] = ['pause', 'throttle', 'purge'];

/** The capability that a partition such as `type:ocr~3` belongs to; any other mailbox stays as it is. */
export function wholeMailbox(mailbox: string): string {
  return mailbox.replace(/^(type:.+)~\d+$/s, '$1');
}

interface MailboxActionsProps {
  readonly mailbox: Mailbox;
  readonly may: (mailbox: string, action: MailboxAction) => boolean;
}

/** The buttons for what the user may do with a mailbox. */
export function MailboxActions({ mailbox, may }: MailboxActionsProps): ReactNode {
  const name = wholeMailbox(mailbox.mailbox);
  const { paused, queued, suspended } = mailbox;
  return (
    <>
      {may(name, 'pause') && (
        <button onClick={() => (paused ? confirmResume : confirmPause)(mailbox)}>
          {paused ? 'Resume' : 'Pause'}
        </button>
      )}
      {may(name, 'throttle') && <button onClick={() => editThrottle(name)}>Throttle</button>}
      {may(name, 'purge') && (
        <button disabled={queued + suspended === 0} onClick={() => confirmPurge(mailbox)}>
          Purge
        </button>
      )}
    </>
  );
}

function confirmPause({ mailbox: name, queued, delayed }: Mailbox): void {
  const mailbox = wholeMailbox(name);
  confirmAction({
    title: `Pause ${mailbox}?`,
    verb: 'Pause',
    children: (
      <p>
        This holds back {backlogOf(name, queued - delayed)} and all new ones until the mailbox is resumed.
        Running tasks go on.
      </p>
    ),
    async run() {
      await request('post', '/v1/mailboxes/{mailbox}/pause', { path: { mailbox } });
      return `Paused ${mailbox}.`;
    },
  });
}

function confirmResume({ mailbox: name, queued, delayed }: Mailbox): void {
  const mailbox = wholeMailbox(name);
  confirmAction({
    title: `Resume ${mailbox}?`,
    verb: 'Resume',
    children: <p>This releases {backlogOf(name, queued - delayed)} to the workers. Throttles still apply.</p>,
    async run() {
      await request('post', '/v1/mailboxes/{mailbox}/resume', { path: { mailbox } });
      return `Resumed ${mailbox}.`;
    },
  });
}

/** A pause applies to all partitions of a capability, but a row has the count of only one. */
function backlogOf(mailbox: string, queued: number): string {
  const others =
    wholeMailbox(mailbox) === mailbox ? '' : ' of this partition, those of the other partitions,';
  return `${plural(queued, 'queued task')}${others}`;
}

function confirmPurge({ mailbox, queued, delayed, suspended }: Mailbox): void {
  const count = plural(queued + suspended, 'task');
  confirmAction({
    title: `Purge ${count} from ${mailbox}?`,
    verb: `Purge ${count}`,
    isDestructive: true,
    howToCheck:
      'A second attempt would also delete the tasks that have arrived since. Go back, and check the mailbox.',
    children: (
      <p>
        This deletes {plural(queued - delayed, 'queued task')}
        {delayed > 0 && `, ${plural(delayed, 'delayed task')} (which may have finished steps)`}
        {suspended > 0 && `, ${plural(suspended, 'task')} with an open question`}, and any that arrive before
        you confirm. Their requests end as cancelled. Running tasks and schedules stay. This can’t be undone.
      </p>
    ),
    async run() {
      const { purged } = await request('delete', '/v1/mailboxes/{mailbox}/tasks', { path: { mailbox } });
      return `Purged ${plural(purged, 'task')}.`;
    },
  });
}
