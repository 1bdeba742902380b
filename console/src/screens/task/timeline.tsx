import type { ReactNode } from 'react';
import { useState } from 'react';
import { useLatestError, usePolled } from '../../api/polling.ts';
import { statusOf } from '../../api/request.ts';
import type { Task, TaskTree } from '../../api/types.ts';
import { STATE_TONES, StateBadge } from '../../components/badge.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { Panel } from '../../components/page.tsx';
import { useNow } from '../../components/time.tsx';
import { duration, number, plural } from '../../format.ts';
import { taskHref } from '../../route.ts';
import type { Span, TreeTask } from './tree.ts';
import { isUnfinished, keyOf, spansOf } from './tree.ts';

const ROWS_PER_STEP = 100;

/** The tree of a task as a timeline, with the cost of each task. Nothing is shown for a task without a tree or cost. */
export function Timeline({ task }: { readonly task: Task }): ReactNode {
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
  if (!hasTree && (!error || statusOf(error) === 404)) return null;
  const budget = tree?.budget === undefined ? '' : ` of a budget of ${number(tree.budget)}`;
  return (
    <Panel
      title="Timeline"
      description={
        tree &&
        `${plural(tree.tasks.length - 1, 'sub-task')} · total cost ${number(first?.totalCost ?? 0)}${budget}`
      }
      actions={parent && <a href={taskHref(parent.root)}>Open the whole tree</a>}
    >
      <Loaded query={query}>{(tree) => <Rows tree={tree} />}</Loaded>
    </Panel>
  );
}

function Rows({ tree: { tasks } }: { readonly tree: TaskTree }): ReactNode {
  const [visible, setVisible] = useState(ROWS_PER_STEP);
  const { spans, totalMs } = spansOf(tasks, useNow());
  return (
    <>
      <div className="timeline">
        <div className="scale" aria-hidden>
          <span>0</span>
          <span>{duration(totalMs / 2)}</span>
          <span>{duration(totalMs)}</span>
        </div>
        <ol>
          {tasks.slice(0, visible).map((task, index) => (
            <Row key={keyOf(task)} task={task} span={spans[index]!} />
          ))}
        </ol>
      </div>
      {tasks.length > visible && (
        <button onClick={() => setVisible(visible + ROWS_PER_STEP)}>
          Show more of the {plural(tasks.length, 'task')}
        </button>
      )}
    </>
  );
}

function Row({ task, span }: { readonly task: TreeTask; readonly span: Span }): ReactNode {
  const { depth, mailbox, id, state, cost, costReported, detached } = task;
  const part = (from: number, to: number) => ({ left: `${from * 100}%`, width: `${(to - from) * 100}%` });
  return (
    <li aria-level={depth + 1} data-tone={STATE_TONES[state]}>
      <a
        className="one-line"
        href={taskHref(task)}
        title={id}
        style={{ marginLeft: Math.min(depth, 8) * 14 }}
      >
        <bdi>{mailbox}</bdi>
        {detached && ' (detached)'}
      </a>
      <span>
        <StateBadge state={state} />
      </span>
      <span className="bar" aria-hidden>
        <span className="waiting" title="Waiting" style={part(span.accepted, span.started)} />
        {task.startedAt && (
          <span className="running" title="Running" style={part(span.started, span.ended)} />
        )}
      </span>
      <span className="figure">{duration(span.durationMs)}</span>
      <span className="figure muted" title={costReported ? 'Reported cost' : 'Estimated cost'}>
        {cost > 0 && `cost ${costReported ? '' : '≈'}${number(cost)}`}
      </span>
    </li>
  );
}
