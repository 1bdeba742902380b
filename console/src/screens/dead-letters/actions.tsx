import type { ReactNode } from 'react';
import { useState } from 'react';
import { usePolled } from '../../api/polling.ts';
import { ApiError, request } from '../../api/request.ts';
import type { StepReplayPlan } from '../../api/types.ts';
import { confirmAction, ConfirmDialog } from '../../components/action.tsx';
import { openDialog } from '../../components/dialog.tsx';
import { FieldInputs } from '../../components/field-inputs.tsx';
import { Loaded } from '../../components/loaded.tsx';
import type { Field, Values } from '../../components/schema-fields.ts';
import { plural } from '../../format.ts';
import { UserText } from '../../components/user-text.tsx';
import { ReplayPlan } from './replay-plan.tsx';
import type { Selection } from './selection.ts';
import { StepSelect } from './step-select.tsx';

const NONE_LEFT = 'Nothing has changed, because the selection was already replayed or deleted.';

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

/** Asks, and then puts dead letters back into their mailbox. */
export function confirmReplay(selection: Selection): void {
  openDialog(<ReplayDialog {...selection} />);
}

/** Offers to confirm only after the broker has given its reason. */
function ReplayDialog(selection: Selection): ReactNode {
  const { mailbox, count, name, query } = selection;
  const [step, setStep] = useState('');
  const [needsConfirmation, setNeedsConfirmation] = useState(false);
  const [confirm, setConfirm] = useState(false);
  const [values, setValues] = useState<Values>(['']);
  const budget = values[0] ? Number(values[0]) : undefined;
  const isFromStep = step !== '';
  // Frozen, so that the user confirms the list that they have read.
  const plan = usePolled(
    '/v1/mailboxes/{mailbox}/dead-letters/replay-from-step',
    { path: { mailbox }, query: { ...query, step, budget } },
    { enabled: isFromStep, frozen: true },
  );
  const planned = plan.data?.tasks;
  const hasRisks = isFromStep
    ? (planned?.some(({ cautions }) => cautions.length > 0) ?? false)
    : needsConfirmation;
  async function run(): Promise<string> {
    if (isFromStep) return replayFromStep(mailbox, plan.data!);
    try {
      const { replayed, warning } = await request('post', '/v1/mailboxes/{mailbox}/dead-letters/replay', {
        path: { mailbox },
        query: { ...query, confirm: confirm || undefined, budget },
      });
      if (replayed === 0 && !warning) return NONE_LEFT;
      return `Replayed ${plural(replayed, 'task')}.${warning ? ` Warning: ${warning}.` : ''}`;
    } catch (error) {
      if (error instanceof ApiError && error.field === 'confirm') setNeedsConfirmation(true);
      throw error;
    }
  }
  return (
    <ConfirmDialog
      title={`Replay ${plural(count, 'dead letter')}?`}
      verb={hasRisks ? 'Replay anyway' : `Replay ${plural(planned?.length ?? count, 'task')}`}
      isDestructive={hasRisks}
      isDisabled={isFromStep && (plan.isFetching || plan.isError || !planned?.length)}
      howToCheck={
        isFromStep
          ? 'A second attempt could run the steps once more. Go back, and check the dead letters.'
          : undefined
      }
      run={run}
    >
      <p>
        Selected in <UserText text={mailbox} />: <UserText text={name} />
      </p>
      <StepSelect
        selection={selection}
        value={step}
        onChange={(chosen) => {
          setStep(chosen);
          setConfirm(false);
        }}
      />
      {isFromStep ? (
        <>
          <p>
            Earlier steps keep their results. A repeated model call gives its tools new idempotency keys, so
            their effects may happen twice.
          </p>
          <Loaded query={plan}>{(data) => <ReplayPlan plan={data} />}</Loaded>
        </>
      ) : (
        <p>
          Each task continues after its finished steps, with its attempts reset.
          {'group' in query && ' Tasks that were run again are skipped.'}
        </p>
      )}
      <FieldInputs fields={[BUDGET]} values={values} onChange={setValues} />
      {(hasRisks || confirm) && (
        <label className="checkbox">
          <input
            type="checkbox"
            required
            checked={confirm}
            onChange={(event) => setConfirm(event.target.checked)}
          />
          Replay even if work may have been undone, or may be done twice
        </label>
      )}
    </ConfirmDialog>
  );
}

async function replayFromStep(mailbox: string, plan: StepReplayPlan): Promise<string> {
  const tasks = plan.tasks.map(({ id, confirmation }) => ({ id, confirmation }));
  const { replayed } = await request('post', '/v1/mailboxes/{mailbox}/dead-letters/replay-from-step', {
    path: { mailbox },
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ step: plan.step, budget: plan.budget, tasks }),
  });
  const left = plan.skippedCount + plan.remaining;
  return `Replayed ${plural(replayed, 'task')}.${left > 0 ? ` Skipped ${plural(left, 'task')}.` : ''}`;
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
      return purged === 0 ? NONE_LEFT : `Deleted ${plural(purged, 'dead letter')}.`;
    },
  });
}
