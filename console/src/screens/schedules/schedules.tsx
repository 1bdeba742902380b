import type { ReactNode } from 'react';
import { useMemo } from 'react';
import { useCaller } from '../../api/caller.ts';
import { request } from '../../api/request.ts';
import type { ListPage } from '../../api/scan.ts';
import { pageOf, PART_SIZE, useScan } from '../../api/scan.ts';
import type { Task } from '../../api/types.ts';
import { Badge } from '../../components/badge.tsx';
import { EmptyState } from '../../components/empty-state.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { MissingPools, Notice } from '../../components/notice.tsx';
import { Page } from '../../components/page.tsx';
import type { Pages } from '../../components/pager.tsx';
import { EmptyPage, Pager, usePages } from '../../components/pager.tsx';
import { SearchBox } from '../../components/search-box.tsx';
import type { Column } from '../../components/table.tsx';
import { Name, Table } from '../../components/table.tsx';
import { UserText } from '../../components/user-text.tsx';
import { dateTime, number } from '../../format.ts';
import { href, taskHref, useRoute } from '../../route.ts';
import { keyOf } from '../task/tree.ts';
import { isSearchable, withinReach } from '../tasks/filters.ts';
import { RunNow } from './run-now.tsx';

const BY_NAME = new Intl.Collator('en', { numeric: true });

const COLUMNS: readonly Column<Task>[] = [
  {
    label: 'Schedule',
    kind: 'main',
    // The ids of schedules often differ only at their ends, so they are not shortened.
    cell: ({ mailbox, id }) => (
      <>
        <a href={taskHref({ mailbox, id })}>
          <UserText text={id} />
        </a>
        <small>
          <Name name={mailbox} link={href('schedules', { mailbox })} />
        </small>
      </>
    ),
  },
  {
    label: 'Cron',
    cell: ({ cron, timeZone }) => (
      <>
        <code className="one-line" title={cron}>
          {cron}
        </code>
        <small className="one-line" title={timeZone}>
          {timeZone}
        </small>
      </>
    ),
  },
  {
    label: 'Next, in your time',
    cell: ({ notBefore, skippedSince }) =>
      skippedSince ? <Badge tone="warning">skipping</Badge> : notBefore && dateTime(notBefore),
  },
  {
    label: 'Unfinished task',
    cell: ({ mailbox, unfinishedRun: id }) =>
      id !== undefined && <Name name={id} link={taskHref({ mailbox, id })} />,
  },
  { label: 'Actions', kind: 'actions', cell: (schedule) => <RunNow schedule={schedule} /> },
];

/** The schedules of the namespace, or of one mailbox. */
export function SchedulesScreen(): ReactNode {
  const caller = useCaller();
  const { parameters } = useRoute();
  const [mailbox, search] = [parameters.get('mailbox'), parameters.get('search') ?? ''];
  const filters = withinReach(mailbox ? { mailbox } : {}, caller);
  const pages = usePages([filters, search]);
  const enabled = isSearchable(filters, caller);
  const query = useScan(
    ['/v1/schedules', filters],
    pages.token,
    async (paging, signal) => {
      const { schedules, ...page } = await request('get', '/v1/schedules', {
        query: { mailbox: filters.mailbox, requester: filters.requester, actions: true, ...paging },
        signal,
      });
      return { items: schedules, ...page };
    },
    enabled,
  );
  return (
    <Page
      title="Schedules"
      description="The tasks that repeat. Open a schedule to see its past tasks."
      actions={
        <>
          {enabled && <SearchBox name="search" label="Name or mailbox contains" />}
          {(mailbox || !caller.readsAll) && <SearchBox name="mailbox" label="Exact mailbox" />}
        </>
      }
    >
      {enabled ? (
        <Loaded query={query}>
          {(part) => (
            <Schedules part={part} search={search} pages={pages} isFiltered={Boolean(search || mailbox)} />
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

interface SchedulesProps {
  readonly part: ListPage<Task>;
  readonly search: string;
  readonly pages: Pages;
  readonly isFiltered: boolean;
}

function Schedules({ part, search, pages, isFiltered }: SchedulesProps): ReactNode {
  const matches = useMemo(() => matching(part.items, search), [part, search]);
  const { items, nextPageToken, hasOtherParts } = pageOf({ ...part, items: matches }, pages.token);
  return (
    <>
      <MissingPools pools={part.missingPools ?? []} />
      {hasOtherParts && (
        <Notice tone="info">
          The list is long, so it is sorted and searched in parts of up to {number(PART_SIZE)} schedules. The
          next part follows the last page of this one.
        </Notice>
      )}
      <div className="panel">
        {items.length > 0 ? (
          <Table label="Schedules" rows={items} keyOf={keyOf} columns={COLUMNS} />
        ) : (
          <EmptyPage pages={pages} next={nextPageToken}>
            <EmptyState
              title={isFiltered ? 'No schedule matches' : 'No schedules'}
              snippet="agenthub task publish upper hello --id daily --repeat '0 7 * * *'"
            >
              To run a task regularly, publish it with a cron expression.
            </EmptyState>
          </EmptyPage>
        )}
      </div>
      <Pager pages={pages} next={nextPageToken} />
    </>
  );
}

/** The schedules whose id or mailbox contains a text in any case, sorted by id. */
function matching(schedules: readonly Task[], text: string): Task[] {
  const wanted = text.trim().toLowerCase();
  return schedules
    .filter(({ id, mailbox }) => [id, mailbox].some((name) => name.toLowerCase().includes(wanted)))
    .sort((a, b) => BY_NAME.compare(a.id, b.id) || BY_NAME.compare(a.mailbox, b.mailbox));
}
