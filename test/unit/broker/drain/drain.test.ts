import { setImmediate } from 'node:timers/promises';
import type { MessageInitShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import type { PodOptions } from '../../../../src/broker/drain/drain.ts';
import { drainOf, PodDrain } from '../../../../src/broker/drain/drain.ts';
import type { DrainStatus } from '../../../../src/wire/documents/health.ts';
import type { DrainResponse } from '../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { DrainRequestSchema } from '../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import type { SimBroker } from '../../../support/sim/fakes/sim-brokers.ts';
import { SimBrokers } from '../../../support/sim/fakes/sim-brokers.ts';

/** A broker whose drain only counts sessions. The returned function calls `Drain` there, for itself or for `target`. */
function drainable(
  world: SimBrokers,
  { broker }: SimBroker,
  sessions: () => number,
  pod: PodOptions,
): (request: MessageInitShape<typeof DrainRequestSchema>, target?: string) => Promise<DrainResponse> {
  const status = (): DrainStatus => ({
    state: sessions() === 0 ? 'drained' : 'draining',
    shards: 0,
    sessions: sessions(),
    activeTasks: 0,
  });
  const drain = new PodDrain({
    broker,
    drain: { start() {}, cancel() {}, status },
    ...pod,
  });
  return async (request, target = broker.id) => {
    const answer = drain.drainBroker(target, create(DrainRequestSchema, request));
    // A pod responds through promises, which the virtual clock does not run.
    const settled = Promise.allSettled([answer]);
    for (let step = 0; step < 10; step++) {
      world.clock.advance(500);
      await setImmediate();
    }
    await settled;
    return answer;
  };
}

test('the other processes of a pod are notified when a drain starts or is cancelled, but not of a status request', async () => {
  const world = new SimBrokers(1);
  const [gateway] = world.start('a');
  const notifications: boolean[] = [];
  const onDrainChange = (draining: boolean): void => void notifications.push(draining);
  const drain = drainable(world, gateway!, () => 1, { onDrainChange });
  for (const request of [{}, { status: true }, { cancel: true }, { cancel: true, status: true }])
    await drain(request);
  expect(notifications).toEqual([true, false, false]);
});

test('a drain is finished when all processes of the pod are empty, whichever process is called', async () => {
  const world = new SimBrokers(4);
  const [one, two, other] = world.start('pod-0.w1-a', 'pod-0.w2-b', 'pod-1.w1-c');
  let left = 2;
  const isInPod = (broker: string): boolean => broker.startsWith('pod-0.w');
  const drain = drainable(world, one!, () => 0, { isInPod });
  drainable(world, two!, () => left, { isInPod });
  drainable(world, other!, () => 5, {});
  expect(await drain({ status: true })).toMatchObject({ draining: true, finished: false, sessionsLeft: 2 });
  left = 0;
  expect(await drain({ status: true })).toMatchObject({ draining: true, finished: true, sessionsLeft: 0 });
});

test('a drain that another pod requests reaches the whole pod of its target', async () => {
  const world = new SimBrokers(4);
  const [one, two, other] = world.start('pod-0.w1-a', 'pod-0.w2-b', 'pod-1.w1-c');
  const notifications: boolean[] = [];
  const pod = {
    isInPod: (broker: string) => broker.startsWith('pod-0.w'),
    onDrainChange: (draining: boolean) => void notifications.push(draining),
  };
  drainable(world, one!, () => 1, pod);
  drainable(world, two!, () => 2, pod);
  const drain = drainable(world, other!, () => 5, {});
  expect(await drain({}, 'pod-0.w1-a')).toMatchObject({ draining: true, sessionsLeft: 3 });
  expect(notifications).toEqual([true]);
});

test('repeated drain requests notify each client only once', () => {
  const world = new SimBrokers(1);
  const [gateway] = world.start('a');
  const client = gateway!.connect({ hello: { incarnation: 1 } });
  const drain = drainOf(gateway!.broker, 20_000);
  const goAways = (): boolean[] => client.received.flatMap(({ goAway }) => goAway?.draining ?? []);
  for (let times = 0; times < 3; times++) {
    drain.start();
    world.clock.advance(100);
  }
  expect(goAways()).toEqual([true]);
  for (const change of [drain.cancel, drain.start]) {
    change();
    world.clock.advance(100);
  }
  expect(goAways()).toEqual([true, false, true]);
});
