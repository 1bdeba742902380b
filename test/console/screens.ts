import { afterAll, beforeAll, describe } from '@jest/globals';
import { testActions } from './actions.ts';
import { testAgents } from './agents.ts';
import type { Look } from './appearance.ts';
import { testAppearance } from './appearance.ts';
import { testCluster } from './cluster.ts';
import { testCost } from './cost.ts';
import { testCurl } from './curl.ts';
import { testDeadLetters } from './dead-letters.ts';
import { testDecisions } from './decisions.ts';
import { testErasures } from './erasures.ts';
import { testLayout } from './layout.ts';
import { testLists } from './lists.ts';
import { testMailboxes } from './mailboxes.ts';
import { testOverview } from './overview.ts';
import { testPermissions } from './permissions.ts';
import { testQuestions } from './questions.ts';
import { testRefusals } from './refusals.ts';
import { testRestart } from './restart.ts';
import { testSchedules } from './schedules.ts';
import type { ConsoleFixture } from './support/fixture.ts';
import { populate } from './support/hostile.ts';
import { Namespace } from './support/namespace.ts';
import { testTask } from './task.ts';
import { testTasks } from './tasks.ts';
import { testUpdates } from './updates.ts';

/** Every screen and action, for one broker and for a cluster alike. */
export function describeScreens(fixture: ConsoleFixture, looks: readonly Look[]): void {
  describe('overview', () => testOverview(fixture));
  describe('agents', () => testAgents(fixture));
  describe('mailboxes', () => testMailboxes(fixture));
  describe('tasks', () => testTasks(fixture));
  describe('one task', () => testTask(fixture));
  describe('schedules', () => testSchedules(fixture));
  describe('copy as curl', () => testCurl(fixture));
  describe('questions', () => testQuestions(fixture));
  describe('decisions', () => testDecisions(fixture));
  describe('refusals', () => testRefusals(fixture));
  describe('dead letters', () => testDeadLetters(fixture));
  describe('cost', () => testCost(fixture));
  describe('erasures', () => testErasures(fixture));
  describe('lists', () => testLists(fixture));
  describe('updates', () => testUpdates(fixture));
  describe('layout', () => testLayout(fixture));
  describe('with hostile text in the default namespace', () => {
    let populated: Namespace;
    beforeAll(() => populate((populated = new Namespace('default', fixture.brokers))));
    afterAll(() => populated.close());
    describe('appearance', () => testAppearance(fixture, looks));
    describe('permissions', () => testPermissions(fixture));
  });
  // Last, because they move shards.
  describe('cluster', () => testCluster(fixture));
  describe('restart', () => testRestart(fixture));
  describe('actions', () => testActions(fixture));
}
