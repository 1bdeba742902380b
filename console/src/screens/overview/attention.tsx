import type { LucideIcon } from 'lucide-react';
import {
  Ban,
  CalendarX,
  CirclePause,
  CloudOff,
  Hand,
  MailX,
  MessageCircleQuestion,
  TrendingUp,
  Unplug,
  UserX,
} from 'lucide-react';
import type { ReactNode } from 'react';
import { administers, useCaller } from '../../api/caller.ts';
import type { Overview } from '../../api/types.ts';
import type { Tone } from '../../components/badge.tsx';
import { EmptyState } from '../../components/empty-state.tsx';
import { Panel } from '../../components/page.tsx';
import { duration, number, plural } from '../../format.ts';
import { href } from '../../route.ts';
import { UserText } from '../../components/user-text.tsx';
import { ProblemItem, problemsOf } from './problems.tsx';

type Finding = Overview['attention']['unserved'];
type Affected = Finding['top'][number];

interface Cause {
  readonly name: keyof Overview['attention'];
  readonly icon: LucideIcon;
  readonly tone: Tone;
  readonly summary: (finding: Finding) => string;
  readonly link: (mailbox: string) => string;
}

const CAUSES: readonly Cause[] = [
  {
    name: 'unserved',
    icon: Unplug,
    tone: 'danger',
    summary: ({ mailboxes, tasks }) =>
      `${plural(tasks, 'task')} in ${plural(mailboxes, 'mailbox')} without workers`,
    link: (mailbox) => href('tasks', { mailbox, state: 'queued' }),
  },
  {
    name: 'unaccepted',
    icon: Unplug,
    tone: 'danger',
    summary: ({ tasks }) => `${plural(tasks, 'task')} that no connected worker accepts`,
    link: (mailbox) => href('tasks', { mailbox, state: 'queued' }),
  },
  {
    name: 'outage',
    icon: CloudOff,
    tone: 'danger',
    summary: ({ tasks }) => `${plural(tasks, 'task')} waiting for a service that is unavailable`,
    link: (mailbox) => href('tasks', { mailbox }),
  },
  {
    name: 'deadLetters',
    icon: MailX,
    tone: 'danger',
    summary: ({ tasks }) => plural(tasks, 'dead letter'),
    link: (mailbox) => href('dead-letters', { mailbox }),
  },
  {
    name: 'held',
    icon: Hand,
    tone: 'danger',
    summary: ({ tasks }) => plural(tasks, 'held task'),
    link: (mailbox) => href('tasks', { mailbox, held: 'true' }),
  },
  {
    name: 'setAside',
    icon: UserX,
    tone: 'danger',
    summary: ({ mailboxes }) =>
      `Workers are set aside in ${plural(mailboxes, 'mailbox')}, because they fail tasks that others complete`,
    link: (mailbox) => href('agent', { mailbox }),
  },
  {
    name: 'skipping',
    icon: CalendarX,
    tone: 'warning',
    summary: ({ tasks }) => `${plural(tasks, 'schedule')} with skipped occurrences`,
    link: (mailbox) => href('schedules', { mailbox }),
  },
  {
    name: 'growing',
    icon: TrendingUp,
    tone: 'warning',
    summary: ({ mailboxes }) => plural(mailboxes, 'growing backlog'),
    link: (mailbox) => href('mailboxes', { name: mailbox }),
  },
  {
    name: 'stopped',
    icon: Ban,
    tone: 'warning',
    summary: ({ mailboxes }) => `${plural(mailboxes, 'mailbox')} stopped by a throttle of 0`,
    link: (mailbox) => href('mailboxes', { name: mailbox }),
  },
  {
    name: 'paused',
    icon: CirclePause,
    tone: 'warning',
    summary: ({ mailboxes }) => plural(mailboxes, 'paused mailbox'),
    link: (mailbox) => href('mailboxes', { name: mailbox }),
  },
  {
    name: 'questions',
    icon: MessageCircleQuestion,
    tone: 'question',
    summary: ({ tasks }) => plural(tasks, 'open question'),
    link: (mailbox) => href('questions', { mailbox }),
  },
];

interface AttentionProps {
  readonly overview: Overview;
  /** The latest update has failed. */
  readonly isStale: boolean;
}

/** What a person should look at, with a link to each mailbox. */
export function Attention({ overview, isStale }: AttentionProps): ReactNode {
  const { attention } = overview;
  const problems = problemsOf(overview);
  const causes = CAUSES.filter(({ name }) => attention[name].mailboxes > 0);
  return (
    <Panel title="Needs attention">
      {problems.length + causes.length === 0 ? (
        <NoFindings isStale={isStale} />
      ) : (
        <ul className="attention">
          {problems.map((problem) => (
            <ProblemItem key={problem.summary} {...problem} />
          ))}
          {causes.map((cause) => (
            <Item key={cause.name} cause={cause} finding={attention[cause.name]} />
          ))}
        </ul>
      )}
    </Panel>
  );
}

function NoFindings({ isStale }: { readonly isStale: boolean }): ReactNode {
  return isStale ? (
    <EmptyState title="The state is unknown">
      The latest update has failed. Check that the brokers run.
    </EmptyState>
  ) : (
    <EmptyState title="Nothing needs attention">
      The brokers serve, every due task has a worker, no backlog grows, and there are no dead letters or open
      questions.
    </EmptyState>
  );
}

function Item({ cause, finding }: { readonly cause: Cause; readonly finding: Finding }): ReactNode {
  const others = finding.mailboxes - finding.top.length;
  return (
    <li data-tone={cause.tone}>
      <cause.icon size={32} />
      <div>
        <strong>{cause.summary(finding)}</strong>
        <ul>
          {finding.top.map(({ mailbox, tasks, oldestMs, growthPerMinute, workers, errors, types }) => (
            <li key={mailbox}>
              <a href={cause.link(mailbox)}>
                <UserText text={mailbox} />
              </a>{' '}
              <span className="muted">
                {!workers && plural(tasks, cause.name === 'skipping' ? 'schedule' : 'task')}
                {types && <Types types={types} />}
                {growthPerMinute !== undefined && `, +${number(growthPerMinute)} a minute`}
                {oldestMs !== undefined && oldestMs >= 1000 && `, oldest ${duration(oldestMs)}`}
              </span>
              {workers && <SetAside workers={workers} errors={errors} />}
            </li>
          ))}
          {others > 0 && <li className="muted">and {plural(others, 'other mailbox')}</li>}
        </ul>
      </div>
    </li>
  );
}

function Types({ types }: { readonly types: readonly string[] }): ReactNode {
  return (
    <>
      , of the {types.length === 1 ? 'type' : 'types'}{' '}
      <UserText text={types.map((type) => type || '(none)').join(', ')} />
    </>
  );
}

interface SetAsideProps {
  readonly workers: readonly string[];
  readonly errors: Affected['errors'];
}

function SetAside({ workers, errors }: SetAsideProps): ReactNode {
  const mayList = administers(useCaller(), 'listAgents');
  return [...new Set(workers)].map((worker) => {
    const name = <UserText text={worker} />;
    const error = errors?.find((each) => each.worker === worker)?.error;
    return (
      <p key={worker} className="set-aside">
        Worker {mayList ? <a href={href('agents', { prefix: worker })}>{name}</a> : name}
        {error !== undefined && (
          <span className="muted">
            : <UserText text={error} />
          </span>
        )}
      </p>
    );
  });
}
