import { describe, expect, test } from '@jest/globals';
import { mergeConditions } from '../../../../operator/plan/status/merge-conditions.ts';
import { formatTime } from '../../../../operator/plan/format.ts';
import { START } from '../support.ts';

describe('mergeConditions', () => {
  const condition = { type: 'Available', status: 'True', reason: 'Because', message: 'it is' } as const;

  test('keeps lastTransitionTime if only the reason changes', () => {
    const [first] = mergeConditions([], [condition], 1, START);
    const [second] = mergeConditions([first!], [{ ...condition, reason: 'Other' }], 2, START + 60_000);
    expect(second).toEqual({
      ...condition,
      reason: 'Other',
      observedGeneration: 2,
      lastTransitionTime: '2026-01-01T00:00:00Z',
    });
    const [third] = mergeConditions([second!], [{ ...condition, status: 'False' }], 2, START + 60_000);
    expect(third!.lastTransitionTime).toBe('2026-01-01T00:01:00Z');
  });

  test('keeps the conditions of other controllers', () => {
    const foreign = {
      type: 'Audited',
      status: 'True',
      reason: 'R',
      message: 'm',
      lastTransitionTime: formatTime(START),
    } as const;
    expect(mergeConditions([foreign], [condition], 1, START)).toContainEqual(foreign);
  });

  test('drops a condition of its own that no longer exists', () => {
    const retired = { ...condition, type: 'ThrottlePerPartition', lastTransitionTime: formatTime(START) };
    expect(mergeConditions([retired], [], 1, START)).toEqual([]);
  });
});
