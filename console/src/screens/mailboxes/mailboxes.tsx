import type { ReactNode } from 'react';
import { administers, useCaller, usePermissions } from '../../api/caller.ts';
import { usePolled } from '../../api/polling.ts';
import type { Mailbox } from '../../api/types.ts';
import { Badge } from '../../components/badge.tsx';
import { EmptyState } from '../../components/empty-state.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { Meter } from '../../components/meter.tsx';
import { MissingPools } from '../../components/notice.tsx';
import { Page } from '../../components/page.tsx';
import { EmptyPage, Pager, usePages } from '../../components/pager.tsx';
import { SearchBox } from '../../components/search-box.tsx';
import { Table } from '../../components/table.tsx';
import { duration, number, plural } from '../../format.ts';
import { href, navigate, useRoute } from '../../route.ts';
import { WORKER_COMMAND } from '../snippets.ts';
import { MAILBOX_ACTIONS, MailboxActions, wholeMailbox } from './actions.tsx';
import { Throttles } from './throttles.tsx';
import { UserText } from '../../components/user-text.tsx';

const PAGE_SIZE = 50;

/** The mailboxes with their backlogs, workers and throttles. */
export function MailboxesScreen(): ReactNode {
  const caller = useCaller();
  const { parameters } = useRoute();
  const contains = parameters.get('name') || undefined;
  const fullestFirst = parameters.get('sort') === 'backlog';
  const pages = usePages([contains, fullestFirst]);
  const query = usePolled('/v1/mailboxes', {
    query: { kind: 'tasks', contains, fullestFirst, pageSize: PAGE_SIZE, pageToken: pages.token },
  });
  const sort = (order: string): void =>
    navigate(href('mailboxes', { name: contains, sort: order || undefined }));
  return (
    <Page
      title="Mailboxes"
      description="Every mailbox that holds tasks or schedules, has workers or is paused."
      actions={
        <>
          <SearchBox name="name" label="Name contains" />
          <select
            aria-label="Order"
            value={fullestFirst ? 'backlog' : ''}
            onChange={({ target }) => sort(target.value)}
          >
            <option value="">By name</option>
            <option value="backlog">Fullest first</option>
          </select>
        </>
      }
    >
      <div className="panel">
        <Loaded query={query}>
          {({ mailboxes, nextPageToken, missingPools }) => (
            <>
              <MissingPools pools={missingPools} />
              {mailboxes.length > 0 ? (
                <MailboxTable mailboxes={mailboxes} />
              ) : (
                <EmptyPage pages={pages} next={nextPageToken}>
                  <EmptyState
                    title={contains ? 'No mailbox matches' : 'No mailboxes yet'}
                    snippet={WORKER_COMMAND}
                  >
                    A mailbox appears when it gets a task or a worker, such as this one:
                  </EmptyState>
                </EmptyPage>
              )}
              <Pager pages={pages} next={nextPageToken} />
            </>
          )}
        </Loaded>
      </div>
      {administers(caller, 'listThrottles') && <Throttles />}
    </Page>
  );
}

function MailboxTable({ mailboxes }: { readonly mailboxes: readonly Mailbox[] }): ReactNode {
  const names = mailboxes.map(({ mailbox }) => wholeMailbox(mailbox));
  const may = usePermissions(names);
  return (
    <Table
      label="Mailboxes"
      rows={mailboxes}
      keyOf={({ mailbox, shard }) => `${shard} ${mailbox}`}
      columns={[
        { label: 'Mailbox', kind: 'main', cell: (mailbox) => <Name {...mailbox} /> },
        { label: 'Queued', kind: 'number', cell: ({ queued, delayed }) => number(queued - delayed) },
        { label: 'Delayed', kind: 'number', cell: ({ delayed }) => number(delayed) },
        { label: 'Running', kind: 'number', cell: ({ running }) => number(running) },
        { label: 'Questions', kind: 'number', cell: ({ suspended }) => number(suspended) },
        {
          label: 'Oldest',
          kind: 'number',
          cell: (each) => (each.queued > each.delayed ? duration(each.oldestMs) : '–'),
        },
        { label: 'Workers', kind: 'number', cell: ({ workers }) => number(workers) },
        {
          label: 'Throttles',
          cell: ({ usage }) =>
            usage.map(({ limit, used, max }) => (
              <Meter key={limit} share={max === 0 ? 1 : used / max}>
                {number(used)} of {limit}
              </Meter>
            )),
        },
        names.some((name) => MAILBOX_ACTIONS.some((action) => may(name, action))) && {
          label: 'Actions',
          kind: 'actions',
          cell: (mailbox) => <MailboxActions mailbox={mailbox} may={may} />,
        },
      ]}
    />
  );
}

function Name({
  mailbox,
  paused,
  queued,
  delayed,
  workers,
  listeners,
  heldUntil,
  setAsideWorkers,
  schedules,
  usage,
}: Mailbox): ReactNode {
  return (
    <div className="actions">
      <a href={href('tasks', { mailbox: wholeMailbox(mailbox) })}>
        <UserText text={mailbox} />
      </a>
      {schedules > 0 && (
        <a className="muted" href={href('schedules', { mailbox: wholeMailbox(mailbox) })}>
          {plural(schedules, 'schedule')}
        </a>
      )}
      {paused && <Badge tone="warning">paused</Badge>}
      {usage.some(({ max }) => max === 0) && <Badge tone="warning">stopped by a throttle</Badge>}
      {heldUntil && <Badge tone="warning">held by a worker</Badge>}
      {setAsideWorkers && <Badge tone="warning">{plural(setAsideWorkers, 'worker')} set aside</Badge>}
      {queued > delayed && workers + listeners === 0 && <Badge tone="danger">no workers</Badge>}
    </div>
  );
}
