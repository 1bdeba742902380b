/** test/e2e/conformance.test.ts has the other tests on one broker. */
import { describe } from '@jest/globals';
import { testDeadlockWarning } from './subtasks/slots.ts';
import { describeRecovery, describeSubtasks, onOneBroker, onThreeBrokers } from './subtasks/suite.ts';

describe('one broker', () => {
  const fixture = onOneBroker();
  describe('deadlocks', () => testDeadlockWarning(fixture));
  describeRecovery(fixture);
});

describe('three brokers', () => {
  const fixture = onThreeBrokers();
  describeSubtasks(fixture);
  describeRecovery(fixture);
});
