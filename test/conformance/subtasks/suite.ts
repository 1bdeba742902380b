import { describe } from '@jest/globals';
import type { Settings } from '../../support/brokers/broker.ts';
import { freePort } from '../../support/network/ports.ts';
import { oneBroker, threeBrokers } from '../deployment.ts';
import { testCancellation } from './cancellation.ts';
import { testContinuation } from './continuation.ts';
import { testReservationRecovery, testRunningCost } from './cost.ts';
import type { SubtasksFixture } from './fixture.ts';
import { LIMITS, subtasksFixture } from './fixture.ts';
import { testIdleParents } from './idle-parents.ts';
import { testInheritance } from './inheritance.ts';
import { testLimits } from './limits.ts';
import { testPurging } from './purging.ts';
import { testQuestions } from './questions.ts';
import { testReplays } from './replays.ts';
import { testRecovery, testRetries } from './retries.ts';
import { testSlots } from './slots.ts';
import { testStepReplays } from './step-replays.ts';
import { testSurvivors } from './survivors.ts';

const SETTINGS: Settings = {
  shards: 6,
  session: { heartbeatMs: '500ms', timeoutMs: '60s', graceMs: '2s' },
  delivery: { backoffInitialMs: '0' },
  limits: LIMITS,
};

/** One broker. With a file log and a fixed port, tasks and sessions survive a restart. */
export function onOneBroker(): SubtasksFixture {
  return subtasksFixture(async () =>
    oneBroker({ ...SETTINGS, data: { log: 'file' }, grpc: { port: await freePort() } }),
  );
}

/** Three brokers on one NATS server. */
export function onThreeBrokers(): SubtasksFixture {
  return subtasksFixture(() => threeBrokers(SETTINGS));
}

/** Defines the tests that need no restart. */
export function describeSubtasks(fixture: SubtasksFixture): void {
  describe('inheritance', () => testInheritance(fixture));
  describe('slots', () => testSlots(fixture));
  describe('retries', () => testRetries(fixture));
  describe('replays', () => testReplays(fixture));
  describe('replays with steps', () => testStepReplays(fixture));
  describe('continued descendants', () => testContinuation(fixture));
  describe('idle parents', () => testIdleParents(fixture));
  describe('questions', () => testQuestions(fixture));
  describe('cancellation', () => testCancellation(fixture));
  describe('survivors', () => testSurvivors(fixture));
  describe('purging', () => testPurging(fixture));
  describe('cost and limits', () => testLimits(fixture));
  describe('running cost', () => testRunningCost(fixture));
}

/** Defines the tests that restart a broker. They come last, because a restart may move shards to the brokers of the clients. */
export function describeRecovery(fixture: SubtasksFixture): void {
  describe('recovery', () => testRecovery(fixture));
  describe('recovery of running cost', () => testReservationRecovery(fixture));
}
