import type { ReactNode } from 'react';
import { useState } from 'react';
import { usePermissions } from '../../api/caller.ts';
import { useLatestError, usePolled } from '../../api/polling.ts';
import { statusOf } from '../../api/request.ts';
import type { Card, TaskRef } from '../../api/types.ts';
import { ContentView } from '../../components/content.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { Page, Panel } from '../../components/page.tsx';
import { href, taskHref, useRoute } from '../../route.ts';
import { Output } from '../task/output.tsx';
import { Status } from '../task/status.tsx';
import { useTask } from '../task/use-task.ts';
import { CardSummary } from './card.tsx';
import { TryForm } from './try-form.tsx';

/** The card of one agent, and a form that sends it a task. */
export function AgentScreen(): ReactNode {
  const mailbox = useRoute().parameters.get('mailbox') ?? '';
  const query = usePolled('/v1/mailboxes/{mailbox}/card', { path: { mailbox } });
  const mayPublish = usePermissions([mailbox])(mailbox, 'publish');
  const [sent, setSent] = useState<TaskRef>();
  const hasNoCard = statusOf(useLatestError(query)) === 404;
  // The form keeps its fields and its input while the broker or the worker is away.
  const [form, setForm] = useState<{ readonly card: Card | undefined }>();
  if (query.data ? query.data !== form?.card : hasNoCard && !form) setForm({ card: query.data });
  return (
    <Page
      title={mailbox || 'Agent'}
      description="Agent"
      actions={
        <a className="button" href={href('tasks', { mailbox })}>
          Show its tasks
        </a>
      }
    >
      <div className="panel">
        {hasNoCard ? (
          <p className="muted">This mailbox has no card.</p>
        ) : (
          <Loaded query={query}>{(card) => <CardDetails card={card} />}</Loaded>
        )}
      </div>
      {mayPublish && form && (
        <div className="columns">
          <Panel title="Try it">
            <TryForm
              key={JSON.stringify(form.card?.inputSchema)}
              mailbox={mailbox}
              card={form.card}
              onSent={setSent}
            />
          </Panel>
          <Panel title="Answer" actions={sent && <a href={taskHref(sent)}>Open the task</a>}>
            {sent ? (
              <Answer key={sent.id} task={sent} />
            ) : (
              <p className="muted">The answer appears here while the agent writes it.</p>
            )}
          </Panel>
        </div>
      )}
    </Page>
  );
}

function CardDetails({ card }: { readonly card: Card }): ReactNode {
  const schemas = Object.entries({ 'Input schema': card.inputSchema, 'Output schema': card.outputSchema });
  return (
    <>
      <CardSummary card={card} />
      {schemas.map(
        ([title, json]) =>
          json !== undefined && (
            <details key={title}>
              <summary>{title}</summary>
              <ContentView content={{ json }} />
            </details>
          ),
      )}
    </>
  );
}

function Answer({ task }: { readonly task: TaskRef }): ReactNode {
  const { query, transcript } = useTask(task);
  return (
    <Loaded query={query}>
      {(task) => (
        <>
          <Status task={task} />
          <Output task={task} transcript={transcript} />
        </>
      )}
    </Loaded>
  );
}
