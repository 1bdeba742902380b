import type { LucideIcon } from 'lucide-react';
import {
  Bot,
  CalendarClock,
  Coins,
  Eraser,
  Gauge,
  Inbox,
  ListChecks,
  MailX,
  MessageCircleQuestion,
  Server,
} from 'lucide-react';
import type { ComponentType } from 'react';
import type { Caller } from '../api/types.ts';
import { AgentScreen } from '../screens/agents/agent.tsx';
import { AgentsScreen } from '../screens/agents/agents.tsx';
import { ClusterScreen } from '../screens/cluster/cluster.tsx';
import { CostScreen } from '../screens/cost/cost.tsx';
import { DeadLettersScreen } from '../screens/dead-letters/dead-letters.tsx';
import { ErasuresScreen } from '../screens/erasures/erasures.tsx';
import { MailboxesScreen } from '../screens/mailboxes/mailboxes.tsx';
import { OverviewScreen } from '../screens/overview/overview.tsx';
import { QuestionsScreen } from '../screens/questions/questions.tsx';
import { SchedulesScreen } from '../screens/schedules/schedules.tsx';
import { TaskScreen } from '../screens/task/task.tsx';
import { ConversationScreen } from '../screens/tasks/conversation.tsx';
import { TasksScreen } from '../screens/tasks/tasks.tsx';

/** A screen of the console. */
export interface Screen {
  /** Its name in the URL. */
  readonly name: string;
  readonly component: ComponentType;
  /** Its entry in the navigation. */
  readonly link?: { readonly label: string; readonly icon: LucideIcon };
  /** The screen whose entry is marked instead. */
  readonly parent?: string;
  /** Set if the screen calls administration routes, with the operations that the user must be allowed. */
  readonly admin?: Caller['admin'];
}

/** All screens, in the order of the navigation. The first one that a user may see is the start screen. */
export const SCREENS: readonly Screen[] = [
  {
    name: 'overview',
    component: OverviewScreen,
    link: { label: 'Overview', icon: Gauge },
    admin: ['stats', 'listMailboxes'],
  },
  { name: 'agents', component: AgentsScreen, link: { label: 'Agents', icon: Bot } },
  { name: 'agent', component: AgentScreen, parent: 'agents' },
  {
    name: 'mailboxes',
    component: MailboxesScreen,
    link: { label: 'Mailboxes', icon: Inbox },
    admin: ['listMailboxes'],
  },
  { name: 'tasks', component: TasksScreen, link: { label: 'Tasks', icon: ListChecks } },
  { name: 'task', component: TaskScreen, parent: 'tasks' },
  { name: 'conversation', component: ConversationScreen, parent: 'tasks' },
  { name: 'schedules', component: SchedulesScreen, link: { label: 'Schedules', icon: CalendarClock } },
  {
    name: 'questions',
    component: QuestionsScreen,
    link: { label: 'Questions', icon: MessageCircleQuestion },
  },
  {
    name: 'dead-letters',
    component: DeadLettersScreen,
    link: { label: 'Dead letters', icon: MailX },
    admin: [],
  },
  { name: 'cost', component: CostScreen, link: { label: 'Cost', icon: Coins } },
  {
    name: 'erasures',
    component: ErasuresScreen,
    link: { label: 'Erasures', icon: Eraser },
    admin: ['eraseTasks'],
  },
  {
    name: 'cluster',
    component: ClusterScreen,
    link: { label: 'Cluster', icon: Server },
    admin: ['describeCluster', 'listShards'],
  },
];
