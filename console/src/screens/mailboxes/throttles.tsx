import type { ReactNode } from 'react';
import { useState } from 'react';
import { administers, useCaller } from '../../api/caller.ts';
import { usePolled } from '../../api/polling.ts';
import { request } from '../../api/request.ts';
import { ConfirmDialog } from '../../components/action.tsx';
import { openDialog } from '../../components/dialog.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { Panel } from '../../components/page.tsx';
import { Table } from '../../components/table.tsx';
import { UserText } from '../../components/user-text.tsx';

/** The throttles that were set at run time. Nothing is shown if there are none. */
export function Throttles(): ReactNode {
  const mayEdit = administers(useCaller(), 'setThrottle', 'removeThrottle');
  const query = usePolled('/v1/throttles', {}, { intervalMs: 10_000 });
  if (query.isPending || query.data?.throttles.length === 0) return null;
  return (
    <Panel
      title="Throttles set at run time"
      description="The throttles in the broker’s configuration apply, too."
    >
      <Loaded query={query}>
        {({ throttles }) => (
          <Table
            label="Throttles"
            rows={throttles}
            keyOf={({ mailboxes }) => mailboxes}
            columns={[
              { label: 'Mailboxes', kind: 'main', cell: ({ mailboxes }) => <UserText text={mailboxes} /> },
              {
                label: 'Limits',
                cell: ({ limits }) => limits.map((limit) => <div key={limit}>{limit}</div>),
              },
              mayEdit && {
                label: 'Actions',
                kind: 'actions',
                cell: ({ mailboxes }) => <button onClick={() => editThrottle(mailboxes)}>Edit</button>,
              },
            ]}
          />
        )}
      </Loaded>
    </Panel>
  );
}

/** Opens the dialog that sets or removes the throttle of a mailbox or a glob. */
export function editThrottle(mailboxes: string): void {
  openDialog(<ThrottleDialog mailboxes={mailboxes} />);
}

function ThrottleDialog({ mailboxes }: { readonly mailboxes: string }): ReactNode {
  const enabled = administers(useCaller(), 'listThrottles');
  const { data } = usePolled('/v1/throttles', {}, { enabled, frozen: true });
  const current = data?.throttles.find((throttle) => throttle.mailboxes === mailboxes)?.limits ?? [];
  const [text = current.join(', '), setText] = useState<string>();
  // A comma between digits, as in 1,500/1m, may be meant as a part of the number, so the broker decides.
  const limit = text.split(/(?<!\d),|,(?!\d)/).flatMap((each) => each.trim() || []);
  const run = async (): Promise<string> => {
    if (limit.length === 0) {
      const { removed } = await request('delete', '/v1/throttles/{mailboxes}', { path: { mailboxes } });
      return removed
        ? `Removed the throttle of ${mailboxes}.`
        : `${mailboxes} has no throttle that was set at run time.`;
    }
    const { limits } = await request('put', '/v1/throttles/{mailboxes}', {
      path: { mailboxes },
      query: { limit },
    });
    return `Throttled ${mailboxes} to ${limits.join(', ')}.`;
  };
  // A removal whose response was lost must not turn the dialog into one that requires a limit.
  const [hadThrottle, setHadThrottle] = useState(!enabled);
  if (current.length > 0 && !hadThrottle) setHadThrottle(true);
  const removes = limit.length === 0 && hadThrottle;
  return (
    <ConfirmDialog
      title={`Throttle ${mailboxes}`}
      verb={removes ? 'Remove the throttle' : 'Set the throttle'}
      run={run}
    >
      <label className="field">
        <span>Limits</span>
        <input value={text} required={!removes} onChange={({ target }) => setText(target.value)} />
        <small>
          Up to four, separated by a comma and a space: <code>5</code> tasks at a time, <code>60/1m</code>{' '}
          starts a minute, or <code>90000 cost/1m</code>. Add <code>per key</code> to limit each fairness key.
          No limit removes the throttle.
        </small>
      </label>
    </ConfirmDialog>
  );
}
