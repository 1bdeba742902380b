import type { CSSProperties, ReactNode } from 'react';
import { useMemo, useState } from 'react';
import { useLatestError, usePolled } from '../../api/polling.ts';
import { statusOf } from '../../api/request.ts';
import type { Task, TaskTree } from '../../api/types.ts';
import { STATE_TONES, StateBadge } from '../../components/badge.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { Panel } from '../../components/page.tsx';
import { useNow } from '../../components/time.tsx';
import { duration, number, plural } from '../../format.ts';
import { taskHref } from '../../route.ts';
import type { Axis } from './axis.ts';
import { axisOf, lengthOf, placeOn } from './axis.ts';
import { InputPreview } from './input-preview.tsx';
import { rowsByTime } from './rows.ts';
import { StepRow } from './step-rows.tsx';
import type { TaskStep } from './steps.ts';
import { nested, stepAt } from './steps.ts';
import type { Span, TreeTask } from './tree.ts';
import { isUnfinished, keyOf, spansOf } from './tree.ts';
import { UserText } from '../../components/user-text.tsx';

const PAGE_TASKS = 100;
const PAGE_STEPS = 50;
/** More gaps are too narrow for their durations. */
const LABELLED_GAPS = 4;

interface TimelineProps {
  readonly task: Task;
  readonly steps: readonly TaskStep[];
}

/** The steps and the tree of a task as a timeline, with their cost. Nothing is shown for a task that has none of these. */
export function Timeline({ task, steps }: TimelineProps): ReactNode {
  const { mailbox, id, parent } = task;
  const query = usePolled(
    '/v1/mailboxes/{mailbox}/tasks/{id}/tree',
    { path: { mailbox, id } },
    { intervalMs: 2000, isFinal: ({ tasks }) => !isUnfinished(task) && !tasks.some(isUnfinished) },
  );
  const tree = query.data;
  const error = useLatestError(query);
  const first = tree?.tasks[0];
  const hasTree = tree && (tree.tasks.length > 1 || parent !== undefined || first?.totalCost !== 0);
  if (!hasTree && steps.length === 0 && (!error || statusOf(error) === 404)) return null;
  const budget = tree?.budget === undefined ? '' : ` of a budget of ${number(tree.budget)}`;
  const counts = [
    steps.length > 0 && plural(steps.length, 'step'),
    tree && (tree.tasks.length > 1 || steps.length === 0) && plural(tree.tasks.length - 1, 'sub-task'),
    tree && `total cost ${number(first?.totalCost ?? 0)}${budget}`,
  ];
  return (
    <Panel
      title="Timeline"
      description={counts.filter(Boolean).join(' · ')}
      actions={parent && <a href={taskHref(parent.root)}>Open the whole tree</a>}
    >
      <Loaded query={query}>{(tree) => <Rows tree={tree} task={task} steps={steps} />}</Loaded>
    </Panel>
  );
}

function Rows({ tree: { tasks }, task, steps }: TimelineProps & { readonly tree: TaskTree }): ReactNode {
  const [visible, setVisible] = useState(PAGE_TASKS);
  const [visibleSteps, setVisibleSteps] = useState(PAGE_STEPS);
  const stepRows = useMemo(() => nested(steps), [steps]);
  const now = useNow();
  const spans = spansOf(tasks, now);
  const axis = axisOf(spans, steps, now);
  return (
    <>
      <div className="timeline" style={{ '--gaps': maskOf(axis) } as CSSProperties}>
        <Scale axis={axis} />
        <ol>
          {tasks[0] && <Row task={tasks[0]} span={spans[0]!} axis={axis} />}
          {stepRows.length > visibleSteps && (
            <li aria-level={2}>
              <button className="earlier" onClick={() => setVisibleSteps(visibleSteps + PAGE_STEPS)}>
                Show earlier steps ({number(stepRows.length - visibleSteps)} more)
              </button>
            </li>
          )}
          {rowsByTime(stepRows.slice(-visibleSteps), tasks.slice(0, visible), spans).map((row) =>
            row.task ? (
              <Row
                key={`${row.index} ${keyOf(row.task)}`}
                task={row.task}
                span={spans[row.index]!}
                axis={axis}
              />
            ) : (
              <StepRow
                key={row.step.input ? `input ${row.index}` : row.step.number}
                step={stepAt(row.step, now)}
                level={row.level}
                task={task}
                axis={axis}
                now={now}
              />
            ),
          )}
        </ol>
      </div>
      {axis.gaps.length > 0 && (
        <small>Hatched time is shortened: {duration(lengthOf(axis.gaps))} without recorded work.</small>
      )}
      {tasks.length > visible && (
        <button onClick={() => setVisible(visible + PAGE_TASKS)}>
          Show more of the {plural(tasks.length, 'task')}
        </button>
      )}
    </>
  );
}

function Scale({ axis }: { readonly axis: Axis }): ReactNode {
  const { gaps, totalMs } = axis;
  return (
    <div className="scale" aria-hidden>
      {gaps.length === 0 && (
        <>
          <span>0</span>
          <span>{duration(totalMs / 2)}</span>
          <span>{duration(totalMs)}</span>
        </>
      )}
      {gaps.length <= LABELLED_GAPS &&
        gaps.map(([from, to]) => (
          <span key={from} className="gap" style={placeOn(axis, from, to)}>
            {duration(to - from)}
          </span>
        ))}
    </div>
  );
}

/** An image that is opaque in the gaps. All rows share it, because a task may have hundreds of gaps. */
function maskOf({ gaps, share }: Axis): string {
  const stops = gaps.map(([from, to]) => `#0000 0 ${share(from) * 100}%, #000 0 ${share(to) * 100}%, `);
  return `linear-gradient(to right, ${stops.join('')}#0000 0 100%)`;
}

function Row({
  task,
  span,
  axis,
}: {
  readonly task: TreeTask;
  readonly span: Span;
  readonly axis: Axis;
}): ReactNode {
  const { depth, mailbox, id, state, cost, costReported, detached } = task;
  const indent = { '--indent': `${Math.min(depth, 8) * 14}px` } as CSSProperties;
  return (
    <li aria-level={depth + 1} data-tone={STATE_TONES[state]} style={indent}>
      <a className="one-line" href={taskHref(task)} title={id} style={{ marginLeft: 'var(--indent)' }}>
        <UserText text={mailbox} />
        {detached && ' (detached)'}
      </a>
      <span>
        <StateBadge state={state} />
      </span>
      <span className="bar" aria-hidden>
        <span
          className="waiting"
          title="Before the latest run"
          style={placeOn(axis, span.accepted, span.started)}
        />
        {task.startedAt && (
          <span className="running" title="Latest run" style={placeOn(axis, span.started, span.ended)} />
        )}
      </span>
      <span className="figure">{duration(span.ended - span.accepted)}</span>
      <span className="figure muted" title={costReported ? 'Reported cost' : 'Estimated cost'}>
        {cost > 0 && `cost ${costReported ? '' : '≈'}${number(cost)}`}
      </span>
      {depth > 0 && <InputPreview task={task} />}
    </li>
  );
}
