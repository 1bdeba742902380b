import { describe } from '@jest/globals';
import type { Settings } from '../support/brokers/broker.ts';
import { freePort } from '../support/network/ports.ts';
import { oneBroker, threeBrokers } from './deployment.ts';
import { testCancellation } from './subtasks/cancellation.ts';
import { testReservationRecovery, testRunningCost } from './subtasks/cost.ts';
import type { SubtasksFixture } from './subtasks/fixture.ts';
import { LIMITS, subtasksFixture } from './subtasks/fixture.ts';
import { testInheritance } from './subtasks/inheritance.ts';
import { testLimits } from './subtasks/limits.ts';
import { testPurging } from './subtasks/purging.ts';
import { testQuestions } from './subtasks/questions.ts';
import { testReplays } from './subtasks/replays.ts';
import { testRecovery, testRetries } from './subtasks/retries.ts';
import { testDeadlockWarning, testSlots } from './subtasks/slots.ts';
import { testStepReplays } from './subtasks/step-replays.ts';

const SETTINGS: Settings = {
  shards: 6,
  session: { heartbeatMs: '500ms', timeoutMs: '60s', graceMs: '2s' },
  delivery: { backoffInitialMs: '0' },
  limits: LIMITS,
};

describe('one broker', () => {
  // With a file log and a fixed port, tasks and sessions survive a restart.
  const fixture = subtasksFixture(async () =>
    oneBroker({ ...SETTINGS, data: { log: 'file' }, grpc: { port: await freePort() } }),
  );
  describe('deadlocks', () => testDeadlockWarning(fixture));
  describeSubtasks(fixture);
});

describe('three brokers', () => describeSubtasks(subtasksFixture(() => threeBrokers(SETTINGS))));

function describeSubtasks(fixture: SubtasksFixture): void {
  describe('inheritance', () => testInheritance(fixture));
  describe('slots', () => testSlots(fixture));
  describe('retries', () => testRetries(fixture));
  describe('replays', () => testReplays(fixture));
  describe('replays with steps', () => testStepReplays(fixture));
  describe('questions', () => testQuestions(fixture));
  describe('cancellation', () => testCancellation(fixture));
  describe('purging', () => testPurging(fixture));
  describe('cost and limits', () => testLimits(fixture));
  describe('running cost', () => testRunningCost(fixture));
  // Last, because a restart may move shards to the brokers of the clients.
  describe('recovery', () => testRecovery(fixture));
  describe('recovery of running cost', () => testReservationRecovery(fixture));
}
