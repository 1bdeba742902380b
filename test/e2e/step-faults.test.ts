import { describe, test } from '@jest/globals';
import type { Fault } from '../chaos/agent/deployment.ts';
import { stepFaults } from '../chaos/steps.ts';

const AGENT: Fault = { agent: true };

describe('an agent loop on one broker keeps its steps, its approval and its text', () => {
  const faults = stepFaults(1);

  test.each<Fault>([AGENT, { brokers: [0] }, { agent: true, brokers: [0] }])(
    'if %j is killed at any point',
    (fault) => faults.atAllPoints(fault),
  );

  test('if the agent is killed at every point of one task in turn', () => faults.inTurn(AGENT));
});

describe('an agent loop on three brokers keeps its steps, its approval and its text', () => {
  const faults = stepFaults(3);

  test.each<Fault>([
    AGENT,
    { brokers: [0] },
    { brokers: [1] },
    { agent: true, brokers: [2] },
    { brokers: [0, 1, 2] },
  ])('if %j is killed at any point', (fault) => faults.atAllPoints(fault));
});
