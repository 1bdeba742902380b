import type { ReactNode } from 'react';
import { useState } from 'react';
import { useCaller } from '../../api/caller.ts';
import { usePolled } from '../../api/polling.ts';
import type { Task } from '../../api/types.ts';
import { StateBadge } from '../../components/badge.tsx';
import { ContentView } from '../../components/content.tsx';
import { EmptyState } from '../../components/empty-state.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { MissingPools, Notice } from '../../components/notice.tsx';
import { Page } from '../../components/page.tsx';
import { Ago } from '../../components/time.tsx';
import { href, taskHref, useRoute } from '../../route.ts';
import { Output } from '../task/output.tsx';
import { isUnfinished, keyOf } from '../task/tree.ts';
import { useTranscript } from '../task/use-transcript.ts';
import { Gaps } from './gaps.tsx';
import { turnsOf } from './turns.ts';
import { UserText } from '../../components/user-text.tsx';

const PAGE_SIZE = 200;
const TURNS_PER_STEP = 20;

/** Each live stream holds one of the six connections that a browser opens to a host. */
const MAX_STREAMS = 3;

/** The tasks of one conversation as a thread, oldest first. */
export function ConversationScreen(): ReactNode {
  const { readsAll } = useCaller();
  const { parameters } = useRoute();
  const context = parameters.get('context') ?? '';
  const filters = { context, requester: readsAll ? undefined : (parameters.get('requester') ?? undefined) };
  const query = { ...filters, actions: true, pageSize: PAGE_SIZE };
  const unfinished = usePolled('/v1/unfinished-tasks', { query });
  const ended = usePolled('/v1/tasks', { query });
  return (
    <Page
      title={context || 'Conversation'}
      description="Conversation, without sub-tasks"
      actions={
        <a className="button" href={href('tasks', filters)}>
          Show as a list
        </a>
      }
    >
      <Loaded query={unfinished}>
        {(live) => (
          <>
            <MissingPools pools={live.missingPools} />
            {ended.error && <Notice tone="warning">Ended turns may be missing: {ended.error.message}</Notice>}
            <Gaps gaps={ended.data?.gaps ?? []} />
            {(live.nextPageToken ?? ended.data?.nextPageToken) !== undefined && (
              <Notice tone="info">Only the latest turns are shown. The list has all of them.</Notice>
            )}
            {!ended.isPending && <Thread turns={turnsOf(live.tasks, ended.data?.tasks ?? [])} />}
          </>
        )}
      </Loaded>
    </Page>
  );
}

function Thread({ turns }: { readonly turns: readonly Task[] }): ReactNode {
  const [visible, setVisible] = useState(TURNS_PER_STEP);
  if (turns.length === 0) return <EmptyState title="This conversation has no tasks that you may read" />;
  const streamed = turns
    .filter(({ state, hasSteps }) => state === 'running' || state === 'suspended' || hasSteps)
    .slice(-MAX_STREAMS);
  return (
    <>
      {turns.length > visible && (
        <button onClick={() => setVisible(visible + TURNS_PER_STEP)}>Show earlier turns</button>
      )}
      <ol className="thread" aria-label="Turns">
        {turns.slice(-visible).map((task) => (
          <Turn key={keyOf(task)} task={task} reads={!isUnfinished(task) || streamed.includes(task)} />
        ))}
      </ol>
    </>
  );
}

function Turn({ task, reads }: { readonly task: Task; readonly reads: boolean }): ReactNode {
  const transcript = useTranscript(task, reads);
  return (
    <li>
      <div className="request">
        <small>
          <UserText text={task.requester ?? 'Requester'} /> · <Ago time={task.acceptedAt} />
        </small>
        {task.payload && <ContentView content={task.payload} />}
      </div>
      <div className="panel response">
        <div className="actions spread">
          <a href={taskHref(task)}>
            <UserText text={task.mailbox} />
          </a>
          <StateBadge state={task.state} />
        </div>
        <Output task={task} transcript={transcript} />
      </div>
    </li>
  );
}
