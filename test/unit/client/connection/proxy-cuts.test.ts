import { describe, expect, test } from '@jest/globals';
import { ProxyCutDetector } from '../../../../src/client/connection/proxy-cuts.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { silent } from '../../../../src/std/logger.ts';
import { VirtualClock } from '../../../support/clock.ts';

const RESET = new HubError('internal', 'Received RST_STREAM with code 2 (Internal server error)');

function setUp() {
  const clock = new VirtualClock();
  const warnings: string[] = [];
  const detector = new ProxyCutDetector(clock, {
    ...silent,
    warn: (_fields, message) => warnings.push(message),
  });
  detector.connected('a', false);
  const resetAndResumeAt = (broker: string, sentBytes = 100): void => {
    detector.disconnected(RESET, sentBytes);
    detector.connected(broker, true);
  };
  return { clock, warnings, detector, resetAndResumeAt };
}

describe('ProxyCutDetector', () => {
  test('resets that each lead to another broker count as cuts from the third in a row', () => {
    const { warnings, resetAndResumeAt } = setUp();
    resetAndResumeAt('b');
    resetAndResumeAt('c');
    expect(warnings).toEqual([]);
    resetAndResumeAt('d');
    expect(warnings).toHaveLength(1);
  });

  test('a long connection that has sent megabytes gets both causes named', () => {
    const { clock, warnings, resetAndResumeAt } = setUp();
    clock.advance(60_000);
    resetAndResumeAt('a', 5_000_000);
    expect(warnings).toEqual([
      expect.stringMatching(/60\.0 s and 5000000 bytes.*size limit.* or a stream timeout/),
    ]);
  });

  test('the warning is repeated after ten minutes', () => {
    const { clock, warnings, resetAndResumeAt } = setUp();
    for (const ms of [0, 599_000, 1_000]) {
      clock.advance(ms);
      resetAndResumeAt('a');
    }
    expect(warnings).toEqual([
      expect.stringContaining('after 0.0 s'),
      expect.stringContaining('after 1.0 s'),
    ]);
  });

  test('a cut does not explain the timeout of an operation that started later', () => {
    const { clock, detector, resetAndResumeAt } = setUp();
    resetAndResumeAt('a');
    clock.advance(2_000);
    expect(detector.causeWithin(3_000)).toContain('a proxy cut the session');
    expect(detector.causeWithin(1_000)).toBeUndefined();
  });
});
