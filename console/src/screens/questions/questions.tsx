import type { ReactNode } from 'react';
import { useState } from 'react';
import { useCaller } from '../../api/caller.ts';
import { usePolled } from '../../api/polling.ts';
import type { Task } from '../../api/types.ts';
import { ContentView } from '../../components/content.tsx';
import { EmptyState } from '../../components/empty-state.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { MissingPools } from '../../components/notice.tsx';
import { Page } from '../../components/page.tsx';
import { Pager, usePages } from '../../components/pager.tsx';
import { SearchBox } from '../../components/search-box.tsx';
import { Ago } from '../../components/time.tsx';
import { taskHref, useRoute } from '../../route.ts';
import { AnswerForm } from '../task/answer-form.tsx';
import { keyOf } from '../task/tree.ts';
import { isSearchable, withinReach } from '../tasks/filters.ts';

const PAGE_SIZE = 20;

const ASK_SNIPPET = 'day = await job.ask("Which day suits you?")';

/** The tasks that wait for a person. */
export function QuestionsScreen(): ReactNode {
  const caller = useCaller();
  const mailbox = useRoute().parameters.get('mailbox');
  const filters = withinReach(mailbox ? { mailbox } : {}, caller);
  const pages = usePages(filters);
  // A new question must not move the form in which the user is typing.
  const [isTyping, setTyping] = useState(false);
  const enabled = isSearchable(filters, caller);
  const query = usePolled(
    '/v1/unfinished-tasks',
    {
      query: { ...filters, state: ['suspended'], actions: true, pageSize: PAGE_SIZE, pageToken: pages.token },
    },
    { enabled, frozen: isTyping },
  );
  return (
    <Page
      title="Questions"
      description="Tasks that wait for an answer from a person."
      actions={<SearchBox name="mailbox" label="Mailbox" />}
    >
      {enabled ? (
        <Loaded query={query}>
          {({ tasks, nextPageToken, missingPools }) => (
            <>
              <MissingPools pools={missingPools} />
              {tasks.length === 0 && (
                <div className="panel">
                  <EmptyState title="No open questions" snippet={ASK_SNIPPET}>
                    A handler can ask, and holds no worker until the answer comes. In Python:
                  </EmptyState>
                </div>
              )}
              <ul
                className="columns"
                onInput={() => setTyping(true)}
                onBlur={() => setTyping(false)}
                onSubmit={() => setTyping(false)}
              >
                {tasks.map((task) => (
                  <Question
                    key={`${keyOf(task)} ${task.question?.openedNumber ?? task.question?.number}`}
                    task={task}
                  />
                ))}
              </ul>
              <Pager pages={pages} next={nextPageToken} />
            </>
          )}
        </Loaded>
      ) : (
        <EmptyState title="Name a mailbox">
          You may read only some mailboxes. Enter one of them above.
        </EmptyState>
      )}
    </Page>
  );
}

function Question({ task }: { readonly task: Task }): ReactNode {
  const { mailbox, id, question, payload, actions } = task;
  const isReadable = question && (question.text ?? question.json ?? question.data) !== undefined;
  return (
    <li className="panel">
      <p className="muted">
        <bdi>{mailbox}</bdi> asked <Ago time={question?.at} /> in{' '}
        <a href={taskHref(task)}>
          <bdi>{id}</bdi>
        </a>
      </p>
      <div className="entry" data-kind="question">
        {isReadable ? (
          <ContentView content={question} />
        ) : (
          <p className="muted">You may not read this question.</p>
        )}
      </div>
      {payload && (
        <details>
          <summary>Input of the task</summary>
          <ContentView content={payload} />
        </details>
      )}
      {question && actions?.includes('answer') && <AnswerForm task={task} question={question} />}
    </li>
  );
}
