import { request } from '../../api/request.ts';
import { confirmAction } from '../../components/action.tsx';
import { plural } from '../../format.ts';

/** Some dead letters of a mailbox. */
export interface Selection {
  readonly mailbox: string;
  readonly count: number;
  readonly query: { readonly id: string[] } | { readonly group: string; readonly until: string };
}

/** Asks, and then puts dead letters back into their mailbox. */
export function confirmReplay({ mailbox, count, query }: Selection): void {
  confirmAction({
    title: `Replay ${plural(count, 'dead letter')}?`,
    verb: `Replay ${plural(count, 'task')}`,
    children: (
      <p>
        Each task returns to <bdi>{mailbox}</bdi> with its attempts reset, and runs again. A task with steps
        continues after its finished steps.
      </p>
    ),
    async run() {
      const { replayed, skipped } = await request('post', '/v1/mailboxes/{mailbox}/dead-letters/replay', {
        path: { mailbox },
        query,
      });
      return `Replayed ${plural(replayed, 'task')}.${skipped ? ` Skipped ${skipped}, because sub-tasks and A2A tasks can’t be replayed.` : ''}`;
    },
  });
}

/** Asks, and then deletes dead letters. */
export function confirmDelete({ mailbox, count, query }: Selection): void {
  confirmAction({
    title: `Delete ${plural(count, 'dead letter')}?`,
    verb: `Delete ${plural(count, 'task')}`,
    isDestructive: true,
    children: (
      <p>
        A deleted task of <bdi>{mailbox}</bdi> can’t be replayed. This can’t be undone.
      </p>
    ),
    async run() {
      const { purged } = await request('delete', '/v1/mailboxes/{mailbox}/dead-letters', {
        path: { mailbox },
        query,
      });
      return `Deleted ${plural(purged, 'dead letter')}.`;
    },
  });
}
