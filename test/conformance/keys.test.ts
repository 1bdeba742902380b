import { describe } from '@jest/globals';
import type { Settings } from '../support/brokers/broker.ts';
import { freePort } from '../support/network/ports.ts';
import { oneBroker, threeBrokers } from './deployment.ts';
import { testBusyPolicies } from './keys/busy-policies.ts';
import { testFairTurns } from './keys/fair-turns.ts';
import type { KeysFixture } from './keys/fixture.ts';
import { keysFixture } from './keys/fixture.ts';
import { testPartitions } from './keys/partitions.ts';
import { testPreference } from './keys/preference.ts';
import { testRecovery } from './keys/recovery.ts';
import { testListeners, testSerialKeys } from './keys/serial-keys.ts';
import { testValidation } from './keys/validation.ts';

const SETTINGS: Settings = {
  shards: 6,
  session: { heartbeatMs: '500ms', timeoutMs: '60s', graceMs: '60s' },
  delivery: { backoffInitialMs: '0', backoffMaxMs: '1h' },
};

describe('one broker', () => {
  // With a file log and a fixed port, tasks and sessions survive a restart.
  const fixture = keysFixture(async () =>
    oneBroker({ ...SETTINGS, data: { log: 'file' }, grpc: { port: await freePort() } }),
  );
  describe('listeners', () => testListeners(fixture));
  describeKeys(fixture);
});

describe('three brokers', () => {
  const fixture = keysFixture(() => threeBrokers(SETTINGS));
  describeKeys(fixture);
  describe('keys in a partitioned capability', () => testPartitions(fixture));
});

function describeKeys(fixture: KeysFixture): void {
  describe('serial keys', () => testSerialKeys(fixture));
  describe('busy policies', () => testBusyPolicies(fixture));
  describe('worker preference', () => testPreference(fixture));
  describe('fair turns', () => testFairTurns(fixture));
  describe('validation of keys', () => testValidation(fixture));
  // Last, because a restart may move shards to the brokers of the clients.
  describe('recovery of keys', () => testRecovery(fixture));
}
