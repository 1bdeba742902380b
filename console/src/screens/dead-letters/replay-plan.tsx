import type { ReactNode } from 'react';
import type { StepReplayPlan } from '../../api/types.ts';
import { Notice } from '../../components/notice.tsx';
import { UserText } from '../../components/user-text.tsx';
import { number, plural } from '../../format.ts';

type PlannedTask = StepReplayPlan['tasks'][number];

const MAX_NAMED_TASKS = 3;

/** What a replay from a step runs again, and which tasks it skips. */
export function ReplayPlan({ plan }: { readonly plan: StepReplayPlan }): ReactNode {
  const { tasks, skipped, skippedCount, remaining } = plan;
  const risks = tasks.flatMap(({ id, cautions }) => cautions.map((text) => ({ id, text })));
  return (
    <>
      {tasks.length > 0 && (
        <Notice tone="info">
          <strong>Runs again</strong>
          <TaskLines label="Runs again" lines={tasks.map((task) => ({ id: task.id, text: callsOf(task) }))} />
        </Notice>
      )}
      {risks.length > 0 && (
        <Notice tone="danger">
          <TaskLines label="Risks" lines={risks} />
        </Notice>
      )}
      {skippedCount > 0 && (
        <Notice tone="warning">
          <strong>Skips {plural(skippedCount, 'task')}</strong>
          <TaskLines label="Skipped" lines={skipped.map(({ id, reason }) => ({ id, text: reason }))} />
        </Notice>
      )}
      {remaining > 0 && (
        <Notice tone="warning">
          {plural(remaining, 'dead letter')} did not fit into this list. Replay the group again afterwards.
        </Notice>
      )}
    </>
  );
}

interface TaskLinesProps {
  readonly label: string;
  readonly lines: readonly { id: string; text: string }[];
}

/** Tasks with the same text share a line. */
function TaskLines({ label, lines }: TaskLinesProps): ReactNode {
  return (
    <ul aria-label={label}>
      {[...Map.groupBy(lines, ({ text }) => text)].map(([text, tasks]) => {
        const ids = tasks.slice(0, MAX_NAMED_TASKS).map(({ id }) => id);
        return (
          <li key={text}>
            <UserText text={listOf(ids, tasks.length)} />: <UserText text={text} />
          </li>
        );
      })}
    </ul>
  );
}

function callsOf({ calls, callCount }: PlannedTask): string {
  const texts = calls.map(({ id, kind, name = id, succeeded }) =>
    kind === 'ask' ? 'a question' : `${name} (had ${succeeded ? 'succeeded' : 'failed'})`,
  );
  return listOf(texts, callCount);
}

function listOf(first: readonly string[], total: number): string {
  return first.join(', ') + (total > first.length ? ` and ${number(total - first.length)} more` : '');
}
