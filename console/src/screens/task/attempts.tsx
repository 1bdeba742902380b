import type { ReactNode } from 'react';
import type { Task } from '../../api/types.ts';
import { StateBadge } from '../../components/badge.tsx';
import { ContentView } from '../../components/content.tsx';
import { Panel } from '../../components/page.tsx';
import { Ago } from '../../components/time.tsx';
import { attemptsOf } from './attempt-list.ts';
import type { Transcript } from './transcript.ts';
import { UserText } from '../../components/user-text.tsx';
import { visibleText } from '../../components/visible-text.ts';

/** The attempts of a task, with the error and the stack trace of each one that has failed. */
export function Attempts({ task, starts }: { readonly task: Task } & Pick<Transcript, 'starts'>): ReactNode {
  const attempts = attemptsOf(task, starts);
  if (attempts.length === 0) return null;
  return (
    <Panel title="Attempts">
      <ol className="attempts">
        {attempts.map(({ attempt, state, executor, at, error, stack }, index) => (
          <li key={index}>
            <div className="actions">
              <strong>Attempt {attempt}</strong>
              <StateBadge state={state} />
              <UserText text={executor} />
              <span className="muted">{at && <Ago time={at} />}</span>
            </div>
            {error !== undefined && <ContentView content={{ text: error }} />}
            {stack !== undefined && (
              <details>
                <summary>Stack trace</summary>
                <pre>{visibleText(stack)}</pre>
              </details>
            )}
          </li>
        ))}
      </ol>
    </Panel>
  );
}
