import { test } from '@jest/globals';
import { stepFaults } from './steps.ts';

// The short form of test/e2e/step-faults.test.ts.
const faults = stepFaults(1);

test('an agent loop keeps its steps, its approval and its text if it is killed with its broker at any point', () =>
  faults.atAllPoints({ agent: true, brokers: [0] }));
