import type { MessageInitShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import type { AdminOptions } from '../../../../src/frontend/native/admin-service.ts';
import { AdminService } from '../../../../src/frontend/native/admin-service.ts';
import type { DrainResponse } from '../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { DrainRequestSchema } from '../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { ANYBODY } from '../../../support/admission.ts';
import { TestCall } from '../../../support/call.ts';
import type { SimBroker } from '../../../support/sim-brokers.ts';
import { SimBrokers } from '../../../support/sim-brokers.ts';

/** A broker whose drain only counts sessions. The returned function calls `Drain` there. */
function drainable(
  world: SimBrokers,
  { broker }: SimBroker,
  sessions: () => number,
  more: Partial<AdminOptions>,
): (asked: MessageInitShape<typeof DrainRequestSchema>) => Promise<DrainResponse> {
  const status = () => ({
    state: sessions() === 0 ? 'drained' : 'draining',
    shards: 0,
    sessions: sessions(),
    activeTasks: 0,
  });
  const { drain } = new AdminService({
    broker,
    clock: world.clock,
    status: { drain: { start() {}, cancel() {}, status } },
    door: {
      admit: (_caller: unknown, done: (error: undefined, admission: typeof ANYBODY) => void) =>
        done(undefined, ANYBODY),
      audit: { during: (_actor: unknown, _verb: string, _on: string, act: () => unknown) => act() },
    },
    ...more,
  } as unknown as AdminOptions).implementation();
  return (asked) => {
    const answer = new Promise<DrainResponse>((resolve, reject) => {
      new TestCall(create(DrainRequestSchema, asked)).to(drain, (error, response) =>
        error ? reject(new Error(error.details)) : resolve(response!),
      );
    });
    world.clock.advance(5000);
    return answer;
  };
}

test('other workers of a pod hear of each drain that begins or is taken back, and of no question', async () => {
  const world = new SimBrokers(1);
  const [edge] = world.start('a');
  const heard: boolean[] = [];
  const drains = (draining: boolean): void => void heard.push(draining);
  const drain = drainable(world, edge!, () => 1, { drains });
  for (const asked of [{}, { status: true }, { cancel: true }, { cancel: true, status: true }])
    await drain(asked);
  expect(heard).toEqual([true, false, false]);
});

test('a drain has finished when all workers of the pod are empty, whichever of them is asked', async () => {
  const world = new SimBrokers(4);
  const [one, two, other] = world.start('pod-0.w1-a', 'pod-0.w2-b', 'pod-1.w1-c');
  let left = 2;
  const isBeside = (broker: string): boolean => broker.startsWith('pod-0.w');
  const drain = drainable(world, one!, () => 0, { isBeside });
  drainable(world, two!, () => left, { isBeside });
  drainable(world, other!, () => 5, {});
  expect(await drain({ status: true })).toMatchObject({ draining: true, finished: false, sessionsLeft: 2 });
  left = 0;
  expect(await drain({ status: true })).toMatchObject({ draining: true, finished: true, sessionsLeft: 0 });
});
