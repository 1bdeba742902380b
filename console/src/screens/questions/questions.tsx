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
import { EmptyPage, Pager, usePages } from '../../components/pager.tsx';
import { SearchBox } from '../../components/search-box.tsx';
import { Ago } from '../../components/time.tsx';
import { taskHref, useRoute } from '../../route.ts';
import { questionKey, QuestionView } from '../task/open-question.tsx';
import { isSearchable, withinReach } from '../tasks/filters.ts';
import { UserText } from '../../components/user-text.tsx';

const PAGE_SIZE = 20;

const ASK_SNIPPET = 'day = await job.ask("Which day suits you?")';

/** The tasks that wait for a person. */
export function QuestionsScreen(): ReactNode {
  const caller = useCaller();
  const mailbox = useRoute().parameters.get('mailbox');
  const named = mailbox ? { mailbox } : {};
  const filters = caller.listsQuestions ? named : withinReach(named, caller);
  const pages = usePages(filters);
  // A new question must not move the form in which the user is typing.
  const [isTyping, setTyping] = useState(false);
  const enabled = caller.listsQuestions === true || isSearchable(filters, caller);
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
              {tasks.length + missingPools.length === 0 && (
                <div className="panel">
                  <EmptyPage pages={pages} next={nextPageToken}>
                    <EmptyState title="No open questions" snippet={ASK_SNIPPET}>
                      A handler can ask, and needs no worker until the answer comes. In Python:
                    </EmptyState>
                  </EmptyPage>
                </div>
              )}
              <ul
                className="columns"
                onInput={() => setTyping(true)}
                onBlur={() => setTyping(false)}
                onSubmit={() => setTyping(false)}
              >
                <Questions tasks={tasks} />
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

/** Adds new questions at the end, so that they don't take the place of one that the user is reading. */
function Questions({ tasks }: { readonly tasks: readonly Task[] }): ReactNode {
  const [shown, setShown] = useState<readonly string[]>([]);
  const byKey = new Map(tasks.map((task) => [questionKey(task), task]));
  const keys = [...new Set([...shown, ...byKey.keys()])].filter((key) => byKey.has(key));
  if (keys.some((key, index) => key !== shown[index])) setShown(keys);
  return keys.map((key) => <Question key={key} task={byKey.get(key)!} />);
}

function Question({ task }: { readonly task: Task }): ReactNode {
  const { mailbox, id, question, payload } = task;
  // The list has a payload, also an empty one, for each task that the user may read.
  const isListedOnly = payload === undefined;
  const name = <UserText text={id} />;
  return (
    <li className="panel">
      <p className="muted">
        <UserText text={mailbox} /> asked <Ago time={question?.at} /> in{' '}
        {isListedOnly ? name : <a href={taskHref(task)}>{name}</a>}
      </p>
      {payload && (
        <details>
          <summary>Input of the task</summary>
          <ContentView content={payload} />
        </details>
      )}
      {question && <QuestionView task={task} question={question} isListedOnly={isListedOnly} />}
    </li>
  );
}
