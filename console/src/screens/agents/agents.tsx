import type { ReactNode } from 'react';
import { administers, useCaller, usePermissions } from '../../api/caller.ts';
import { usePolled } from '../../api/polling.ts';
import type { Card } from '../../api/types.ts';
import { EmptyState } from '../../components/empty-state.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { MissingPools } from '../../components/notice.tsx';
import { Page, Panel } from '../../components/page.tsx';
import { EmptyPage, Pager, usePages } from '../../components/pager.tsx';
import { SearchBox } from '../../components/search-box.tsx';
import { href, useRoute } from '../../route.ts';
import { WORKER_COMMAND } from '../snippets.ts';
import { CardSummary } from './card.tsx';
import { Connections } from './connections.tsx';
import { Traffic } from './traffic.tsx';
import { UserText } from '../../components/user-text.tsx';
import './agents.css';

const PAGE_SIZE = 24;

/** The cards of the agents, who sends work to whom, and the connected workers. */
export function AgentsScreen(): ReactNode {
  const listsAgents = administers(useCaller(), 'listAgents');
  const prefix = useRoute().parameters.get('prefix') ?? '';
  const pages = usePages(['cards', prefix]);
  const query = usePolled('/v1/cards', { query: { prefix, pageSize: PAGE_SIZE, pageToken: pages.token } });
  return (
    <Page
      title="Agents"
      description="What each agent does, and how busy it is."
      actions={<SearchBox name="prefix" label="Name starts with" />}
    >
      {listsAgents && prefix === '' && (
        <Panel title="Who sends work to whom" description="Tasks in the last ten minutes">
          <Traffic />
        </Panel>
      )}
      <Loaded query={query}>
        {({ cards, nextPageToken, missingPools }) => (
          <>
            <MissingPools pools={missingPools} />
            {cards.length > 0 ? (
              <Cards cards={cards} />
            ) : (
              <div className="panel">
                <EmptyPage pages={pages} next={nextPageToken}>
                  <EmptyState
                    title={prefix ? 'No card matches' : 'No agent has a card yet'}
                    snippet={`${WORKER_COMMAND} --description 'Converts text to upper case'`}
                  >
                    A worker with a description has a card here. With an input schema, it also gets a form to
                    try it.
                  </EmptyState>
                </EmptyPage>
              </div>
            )}
            <Pager pages={pages} next={nextPageToken} />
          </>
        )}
      </Loaded>
      {listsAgents && <Connections prefix={prefix} />}
    </Page>
  );
}

function Cards({ cards }: { readonly cards: readonly Card[] }): ReactNode {
  const may = usePermissions(cards.map(({ mailbox }) => mailbox));
  return (
    <ul className="cards" aria-label="Cards">
      {cards.map((card) => (
        <li key={card.mailbox} className="panel">
          <h2>
            <a href={href('agent', { mailbox: card.mailbox })}>
              <UserText text={card.mailbox} />
            </a>
          </h2>
          <CardSummary card={card}>
            {may(card.mailbox, 'publish') && (
              <a
                className="button"
                href={href('agent', { mailbox: card.mailbox })}
                aria-label={`Try ${card.mailbox}`}
              >
                Try
              </a>
            )}
          </CardSummary>
        </li>
      ))}
    </ul>
  );
}
