import type { ReactNode } from 'react';
import { useState } from 'react';
import { ApiError, request } from '../../api/request.ts';
import { confirmAction, ConfirmDialog } from '../../components/action.tsx';
import { openDialog } from '../../components/dialog.tsx';
import { FieldInputs } from '../../components/field-inputs.tsx';
import type { Field, Values } from '../../components/schema-fields.ts';
import { plural } from '../../format.ts';
import { UserText } from '../../components/user-text.tsx';

const BUDGET: Field = {
  name: 'budget',
  label: 'New budget',
  description: 'For tasks that have spent their budget: the new total of each, including what it has spent.',
  required: false,
  kind: 'integer',
  choices: [],
  initial: '',
  minimum: 1,
  maximum: Number.MAX_SAFE_INTEGER,
};

/** Some dead letters of a mailbox. */
export interface Selection {
  readonly mailbox: string;
  readonly count: number;
  /** The id of the one task, or the error of the group. */
  readonly name: string;
  readonly query: { readonly id: string[] } | { readonly group: string; readonly until: string };
}

/** Asks, and then puts dead letters back into their mailbox. */
export function confirmReplay(selection: Selection): void {
  openDialog(<ReplayDialog {...selection} />);
}

/** Offers to confirm only after the broker has given its reason. */
function ReplayDialog({ mailbox, count, name, query }: Selection): ReactNode {
  const [needsConfirmation, setNeedsConfirmation] = useState(false);
  const [confirm, setConfirm] = useState(false);
  const [values, setValues] = useState<Values>(['']);
  async function run(): Promise<string> {
    try {
      const { replayed, skipped, warning } = await request(
        'post',
        '/v1/mailboxes/{mailbox}/dead-letters/replay',
        {
          path: { mailbox },
          query: {
            ...query,
            confirm: confirm || undefined,
            budget: values[0] ? Number(values[0]) : undefined,
          },
        },
      );
      return `Replayed ${plural(replayed, 'task')}.${skipped ? ` Skipped ${skipped}, because sub-tasks and A2A tasks can’t be replayed.` : ''}${warning ? ` Warning for ${warning}.` : ''}`;
    } catch (error) {
      if (error instanceof ApiError && error.field === 'confirm') setNeedsConfirmation(true);
      throw error;
    }
  }
  return (
    <ConfirmDialog
      title={`Replay ${plural(count, 'dead letter')}?`}
      verb={needsConfirmation ? 'Replay anyway' : `Replay ${plural(count, 'task')}`}
      isDestructive={needsConfirmation}
      run={run}
    >
      <p>
        Each task returns to <UserText text={mailbox} /> with its attempts reset, and runs again. A task with
        steps continues after its finished steps. Services may forget an idempotency key after 24 hours, so
        check first whether the unfinished step of an older task has had its effect.
      </p>
      <p>
        Selected: <UserText text={name} />
      </p>
      <FieldInputs fields={[BUDGET]} values={values} onChange={setValues} />
      {needsConfirmation && (
        <label className="checkbox">
          <input
            type="checkbox"
            required
            checked={confirm}
            onChange={(event) => setConfirm(event.target.checked)}
          />
          Also replay tasks whose work may have been undone
        </label>
      )}
    </ConfirmDialog>
  );
}

/** Asks, and then deletes dead letters. */
export function confirmDelete({ mailbox, count, name, query }: Selection): void {
  confirmAction({
    title: `Delete ${plural(count, 'dead letter')}?`,
    verb: `Delete ${plural(count, 'task')}`,
    isDestructive: true,
    children: (
      <>
        <p>
          A deleted task of <UserText text={mailbox} /> can’t be replayed. This can’t be undone.
        </p>
        <p>
          Selected: <UserText text={name} />
        </p>
      </>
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
