import { describe, expect, test } from '@jest/globals';
import { viewPod } from '../../../operator/plan/pod-view.ts';
import { formatTime } from '../../../operator/plan/format.ts';
import { START } from './support.ts';

describe('viewPod', () => {
  const pod = (status: object, metadata: object = {}, now = START + 60_000) =>
    viewPod(
      {
        apiVersion: 'v1',
        kind: 'Pod',
        metadata: { name: 'hub-default-3', uid: 'u', creationTimestamp: formatTime(START), ...metadata },
        status,
      },
      now,
      'broker',
    );

  test('reads the fields of a ready pod', () => {
    const conditions = [{ type: 'Ready', status: 'True', lastTransitionTime: formatTime(START + 5000) }];
    const containerStatuses = [{ name: 'broker', state: { running: {} } }];
    expect(pod({ conditions, containerStatuses, podIP: '10.1.2.3' })).toMatchObject({
      ordinal: 3,
      ready: true,
      running: true,
      since: START + 5000,
      ip: '10.1.2.3',
      problem: undefined,
    });
  });

  test('reports a terminating pod as not ready', () => {
    const conditions = [{ type: 'Ready', status: 'True' }];
    expect(pod({ conditions }, { deletionTimestamp: formatTime(START) })).toMatchObject({
      ready: false,
      deleting: true,
    });
  });

  test('tolerates an unscheduled pod for a while, as its volume may be provisioning', () => {
    const message = 'pod has unbound immediate PersistentVolumeClaims';
    const conditions = [{ type: 'PodScheduled', status: 'False', reason: 'Unschedulable', message }];
    expect(pod({ conditions }, {}, START + 29_000)?.problem).toBeUndefined();
    expect(pod({ conditions }, {}, START + 31_000)?.problem).toEqual({ reason: 'Unschedulable', message });
  });

  test('reports no problem for a terminating pod whose container has exited', () => {
    const containerStatuses = [
      { name: 'broker', state: { terminated: { exitCode: 0, reason: 'Completed' } } },
    ];
    expect(pod({ containerStatuses }, { deletionTimestamp: formatTime(START) })?.problem).toBeUndefined();
    expect(pod({ containerStatuses })?.problem).toMatchObject({ reason: 'Completed' });
  });

  test('reports the last crash of a restarted container until it has been ready', () => {
    const seen = (exitCode: number, startedAt: number, since: number) => {
      const reason = exitCode === 137 ? 'OOMKilled' : 'Error';
      const terminated = { exitCode, reason, message: 'a log\nerror: NATS does not answer\nhint: --help' };
      const state = { running: { startedAt: formatTime(startedAt) } };
      return pod({
        conditions: [{ type: 'Ready', status: 'False', lastTransitionTime: formatTime(since) }],
        containerStatuses: [{ name: 'broker', ready: false, state, lastState: { terminated } }],
      })?.problem;
    };
    expect(seen(4, START + 60_000, START)).toEqual({
      reason: 'CrashLoopBackOff',
      message: 'exit code 4 (Error): NATS does not answer',
    });
    // It was ready and is now draining. Treating it as broken would delete it with its shards.
    expect(seen(4, START + 60_000, START + 90_000)).toBeUndefined();
    // It was killed for an unrelated reason, such as a node upgrade.
    expect(seen(143, START + 60_000, START)).toBeUndefined();
    expect(seen(137, START + 60_000, START)).toMatchObject({ reason: 'OOMKilled' });
  });

  test('reports the same problem throughout a crash loop, because each change is a status write', () => {
    const terminated = { exitCode: 6, reason: 'Error', message: 'error: NATS does not let the broker in' };
    const startedAt = formatTime(START + 60_000);
    const seen = [
      { state: { terminated } },
      { state: { waiting: { reason: 'CrashLoopBackOff' } }, lastState: { terminated } },
      { state: { running: { startedAt } }, lastState: { terminated } },
    ].map((each) => pod({ containerStatuses: [{ name: 'broker', ready: false, ...each }] })?.problem);
    expect(new Set(seen.map((problem) => JSON.stringify(problem))).size).toBe(1);
  });

  test.each<[string, object, { reason: string; message: string } | undefined]>([
    [
      "an image that can't be pulled",
      {
        containerStatuses: [
          { name: 'broker', state: { waiting: { reason: 'ErrImagePull', message: 'not found' } } },
        ],
      },
      { reason: 'ErrImagePull', message: 'not found' },
    ],
    [
      'none while the container is being created',
      { containerStatuses: [{ name: 'broker', state: { waiting: { reason: 'ContainerCreating' } } }] },
      undefined,
    ],
    [
      'the termination message of a crash-looping broker',
      {
        containerStatuses: [
          {
            name: 'broker',
            state: { waiting: { reason: 'CrashLoopBackOff', message: 'back-off 40s' } },
            lastState: {
              terminated: { exitCode: 2, reason: 'Error', message: 'one\nunknown key nats.srvers\n' },
            },
          },
        ],
      },
      { reason: 'CrashLoopBackOff', message: 'exit code 2 (Error): one unknown key nats.srvers' },
    ],
    [
      'a configuration key, translated to its field in the spec',
      {
        containerStatuses: [
          {
            name: 'broker',
            state: { terminated: { exitCode: 5, reason: 'Error', message: 'error: lower nats.replicas' } },
          },
        ],
      },
      { reason: 'CrashLoopBackOff', message: 'exit code 5 (Error): lower spec.durability.replicas' },
    ],
    [
      'an unschedulable pod',
      {
        conditions: [
          { type: 'PodScheduled', status: 'False', reason: 'Unschedulable', message: '0/3 nodes' },
        ],
      },
      { reason: 'Unschedulable', message: '0/3 nodes' },
    ],
  ])('reports the problem: %s', (_, status, problem) => {
    expect(pod(status)?.problem).toEqual(problem);
  });
});
