import type { ReactNode } from 'react';
import { useId } from 'react';
import { usePolled } from '../../api/polling.ts';
import type { Step } from '../../api/types.ts';
import { visibleText } from '../../components/visible-text.ts';
import type { Selection } from './selection.ts';

interface StepSelectProps {
  readonly selection: Selection;
  /** The name or the id of a step, or '' for a replay that keeps all finished steps. */
  readonly value: string;
  readonly onChange: (step: string) => void;
}

/** Offers the steps from which a replay can start. A group gets the steps of its first task. */
export function StepSelect({ selection: { mailbox, query }, value, onChange }: StepSelectProps): ReactNode {
  const fieldId = useId();
  const group = 'group' in query ? query.group : undefined;
  const members = usePolled(
    '/v1/mailboxes/{mailbox}/dead-letters',
    { path: { mailbox }, query: { group, pageSize: 1 } },
    { enabled: group !== undefined, frozen: true },
  );
  const id = ('id' in query ? query.id[0] : members.data?.tasks[0]?.id) ?? '';
  const { data, error } = usePolled(
    '/v1/mailboxes/{mailbox}/tasks/{id}/steps',
    { path: { mailbox, id }, query: { pageSize: 1000 } },
    { enabled: id !== '', frozen: true },
  );
  const choices = choicesOf(data?.steps ?? [], group !== undefined);
  const failure = error ?? members.error;
  if (choices.length === 0 && value === '')
    return failure && <small>The steps are not offered: {visibleText(failure.message)}</small>;
  return (
    <div className="field">
      <span>
        <label htmlFor={fieldId}>Start from</label>
      </span>
      <select id={fieldId} value={value} onChange={({ target }) => onChange(target.value)}>
        <option value="">Where the task has failed</option>
        {choices.map(({ step, label }) => (
          <option key={step} value={step}>
            {visibleText(label)}
          </option>
        ))}
      </select>
      <small>
        Choose a step if its result was wrong, for example because of a bad prompt.
        {data?.nextPageToken && ' For later steps than these, use agenthub dead replay --from.'}
      </small>
    </div>
  );
}

/** Prefers names to ids, because an id depends on the key, which may differ among the tasks of a group. */
function choicesOf(listed: readonly Step[], isGroup: boolean): { step: string; label: string }[] {
  const lastTries = new Map(listed.filter(({ kind }) => kind === 'step').map((step) => [step.id, step]));
  const steps = [...lastTries.values()];
  const repeated = [...Map.groupBy(steps, ({ name = '' }) => name)].filter(
    ([name, same]) => same.length > 1 && name !== 'model',
  );
  const choices = steps.map(({ id, name = id, key, state }, index) => ({
    step: steps.some((other) => other.name === name && other.id !== id) ? id : name,
    label: `${index + 1}. ${name}${key ? ` (${key})` : ''}: ${state}`,
  }));
  const lastOnes = repeated.map(([name]) => ({
    step: `${name}#last`,
    label: `The last ${name} of each task`,
  }));
  if (steps.some(({ name = '' }) => /^model($|:)/.test(name)))
    lastOnes.unshift({ step: 'model#last', label: 'The last model call of each task' });
  return isGroup ? [...choices, ...lastOnes] : choices;
}
