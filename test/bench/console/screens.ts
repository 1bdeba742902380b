import { WAITING_TASK } from './data.ts';

/** A screen of the console. */
export interface Screen {
  readonly name: string;
  /** Its URL fragment, without `#/`. */
  readonly route: string;
  /** A text that it shows only when it has its data. */
  readonly shows: string;
  /** How many of the open consoles show it during the measurement of throughput. */
  readonly consoles: number;
}

/** The measured screens. */
export const SCREENS: readonly Screen[] = [
  { name: 'Overview', route: 'overview', shows: 'review', consoles: 2 },
  { name: 'Agents', route: 'agents', shows: 'Summarizes a text', consoles: 1 },
  { name: 'One agent', route: 'agent?mailbox=agent-1', shows: 'Summarizes a text', consoles: 0 },
  { name: 'Mailboxes', route: 'mailboxes', shows: 'agent-1', consoles: 1 },
  { name: 'Mailboxes by backlog', route: 'mailboxes?sort=backlog', shows: 'review', consoles: 0 },
  { name: 'Tasks', route: 'tasks', shows: 'agent-', consoles: 2 },
  {
    name: 'One task',
    route: `task?mailbox=${WAITING_TASK.mailbox}&id=${WAITING_TASK.id}`,
    shows: 'A long text',
    consoles: 1,
  },
  { name: 'Conversation', route: 'conversation?context=rare', shows: 'type:rare', consoles: 0 },
  { name: 'Questions', route: 'questions', shows: 'Approve this?', consoles: 1 },
  { name: 'Dead letters', route: 'dead-letters', shows: 'rate limit', consoles: 1 },
  { name: 'Cluster', route: 'cluster', shows: 'file', consoles: 1 },
];
