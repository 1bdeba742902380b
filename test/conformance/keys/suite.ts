import { describe } from '@jest/globals';
import type { Settings } from '../../support/brokers/broker.ts';
import { freePort } from '../../support/network/ports.ts';
import { oneBroker, threeBrokers } from '../deployment.ts';
import { testBusyPolicies } from './busy-policies.ts';
import { testFairTurns } from './fair-turns.ts';
import type { KeysFixture } from './fixture.ts';
import { keysFixture } from './fixture.ts';
import { testPreference } from './preference.ts';
import { testSerialKeys } from './serial-keys.ts';
import { testValidation } from './validation.ts';

const SETTINGS: Settings = {
  shards: 6,
  session: { heartbeatMs: '500ms', timeoutMs: '60s', graceMs: '60s' },
  delivery: { backoffInitialMs: '0', backoffMaxMs: '1h' },
};

/** One broker. With a file log and a fixed port, tasks and sessions survive a restart. */
export function onOneBroker(): KeysFixture {
  return keysFixture(async () =>
    oneBroker({ ...SETTINGS, data: { log: 'file' }, grpc: { port: await freePort() } }),
  );
}

/** Three brokers on one NATS server. */
export function onThreeBrokers(): KeysFixture {
  return keysFixture(() => threeBrokers(SETTINGS));
}

/** Defines the tests that need no restart. */
export function describeKeys(fixture: KeysFixture): void {
  describe('serial keys', () => testSerialKeys(fixture));
  describe('busy policies', () => testBusyPolicies(fixture));
  describe('worker preference', () => testPreference(fixture));
  describe('fair turns', () => testFairTurns(fixture));
  describe('validation of keys', () => testValidation(fixture));
}
