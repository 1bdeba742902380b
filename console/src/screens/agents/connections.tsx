import type { ReactNode } from 'react';
import { usePolled } from '../../api/polling.ts';
import { request } from '../../api/request.ts';
import type { ListPage } from '../../api/scan.ts';
import { pageOf, useScan } from '../../api/scan.ts';
import type { Agent } from '../../api/types.ts';
import { Badge } from '../../components/badge.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { Meter } from '../../components/meter.tsx';
import { Panel } from '../../components/page.tsx';
import type { Pages } from '../../components/pager.tsx';
import { EmptyPage, Pager, usePages } from '../../components/pager.tsx';
import { Name, Table } from '../../components/table.tsx';
import { Ago } from '../../components/time.tsx';
import { number } from '../../format.ts';
import { href } from '../../route.ts';
import { UserText } from '../../components/user-text.tsx';
import { visibleText } from '../../components/visible-text.ts';

const PAGE_SIZE = 50;

/** The attachments of connected agents to mailboxes, whether or not they have a card. */
export function Connections({ prefix }: { readonly prefix: string }): ReactNode {
  const pages = usePages(['connections', prefix]);
  return (
    <Panel title="Connected agents">
      {prefix === '' ? <All pages={pages} /> : <Matches prefix={prefix} pages={pages} />}
    </Panel>
  );
}

function All({ pages }: { readonly pages: Pages }): ReactNode {
  const query = usePolled('/v1/agents', { query: { pageSize: PAGE_SIZE, pageToken: pages.token } });
  return (
    <Loaded query={query}>
      {({ agents, nextPageToken }) => (
        <Rows
          items={agents.filter(isWorker)}
          nextPageToken={nextPageToken}
          pages={pages}
          empty="No worker is connected."
        />
      )}
    </Loaded>
  );
}

/** The cards above are named after their mailboxes, but the broker finds a connection only by its agent. */
function Matches({ prefix, pages }: { readonly prefix: string; readonly pages: Pages }): ReactNode {
  const query = useScan(['/v1/agents'], pages.token, async (paging, signal) => {
    const { agents, nextPageToken } = await request('get', '/v1/agents', { query: paging, signal });
    return { items: agents.filter(isWorker), nextPageToken };
  });
  const matches = ({ agent, mailbox }: Agent): boolean =>
    agent.startsWith(prefix) || mailbox.startsWith(prefix);
  return (
    <Loaded query={query}>
      {(part) => (
        <Rows
          {...pageOf({ ...part, items: part.items.filter(matches) }, pages.token)}
          pages={pages}
          empty="No connected worker matches."
        />
      )}
    </Loaded>
  );
}

/** Every session that sends requests is attached to a mailbox for its results. */
function isWorker({ mailbox }: Agent): boolean {
  return !mailbox.startsWith('reply:');
}

interface RowsProps extends ListPage<Agent> {
  readonly pages: Pages;
  readonly empty: string;
}

function Rows({ items, nextPageToken, pages, empty }: RowsProps): ReactNode {
  const rows = items.map((agent, key) => ({ ...agent, key }));
  return (
    <>
      {rows.length > 0 ? (
        <Table label="Connected agents" rows={rows} keyOf={({ key }) => String(key)} columns={COLUMNS} />
      ) : (
        <EmptyPage pages={pages} next={nextPageToken}>
          <p className="muted">{empty}</p>
        </EmptyPage>
      )}
      <Pager pages={pages} next={nextPageToken} />
    </>
  );
}

const COLUMNS = [
  {
    label: 'Agent',
    kind: 'main',
    cell: ({ agent, client, peer }: Agent) => (
      <>
        <bdi className="one-line">{visibleText(agent)}</bdi>
        <small className="one-line">
          <UserText text={client} />
          {client && peer && ' · '}
          {peer}
        </small>
      </>
    ),
  },
  {
    label: 'Mailbox',
    cell: ({ mailbox }: Agent) => <Name name={mailbox} link={href('agent', { mailbox })} />,
  },
  {
    label: 'State',
    cell: ({ connected, listener, setAside }: Agent) =>
      connected && !setAside ? (
        <Badge tone="success">{listener ? 'listening' : 'online'}</Badge>
      ) : (
        <Badge tone="warning">{connected ? 'set aside' : 'reconnecting'}</Badge>
      ),
  },
  {
    label: 'Load',
    cell: ({ inFlight, window, listener }: Agent) =>
      !listener && (
        <Meter share={inFlight / window}>
          {number(inFlight)} of {number(window)}
        </Meter>
      ),
  },
  { label: 'Attached', kind: 'number', cell: ({ attachedAt }: Agent) => <Ago time={attachedAt} /> },
] as const;
