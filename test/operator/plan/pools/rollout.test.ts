import { describe, expect, test } from '@jest/globals';
import { planRollout } from '../../../../operator/plan/pools/rollout.ts';
import type { RolloutInput } from '../../../../operator/plan/pools/rollout.ts';
import type { PodView } from '../../../../operator/plan/pod-view.ts';
import { brokerReports, pod, shard, START } from '../support.ts';

const old = (ordinal: number, overrides: Partial<PodView> = {}) =>
  pod(ordinal, { revision: 'old', ...overrides });
const unready = { ready: false, since: START - 10_000, createdAt: START - 20_000 };

function roll(pods: readonly PodView[], overrides: Partial<RolloutInput> = {}) {
  return planRollout({
    now: START,
    pods,
    replicas: pods.length,
    revision: 'new',
    template: overrides.revision ?? 'new',
    paused: false,
    manual: false,
    progressDeadlineSeconds: 300,
    ...overrides,
  });
}

describe('a rollout', () => {
  test('is done when every pod has the new revision', () => {
    expect(roll([pod(0), pod(1), pod(2)])).toEqual({ state: 'done', updated: 3 });
  });

  test('replaces one pod at a time, the highest ordinal first', () => {
    expect(roll([old(0), old(1), pod(2)])).toMatchObject({
      state: 'next',
      pod: { name: 'hub-default-1' },
      reason: 'hub-default-1 is the next to be replaced, 2 pods of 3 still to be replaced',
    });
  });

  test.each<[string, PodView[], Partial<RolloutInput>, string]>([
    [
      'the previous replacement is ready',
      [old(0), old(1), pod(2, unready)],
      {},
      'hub-default-2 is not ready yet',
    ],
    [
      'the previous pod has stopped',
      [old(0), old(1), old(2, { deleting: true, ready: false })],
      {},
      'hub-default-2 is stopping',
    ],
    ['the previous replacement is created', [old(0), old(1)], { replicas: 3 }, '1 pod not created yet'],
    [
      'the shards have settled',
      [old(0), old(1), pod(2)],
      { unsettled: '3 of 16 shards have no owner' },
      '3 of 16 shards have no owner',
    ],
    [
      'an outdated pod is ready again',
      [old(0, unready), old(1), pod(2)],
      {},
      'hub-default-0 is not ready yet',
    ],
  ])('waits until %s', (_, pods, overrides, reason) => {
    expect(roll(pods, overrides)).toMatchObject({
      state: 'waiting',
      reason: expect.stringContaining(reason),
    });
  });

  test('is stuck at a failing pod, and reports its name and problem', () => {
    const problem = { reason: 'ImagePullBackOff', message: 'Back-off pulling image "agenthub:typo"' };
    expect(roll([old(0), old(1), pod(2, { ...unready, running: false, problem })])).toEqual({
      state: 'stuck',
      updated: 1,
      problem,
      reason:
        'the update is stuck at hub-default-2, ImagePullBackOff: Back-off pulling image "agenthub:typo"; the other brokers keep running unchanged',
    });
  });

  test('is stuck at a pod that misses the progress deadline', () => {
    const late = pod(2, { ready: false, since: START - 301_000, createdAt: START - 400_000 });
    expect(roll([old(0), old(1), late])).toMatchObject({ state: 'stuck', problem: { reason: 'NotReady' } });
  });

  test('continues when the replaced pod is ready', () => {
    expect(roll([old(0), old(1), pod(2)]).state).toBe('next');
  });

  test('replaces broken pods first, regardless of other problems', () => {
    const broken = old(2, { ...unready, running: false, problem: { reason: 'ErrImagePull', message: '' } });
    expect(roll([old(0), old(1, unready), broken])).toMatchObject({
      state: 'next',
      skipDrain: true,
      pod: { name: 'hub-default-2' },
    });
  });

  test('replaces outdated pods that never became ready, so that a wrong setting can be fixed', () => {
    const late = { ready: false, since: START - 301_000, createdAt: START - 400_000 };
    expect(roll([old(0, late), old(1, late)])).toMatchObject({ state: 'next', skipDrain: true });
  });

  test('does not treat a draining broker as broken, however long it takes', () => {
    const draining = {
      ready: false,
      since: START - 900_000,
      reports: brokerReports('b', { draining: true, shards: [shard(1)] }),
    };
    expect(roll([old(0), old(1), old(2, draining)])).toMatchObject({ state: 'next', skipDrain: false });
    expect(roll([old(0), old(1), pod(2, draining)]).state).toBe('waiting');
  });

  test('continues with a draining broker even if the status does not record its drain', () => {
    const draining = { ready: false, reports: brokerReports('b', { draining: true }) };
    expect(roll([old(0, draining), pod(1)])).toMatchObject({ state: 'next', pod: { ordinal: 0 } });
    expect(roll([old(0, draining), pod(1, unready)]).state).toBe('waiting');
    expect(roll([old(0, { ...draining, deleting: true }), pod(1)]).state).toBe('waiting');
  });

  test('replaces only the updated pods when it is rolled back', () => {
    const problem = { reason: 'CrashLoopBackOff', message: 'exit code 2' };
    const pods = [old(0), old(1), pod(2, { ...unready, running: false, problem })];
    expect(roll(pods, { revision: 'old' })).toMatchObject({
      state: 'next',
      skipDrain: true,
      pod: { ordinal: 2 },
    });
    expect(roll([old(0), old(1), old(2)], { revision: 'old' }).state).toBe('done');
  });

  test('replaces no pods, not even broken ones, while the StatefulSet has the old template', () => {
    const broken = old(1, { ...unready, running: false });
    for (const pods of [
      [old(0), old(1)],
      [old(0), broken],
    ]) {
      expect(roll(pods, { template: 'old' })).toEqual({
        state: 'waiting',
        updated: 0,
        reason: 'the StatefulSet is not updated yet, 2 pods of 2 still to be replaced',
      });
    }
  });

  test('replaces no pods while it is paused or manual', () => {
    expect(roll([old(0), pod(1)], { paused: true })).toMatchObject({ state: 'paused', updated: 1 });
    expect(roll([old(0), pod(1)], { manual: true })).toMatchObject({ state: 'manual', updated: 1 });
  });
});
