import type { ReactNode } from 'react';
import type { Task } from '../../api/types.ts';
import { ContentView } from '../../components/content.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { Notice } from '../../components/notice.tsx';
import { Facts, Page, Panel } from '../../components/page.tsx';
import { Ago } from '../../components/time.tsx';
import { dateTime, duration, number } from '../../format.ts';
import { href, taskHref, useRoute } from '../../route.ts';
import { RunNow } from '../schedules/run-now.tsx';
import { SchedulePanels } from '../schedules/schedule-panel.tsx';
import { TaskActions } from './actions.tsx';
import { Attempts } from './attempts.tsx';
import { TaskLinks } from './links.tsx';
import { Output } from './output.tsx';
import { Status } from './status.tsx';
import { Timeline } from './timeline.tsx';
import { useTask } from './use-task.ts';
import { UserText } from '../../components/user-text.tsx';
import { visibleText } from '../../components/visible-text.ts';
import './task.css';

/** While a task is held, its status has the reason, so the warnings would repeat the advice. */
function warningsBesideStatus({ replayWarnings = [], hold }: Task): NonNullable<Task['replayWarnings']> {
  return replayWarnings.filter(({ kind }) => hold === undefined || kind !== 'held');
}

/** One task: why it waits, its input and output, its steps, its tree and its attempts. */
export function TaskScreen(): ReactNode {
  const { parameters } = useRoute();
  const path = { mailbox: parameters.get('mailbox') ?? '', id: parameters.get('id') ?? '' };
  const { query, transcript } = useTask(path);
  return (
    <Page
      title={path.id || 'Task'}
      description={
        <>
          Task in{' '}
          <a href={href('tasks', { mailbox: path.mailbox })}>
            <UserText text={path.mailbox} />
          </a>
        </>
      }
      actions={
        query.data && (
          <>
            <TaskLinks task={query.data} />
            <RunNow schedule={query.data} />
            <TaskActions task={query.data} />
          </>
        )
      }
    >
      <Loaded query={query}>
        {(task) =>
          task.erased ? (
            <Status task={task} />
          ) : (
            <>
              <Status task={task} />
              {task.schedule && <SchedulePanels schedule={task} />}
              {warningsBesideStatus(task).map(({ kind, message }, index) => (
                <Notice key={index} tone="warning">
                  {visibleText(`Replay warning (${kind}): ${message}`)}
                </Notice>
              ))}
              <div className="columns">
                <Panel title="Input">
                  {task.payload ? (
                    <ContentView content={task.payload} />
                  ) : (
                    <p className="muted">The input is not stored, or you may not read it.</p>
                  )}
                </Panel>
                {!task.schedule && (
                  <Panel title="Output">
                    <Output task={task} transcript={transcript} />
                  </Panel>
                )}
              </div>
              <Timeline task={task} steps={transcript.steps} />
              <Attempts task={task} starts={transcript.starts} />
              <Details task={task} />
            </>
          )
        }
      </Loaded>
    </Page>
  );
}

function Details({ task }: { readonly task: Task }): ReactNode {
  const { requester, executor, context, parent, acceptedAt, finishedAt, deadline, cost, headers = {} } = task;
  const link = (target: string, text: string): ReactNode => (
    <a href={target}>
      <UserText text={text} />
    </a>
  );
  return (
    <Panel title="Details">
      <Facts
        facts={{
          Type: task.type,
          Requester: requester && link(href('tasks', { requester }), requester),
          Executor: executor && link(href('tasks', { executor }), executor),
          Conversation: context && link(href('conversation', { context, requester }), context),
          Parent: parent && link(taskHref(parent), parent.id),
          Priority: task.priority,
          // The time of a schedule is that of its latest run.
          Accepted: task.schedule ? undefined : acceptedAt && <Ago time={acceptedAt} />,
          Duration: acceptedAt && finishedAt && duration(Date.parse(finishedAt) - Date.parse(acceptedAt)),
          Deadline: deadline && dateTime(deadline),
          'Estimated cost': cost && number(cost),
          Cost: task.reportedCost === undefined ? undefined : number(task.reportedCost),
          'Serial key': task.serialKey,
          'Fairness key': task.fairnessKey,
        }}
      />
      {Object.keys(headers).length > 0 && (
        <>
          <h3>Headers</h3>
          <Facts facts={headers} />
        </>
      )}
    </Panel>
  );
}
