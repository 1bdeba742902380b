import type { Page } from 'playwright-core';
import { ANSWERED, ASKING, escaped, FAILED, name, QUEUED, RUNNING, text } from './hostile.ts';
import { expectText, expectTexts, visit } from './page.ts';

/** A screen of a populated namespace. */
export interface Stop {
  readonly screen: string;
  readonly query?: object;
  readonly heading: string;
  /** What it shows to everyone who may read all mailboxes. */
  readonly shows: readonly string[];
  /** What it also shows to an administrator. */
  readonly offers?: readonly string[];
}

const names = (...labels: string[]): string[] => labels.map(name);
const texts = (...labels: string[]): string[] => labels.map(text);

/** Every screen. */
export const TOUR: readonly Stop[] = [
  { screen: 'overview', heading: 'Overview', shows: names('idle', 'flaky', 'curious') },
  {
    screen: 'agents',
    heading: 'Agents',
    shows: [
      ...names('busy', 'executor', 'client', 'requester'),
      text('description'),
      name('tag').slice(0, 60),
    ],
    offers: ['Try'],
  },
  {
    screen: 'agent',
    query: { mailbox: RUNNING.mailbox },
    heading: RUNNING.mailbox,
    shows: [text('description'), 'schema<img src=x'],
    offers: [...names('property', 'title', 'option'), text('hint')],
  },
  { screen: 'mailboxes', heading: 'Mailboxes', shows: names('busy', 'idle', 'glob'), offers: ['Purge'] },
  {
    screen: 'tasks',
    heading: 'Tasks',
    shows: [RUNNING.id, QUEUED.id, FAILED.id, ANSWERED.id, ...names('busy', 'context', 'payload', 'error')],
  },
  {
    screen: 'task',
    query: RUNNING,
    heading: RUNNING.id,
    shows: [
      ...texts('payload', 'chunk', 'value'),
      ...names('step', 'key'),
      ...names('progress', 'idle', 'type', 'requester', 'executor', 'context', 'serial', 'fair', 'header'),
    ],
    offers: ['Cancel'],
  },
  {
    screen: 'task',
    query: FAILED,
    heading: FAILED.id,
    shows: texts('error', 'stack'),
    offers: ['Run again'],
  },
  {
    screen: 'conversation',
    query: { context: name('context') },
    heading: name('context'),
    shows: [...names('requester', 'curious'), ...texts('payload', 'error')],
    offers: [...texts('chunk', 'question', 'answer', 'result'), 'Your answer'],
  },
  { screen: 'cost', query: { by: 'mailbox' }, heading: 'Cost', shows: [FAILED.mailbox] },
  { screen: 'schedules', heading: 'Schedules', shows: ['No schedules'] },
  {
    screen: 'questions',
    heading: 'Questions',
    shows: [ASKING.id, ASKING.mailbox],
    offers: texts('question', 'payload'),
  },
  {
    screen: 'dead-letters',
    heading: 'Dead letters',
    shows: [FAILED.mailbox, name('error'), FAILED.id],
    offers: ['Replay all'],
  },
  { screen: 'erasures', heading: 'Erasures', shows: [], offers: ['Erase by header', 'Nothing was erased'] },
  { screen: 'cluster', heading: 'Cluster', shows: ['serving', 'Shard map'], offers: ['Drain'] },
];

/** Shows a screen with all its sections expanded, and waits until it has loaded and shows these texts. */
export async function stopAt(
  page: Page,
  { screen, query, heading }: Stop,
  shown: readonly string[],
): Promise<void> {
  await visit(page, screen, query);
  await expectTexts(page.getByRole('heading', { level: 1 }), [escaped(heading)]);
  if (screen === 'dead-letters') await page.getByText('Show the tasks').click();
  await expectText(page.getByRole('main'), ...shown.map(escaped));
  await expectTexts(page.getByText('Loading…'), []);
  await page.getByRole('group').evaluateAll((groups) => {
    for (const group of groups) if (group instanceof HTMLDetailsElement) group.open = true;
  });
}
