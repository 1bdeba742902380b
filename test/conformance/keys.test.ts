/** test/e2e/conformance.test.ts has the other tests on one broker. */
import { describe } from '@jest/globals';
import { testPartitions } from './keys/partitions.ts';
import { testRecovery } from './keys/recovery.ts';
import { testListeners } from './keys/serial-keys.ts';
import { describeKeys, onOneBroker, onThreeBrokers } from './keys/suite.ts';

describe('one broker', () => {
  const fixture = onOneBroker();
  describe('listeners', () => testListeners(fixture));
  describe('recovery of keys', () => testRecovery(fixture));
});

describe('three brokers', () => {
  const fixture = onThreeBrokers();
  describeKeys(fixture);
  // After those, because a restart may move shards to the brokers of the clients.
  describe('recovery of keys', () => testRecovery(fixture));
  describe('keys in a partitioned capability', () => testPartitions(fixture));
});
