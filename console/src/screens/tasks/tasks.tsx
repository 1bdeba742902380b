import type { ReactNode } from 'react';
import { useState } from 'react';
import { useCaller } from '../../api/caller.ts';
import { usePolled } from '../../api/polling.ts';
import type { Task } from '../../api/types.ts';
import { EmptyState } from '../../components/empty-state.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { MissingPools } from '../../components/notice.tsx';
import { Page, Panel } from '../../components/page.tsx';
import { EmptyPage, Pager, usePages } from '../../components/pager.tsx';
import { useRoute } from '../../route.ts';
import { publishCommand } from '../snippets.ts';
import { keyOf } from '../task/tree.ts';
import { BulkBar } from './bulk.tsx';
import { FilterBar } from './filter-bar.tsx';
import type { Filters } from './filters.ts';
import { filtersOf, isSearchable } from './filters.ts';
import { Gaps, PartlySearched } from './gaps.tsx';
import { TaskTable } from './task-table.tsx';
import './tasks.css';

const PAGE_SIZE = 50;

/** With both lists on the screen, a long first list would hide the second. */
const SHORT_PAGE_SIZE = 10;

/** The search over unfinished and ended tasks. */
export function TasksScreen(): ReactNode {
  const caller = useCaller();
  const { parameters } = useRoute();
  const filters = filtersOf(parameters, caller);
  return (
    <Page title="Tasks" description="Search unfinished and ended tasks, newest first.">
      <FilterBar filters={filters.common} />
      {isSearchable(filters.common, caller) ? (
        <Results key={String(parameters)} filters={filters} isFiltered={parameters.size > 0} />
      ) : (
        <EmptyState title="Name a mailbox">
          You may read only some mailboxes. Enter one of them above.
        </EmptyState>
      )}
    </Page>
  );
}

function Results({
  filters,
  isFiltered,
}: {
  readonly filters: Filters;
  readonly isFiltered: boolean;
}): ReactNode {
  const [selected, setSelected] = useState<ReadonlyMap<string, Task>>(new Map());
  const selection = { selected, setSelected };
  // Rows must not move while the user selects them.
  const frozen = selected.size > 0;
  const [showsUnfinished, showsEnded] = [filters.unfinished.length > 0, filters.ended.length > 0];
  const unfinishedPages = usePages(['unfinished', filters]);
  const endedPages = usePages(['ended', filters]);
  const common = { ...filters.common, actions: true };
  const pageSize = showsEnded ? SHORT_PAGE_SIZE : PAGE_SIZE;
  const unfinished = usePolled(
    '/v1/unfinished-tasks',
    {
      query: {
        ...common,
        state: filters.unfinished,
        held: filters.held,
        pageSize,
        pageToken: unfinishedPages.token,
      },
    },
    { enabled: showsUnfinished, frozen },
  );
  const ended = usePolled(
    '/v1/tasks',
    { query: { ...common, state: filters.ended, pageSize: PAGE_SIZE, pageToken: endedPages.token } },
    { enabled: showsEnded, frozen },
  );
  // A task that ends between the two responses is in both.
  const endedRuns = new Set(ended.data?.tasks.map(runKey));
  return (
    <>
      {showsUnfinished && (
        <Panel title="Unfinished">
          <Loaded query={unfinished}>
            {({ tasks, nextPageToken, missingPools, partlySearched }) => (
              <>
                <MissingPools pools={missingPools} />
                <PartlySearched count={partlySearched} />
                <TaskTable
                  label="Unfinished tasks"
                  tasks={tasks.filter((task) => !endedRuns.has(runKey(task)))}
                  selection={selection}
                  empty={
                    <EmptyPage pages={unfinishedPages} next={nextPageToken}>
                      <p className="muted">{emptyText('unfinished', isFiltered)}</p>
                    </EmptyPage>
                  }
                />
                <Pager pages={unfinishedPages} next={nextPageToken} />
              </>
            )}
          </Loaded>
        </Panel>
      )}
      {showsEnded && (
        <Panel title="Ended">
          <Loaded query={ended}>
            {({ tasks, nextPageToken, gaps, partlySearched }) => (
              <>
                <Gaps gaps={gaps} />
                <PartlySearched count={partlySearched} />
                <TaskTable
                  label="Ended tasks"
                  tasks={tasks}
                  selection={selection}
                  empty={
                    <EmptyPage pages={endedPages} next={nextPageToken}>
                      {isFiltered ? <p className="muted">{emptyText('ended', true)}</p> : <FirstTask />}
                    </EmptyPage>
                  }
                />
                <Pager pages={endedPages} next={nextPageToken} />
              </>
            )}
          </Loaded>
        </Panel>
      )}
      {frozen && <BulkBar tasks={[...selected.values()]} clear={() => setSelected(new Map())} />}
    </>
  );
}

/** An id can be used again after its task has ended. */
function runKey(task: Task): string {
  return `${keyOf(task)} ${task.acceptedAt}`;
}

function emptyText(kind: string, isFiltered: boolean): string {
  return isFiltered
    ? `No ${kind} task matches. Filters are case-sensitive, except for the text with “Ignore case”.`
    : `There are no ${kind} tasks.`;
}

function FirstTask(): ReactNode {
  const snippet = publishCommand({ mailbox: 'upper', payload: { text: 'hello', contentType: 'text/plain' } });
  return (
    <EmptyState title="No task has ended yet" snippet={snippet}>
      Publish one:
    </EmptyState>
  );
}
