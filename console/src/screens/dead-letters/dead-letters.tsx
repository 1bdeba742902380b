import type { ReactNode } from 'react';
import { useCaller, usePermissions } from '../../api/caller.ts';
import { usePolled } from '../../api/polling.ts';
import { EmptyState } from '../../components/empty-state.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { MissingPools, Notice } from '../../components/notice.tsx';
import { Page } from '../../components/page.tsx';
import { SearchBox } from '../../components/search-box.tsx';
import { plural } from '../../format.ts';
import { useRoute } from '../../route.ts';
import { Group } from './group.tsx';

/** The dead letters, grouped by mailbox and error. */
export function DeadLettersScreen(): ReactNode {
  const mailbox = useRoute().parameters.get('mailbox') || undefined;
  const enabled = useCaller().readsAll || mailbox !== undefined;
  const query = usePolled('/v1/dead-letter-groups', { query: { mailbox } }, { enabled });
  const may = usePermissions(query.data?.groups.map((group) => group.mailbox) ?? []);
  return (
    <Page
      title="Dead letters"
      description="Tasks that have failed or expired permanently, grouped by their error."
      actions={<SearchBox name="mailbox" label="Mailbox" />}
    >
      {enabled ? (
        <Loaded query={query}>
          {({ groups, omittedGroups, missingPools }) => (
            <>
              <MissingPools pools={missingPools} />
              {groups.length === 0 && (
                <div className="panel">
                  <EmptyState title="No dead letters" snippet="agenthub work flaky --exec 'exit 1'">
                    A task that has used up its attempts is kept here, to be replayed when the cause is fixed.
                    To see one, send a task to this worker:
                  </EmptyState>
                </div>
              )}
              <ul className="stack">
                {groups.map((group) => (
                  <Group
                    key={`${group.mailbox} ${group.group}`}
                    group={group}
                    mayReplay={may(group.mailbox, 'replay')}
                    mayDelete={may(group.mailbox, 'delete-dead-letters')}
                  />
                ))}
              </ul>
              {omittedGroups > 0 && (
                <Notice tone="info">
                  Not shown: {plural(omittedGroups, 'smaller group')}. Name a mailbox to see fewer.
                </Notice>
              )}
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
