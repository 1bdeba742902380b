import { fromBinary } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import type { ConsumerSpec, Sink } from '../../../../../src/broker/owner/queues/consumer.ts';
import { Owner } from '../../../../../src/broker/owner/owner.ts';
import { settle } from '../../../../../src/broker/owner/delivery/settlement.ts';
import { MemoryLog } from '../../../../../src/log/memory.ts';
import { SettlementScan } from '../../../../../src/wire/native/frames/client-frame.ts';
import { entryBody } from '../../../../../src/wire/records/entry.ts';
import { ResultSchema } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { Delivery } from '../../../../../src/wire/native/frames/delivery.ts';
import type { LeaseId } from '../../../../../src/wire/native/frames/lease.ts';
import { Lease } from '../../../../../src/wire/native/frames/lease.ts';
import { VirtualClock } from '../../../../support/clock.ts';
import { ownerOptions } from '../../../../support/fixtures/owner.ts';
import { taskBytes, taskRecord } from '../../../../support/tasks.ts';

const RUN_MS = 10_000;

/** A task for the capability `ask` that may run for 10 s, and workers that each accept it once. */
class SettlementFixture {
  readonly clock = new VirtualClock();
  readonly owner: Owner;
  /** The agents that got the task, with their leases. */
  readonly deliveries: { readonly agent: string; readonly lease: LeaseId }[] = [];
  readonly executors: string[] = [];

  constructor() {
    const { clock } = this;
    const log = new MemoryLog({ clock, shards: 1 });
    const task = taskBytes({ id: 'task', to: 'type:ask', requester: 'asker', maxRunMs: RUN_MS });
    log.append(0, { subject: 'tasks', bytes: taskRecord(clock.now(), task), id: '' }, () => {});
    this.owner = new Owner(
      ownerOptions({
        clock,
        log,
        recoveryGraceUntil: () => clock.now(),
        forward: (_destination, _source, messages) => {
          for (const { entry } of messages)
            this.executors.push(fromBinary(ResultSchema, entryBody(entry, 0)).executor);
        },
      }),
    );
    this.owner.follow(() => this.owner.begin(0, () => this.owner.deliver()));
    clock.advance(100);
  }

  attach(agent: string): void {
    const sink = {
      id: sessionOf(agent),
      ready: () => !this.deliveries.some((one) => one.agent === agent),
      deliver: ({ lease }: Delivery) => this.deliveries.push({ agent, lease: { ...lease! } }),
      leaseKept() {},
      leaseEnded() {},
      abort() {},
    } as unknown as Sink;
    const spec: Omit<ConsumerSpec, 'types' | 'taskIds'> = {
      sink,
      number: 1,
      agent,
      listener: false,
      window: 1,
      maxWindow: 1,
      attachedAt: 0,
    };
    this.owner.attach('type:ask', { ...spec, types: new Set(), taskIds: new Set() });
  }

  /** Completes the task under the agent's lease. */
  complete(agent: string): void {
    const { owner, clock, deliveries } = this;
    const lease = Object.assign(new Lease(), deliveries.find((one) => one.agent === agent)!.lease);
    settle(owner, sessionOf(agent), lease, new SettlementScan(), new Uint8Array(), clock.now());
    owner.settled(() => {});
    clock.advance(100);
  }
}

function sessionOf(agent: string): string {
  return agent.padStart(16, '0');
}

test('the executor of a result is the worker that completed the task, even if its lease had ended', () => {
  const redelivered = new SettlementFixture();
  for (const agent of ['ann', 'bob']) redelivered.attach(agent);
  redelivered.clock.advance(RUN_MS + 1000);
  expect(redelivered.deliveries.map(({ agent }) => agent)).toEqual(['ann', 'bob']);
  redelivered.complete('ann');
  expect(redelivered.executors).toEqual(['ann']);

  const waiting = new SettlementFixture();
  waiting.attach('ann');
  waiting.clock.advance(RUN_MS - 100);
  waiting.owner.delivery.dispatcher.pause(true);
  waiting.clock.advance(1000);
  expect(waiting.owner.queues.leaseTable.count()).toBe(0);
  waiting.complete('ann');
  expect(waiting.executors).toEqual(['ann']);
});
