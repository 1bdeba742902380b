import { describe, expect, test } from '@jest/globals';
import { planDrain } from '../../../../operator/plan/pools/drain.ts';
import type { DrainInput } from '../../../../operator/plan/pools/drain.ts';
import type { DrainingStatus } from '../../../../operator/api/status.ts';
import { formatTime } from '../../../../operator/plan/format.ts';
import { brokerReports, pod, SERVING, shard, START } from '../support.ts';

const at = (seconds: number) => formatTime(START + seconds * 1000);

const IN_PROGRESS: DrainingStatus = {
  pod: 'hub-default-2',
  uid: 'uid-2',
  cause: 'ScaleDown',
  since: at(-60),
  deadline: at(240),
  shards: 4,
  sessions: 12,
  leases: 3,
};

function step(overrides: Partial<DrainInput> = {}) {
  const victim = overrides.victim ?? pod(2);
  return planDrain({
    now: START,
    cause: 'ScaleDown',
    victim,
    pods: [pod(0), pod(1), victim],
    desired: 2,
    drain: undefined,
    deadlineSeconds: 300,
    onTimeout: 'Force',
    ...overrides,
  });
}

const drainingPod = (
  shards: number,
  sessions: number,
  state: 'serving' | 'draining' | 'drained' = 'draining',
) =>
  pod(2, {
    reports: brokerReports(
      'hub-default-2',
      { draining: true, shards: Array.from({ length: shards }, (_, number) => shard(number)) },
      { state, sessions, activeTasks: 0 },
    ),
  });

describe('a broker that is to be removed', () => {
  test('is asked to drain, with a deadline', () => {
    expect(step()).toEqual({
      step: 'evacuate',
      reason: 'requesting a drain of hub-default-2',
      drain: {
        pod: 'hub-default-2',
        uid: 'uid-2',
        cause: 'ScaleDown',
        since: at(0),
        deadline: at(300),
        initial: 0,
        shards: 0,
        sessions: 0,
        leases: 0,
      },
    });
  });

  test('is awaited while it drains, with an estimate of the remaining time', () => {
    const victim = drainingPod(2, 6);
    expect(step({ victim, drain: IN_PROGRESS })).toEqual({
      step: 'wait',
      held: false,
      reason: 'hub-default-2 is draining: 2 shards, 6 sessions and 0 leases left',
      drain: { ...IN_PROGRESS, shards: 2, sessions: 6, leases: 0, initial: 16, estimatedSeconds: 60 },
    });
  });

  test('has an estimate based on the whole drain, not on its last step', () => {
    let drain: DrainingStatus | undefined;
    for (let second = 0; second <= 14; second++) {
      const victim = drainingPod(16 - second, 0);
      ({ drain } = step({ now: START + second * 1000, victim, drain }) as { drain: DrainingStatus });
    }
    expect(drain).toMatchObject({ shards: 2, estimatedSeconds: 2 });
  });

  test('is asked again if it is serving, as after a container restart', () => {
    expect(step({ victim: drainingPod(4, 2, 'serving'), drain: IN_PROGRESS }).step).toBe('evacuate');
  });

  test('is removed when it is drained', () => {
    expect(step({ victim: drainingPod(0, 0, 'drained'), drain: IN_PROGRESS })).toEqual({
      step: 'remove',
      reason: 'hub-default-2 is drained',
    });
  });

  test('is not removed while it owns shards, even if it reports being drained', () => {
    expect(step({ victim: drainingPod(1, 0, 'drained'), drain: IN_PROGRESS }).step).toBe('wait');
  });

  test('gets a new drain if the recorded one belongs to an earlier pod with its name', () => {
    const victim = pod(2, { ...drainingPod(0, 0, 'drained'), uid: 'another' });
    expect(step({ victim, drain: IN_PROGRESS })).toMatchObject({
      step: 'evacuate',
      drain: { uid: 'another', since: at(0) },
    });
  });

  test('is removed at its deadline under onTimeout Force, with a report of the remaining work', () => {
    const late = { ...IN_PROGRESS, since: at(-300) };
    expect(step({ victim: drainingPod(3, 1), drain: late })).toEqual({
      step: 'remove',
      reason:
        'hub-default-2 was not drained within 300 s: 3 shards, 1 session and 0 leases left; drain.onTimeout is Force',
    });
  });

  test('is kept after its deadline under onTimeout Hold, with a remedy', () => {
    const late = { ...IN_PROGRESS, since: at(-300) };
    expect(step({ victim: drainingPod(3, 1), drain: late, onTimeout: 'Hold' })).toMatchObject({
      step: 'wait',
      held: true,
      reason: expect.stringContaining('raise drain.deadlineSeconds, set Force, or delete the pod'),
      drain: { shards: 3 },
    });
    // Raising the deadline resumes the drain.
    expect(step({ victim: drainingPod(3, 1), drain: late, deadlineSeconds: 600 })).toMatchObject({
      step: 'wait',
      held: false,
      drain: { deadline: at(300) },
    });
  });

  test('gets no longer deadline if the clock was set back', () => {
    const ahead = { ...IN_PROGRESS, since: at(3600), deadline: at(3900) };
    expect(step({ victim: drainingPod(3, 1), drain: ahead })).toMatchObject({
      drain: { since: at(0), deadline: at(300) },
    });
  });

  test('is asked repeatedly if requests fail', () => {
    const victim = pod(2, { reports: { failure: 'timed out after 3 s' } });
    expect(step({ victim, drain: IN_PROGRESS })).toMatchObject({
      step: 'evacuate',
      reason: 'requesting a drain of hub-default-2 (the last request failed: timed out after 3 s)',
    });
  });

  test('waits for an unready broker with a lower ordinal', () => {
    const pods = [pod(0, { ready: false }), pod(1), pod(2)];
    expect(step({ pods })).toEqual({
      step: 'wait',
      held: false,
      reason: 'hub-default-0 is not ready; until it is, no other broker is removed',
    });
  });

  test('does not wait for an unready broker that is also to be removed', () => {
    const victim = pod(3);
    expect(step({ victim, pods: [pod(0), pod(1), pod(2, { ready: false }), victim] }).step).toBe('evacuate');
  });

  test('does not wait for an unschedulable broker if enough others are ready', () => {
    const problem = { reason: 'Unschedulable', message: '0/3 nodes are available: 3 Insufficient cpu.' };
    const unschedulable = pod(1, { ready: false, running: false, problem });
    expect(step({ pods: [pod(0), unschedulable, pod(2)] }).step).toBe('evacuate');
    expect(step({ pods: [pod(0), unschedulable, pod(2)], desired: 3 }).step).toBe('wait');
    expect(step({ pods: [{ ...pod(0), ready: false }, unschedulable, pod(2)] }).step).toBe('wait');
  });

  test('continues a started drain even if another broker becomes unready', () => {
    const victim = drainingPod(2, 0);
    expect(step({ victim, pods: [pod(0, { ready: false }), pod(1), victim], drain: IN_PROGRESS }).step).toBe(
      'wait',
    );
    expect(
      step({ victim, pods: [pod(0, { ready: false }), pod(1), victim], drain: IN_PROGRESS }),
    ).toHaveProperty('drain.shards', 2);
  });

  test('waits for any unready broker during an update', () => {
    const victim = pod(0);
    expect(step({ victim, pods: [victim, pod(1), pod(2, { ready: false })], cause: 'Update' }).step).toBe(
      'wait',
    );
    expect(step({ victim: pod(1), pods: [pod(0), pod(1), pod(2, { ready: false })] }).step).toBe('evacuate');
  });

  test('is removed immediately if it is not running', () => {
    const victim = pod(2, { running: false, ready: false });
    expect(step({ victim, pods: [pod(0, { ready: false }), victim] })).toMatchObject({ step: 'remove' });
  });

  test('is removed immediately if it is the only broker', () => {
    const victim = pod(0);
    expect(step({ victim, pods: [victim], cause: 'Update', desired: 1 })).toMatchObject({
      step: 'remove',
      reason: "hub-default-0 is the only broker, so it can't be drained",
    });
  });

  test('is kept if it is the only working broker, even if its drain has started', () => {
    const pods = [pod(0, { ready: false }), pod(2)];
    expect(step({ pods, desired: 1, drain: IN_PROGRESS })).toEqual({
      step: 'wait',
      held: false,
      reason: 'hub-default-2 is the only working broker, and stays until another one is ready',
    });
    expect(step({ pods, desired: 0 }).step).toBe('remove');
  });

  const owner = brokerReports('a', { shards: [shard(0)] });
  const impairment = 'NATS is unreachable';

  test.each([
    ['is registered, and owns no shard', 'evacuate', brokerReports('a', {}, SERVING)],
    ['is not registered', 'wait', { ...owner, drain: { ...SERVING, registered: false } }],
    ['is old, and owns a shard', 'evacuate', owner],
    ['is old, and owns no shard', 'wait', brokerReports('a')],
    ['has no NATS', 'wait', { ...owner, drain: SERVING, impairment }],
    ['does not respond', 'wait', { ...owner, failure: 'no response' }],
    ['has another admin token', 'evacuate', { failure: 'HTTP 401', rejectsToken: true }],
  ])('if the other broker %s, gets the step %s', (_, expected, reports) => {
    expect(step({ pods: [pod(0, { reports }), pod(2)], desired: 1 }).step).toBe(expected);
  });

  test.each([
    [0, 'kept'],
    [1, 'cancelled'],
  ])('outlasts its deadline with a silent successor; with %i shards, its drain is %s', (shards, outcome) => {
    const victim = drainingPod(shards, 0, 'drained');
    const pods = [pod(0, { reports: { ...owner, failure: 'no response' } }), victim];
    const next = step({ victim, pods, drain: { ...IN_PROGRESS, since: at(-300) } });
    expect([next.step, 'drain' in next ? 'kept' : 'cancelled']).toEqual(['wait', outcome]);
  });

  test('is replaced without a successor only if it fails too, in a long outage', () => {
    const [other, failing] = [0, 1].map((ordinal) => pod(ordinal, { reports: { ...owner, impairment } }));
    const next = (victim, isLongOutage) =>
      step({ victim, pods: [other!, victim], cause: 'Update', isLongOutage }).step;
    expect([next(failing, false), next(pod(1), true), next(failing, true)]).toEqual([
      'wait',
      'wait',
      'evacuate',
    ]);
  });

  test('waits while more than one of the remaining pods is missing', () => {
    const victim = pod(3);
    expect(step({ victim, pods: [pod(0), victim], desired: 3 }).step).toBe('wait');
    expect(step({ victim, pods: [pod(0), pod(1), victim], desired: 3 }).step).toBe('evacuate');
  });

  test('is removed when its node has been unreachable for more than a minute', () => {
    expect(step({ victim: pod(2, { nodeLostSince: START - 60_001 }) }).step).toBe('remove');
    expect(step({ victim: pod(2, { nodeLostSince: START - 59_000 }) }).step).not.toBe('remove');
  });

  test('is awaited if it is already terminating', () => {
    expect(step({ victim: pod(2, { deleting: true, ready: false }) })).toMatchObject({
      step: 'wait',
      reason: 'hub-default-2 is stopping',
    });
  });
});
