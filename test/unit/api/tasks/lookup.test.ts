import { expect, jest, test } from '@jest/globals';
import { create } from '@bufbuild/protobuf';
import { TaskLookup } from '../../../../src/api/tasks/lookup.ts';
import { findInPartitions } from '../../../../src/broker/tasks/views.ts';
import type { GetTaskResponse } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import {
  GetTaskRequestSchema,
  TaskState,
  WaitCause,
} from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { CancelOutcome } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { Policy } from '../../../../src/auth/policy/policy.ts';
import { ANONYMOUS } from '../../../../src/auth/policy/principal.ts';
import { Permissions } from '../../../../src/auth/policy/permissions.ts';
import { UNRESTRICTED_CALLER } from '../../../support/brokers/api.ts';
import type { SimBroker } from '../../../support/sim/fakes/sim-brokers.ts';
import { SimBrokers } from '../../../support/sim/fakes/sim-brokers.ts';

test.each([
  ['split', [1, 4]],
  ['repartitioned', [4, 3]],
  ['merged into one partition', [4, 1]],
])('a leased task can be found and cancelled after its capability is %s', (_, spreads) => {
  const world = new SimBrokers(8);
  const [one, two] = world.start('a', 'b');
  const split = (spread: number): void => {
    const { cluster } = one!.broker;
    const { version } = cluster.layout()!.rules;
    const rules = [{ pool: 'default', taskTypes: 'ocr', spread }];
    cluster.place({ version, defaultPool: 'default', rules }, (error) => expect(error).toBeUndefined());
    world.clock.advance(5000);
  };
  split(spreads[0]!);
  const worker = two!.connect({
    hello: { incarnation: 1 },
    attach: [{ attachment: 1, mailbox: 'type:ocr', window: 20 }],
  });
  world.clock.advance(100);
  const ids = Array.from({ length: 12 }, (_task, index) => `${index}`);
  worker.send({ publish: [{ batch: 1n, tasks: ids.map((id) => ({ id, to: 'type:ocr' })) }] });
  world.clock.advance(100);
  expect(worker.deliveries).toHaveLength(12);
  split(spreads[1]!);

  const lookups = world.brokers.map(({ broker }) => new TaskLookup(broker));
  const finder = lookups[0]!;
  const found: (GetTaskResponse | undefined)[] = [];
  const outcomes: (CancelOutcome | undefined)[] = [];
  for (const taskId of ids) {
    const request = create(GetTaskRequestSchema, { mailbox: 'type:ocr', taskId });
    finder.get(request, UNRESTRICTED_CALLER, (error, response) => {
      if (error) throw error;
      found.push(response);
    });
  }
  world.clock.advance(1000);
  expect(found.map((response) => response?.task?.state)).toEqual(ids.map(() => TaskState.RUNNING));
  for (const [index, taskId] of ids.entries()) {
    const mailbox = index % 2 ? 'type:ocr' : '';
    finder.cancel({ mailbox, taskId, reason: '' }, UNRESTRICTED_CALLER, (_error, outcome) =>
      outcomes.push(outcome),
    );
  }
  world.clock.advance(1000);
  expect(outcomes).toEqual(ids.map(() => CancelOutcome.CANCELLED));
  expect(worker.aborted).toHaveLength(12);
});

test('a further read of a task with a serial key takes one call', () => {
  const world = new SimBrokers(8);
  const [gateway, reader, owner] = world.start('a', 'b', 'c');
  const rules = [{ pool: 'default', taskTypes: 'chat', spread: 8 }];
  gateway!.broker.cluster.place({ version: 0, defaultPool: 'default', rules }, () => {});
  world.clock.advance(5000);
  const tasks = Array.from({ length: 12 }, (_, index) => ({
    id: `${index}`,
    to: 'type:chat',
    serialKey: `k${index}`,
  }));
  gateway!.connect({ hello: {} }).send({ publish: [{ batch: 1n, tasks }] });
  world.clock.advance(100);

  const mostCalls = ({ broker }: SimBroker, read = tasks): number => {
    const call = jest.spyOn(broker.router.options.peers!, 'call');
    const counts = read.map(({ id }) => {
      const done = jest.fn();
      call.mockClear();
      broker.events.read({ mailbox: 'type:chat', id }, { after: 0, wait: false }, done);
      world.clock.advance(100);
      expect(done.mock.calls).toEqual([[undefined, expect.objectContaining({ requester: '' })]]);
      return call.mock.calls.filter(([, method]) => method === 'ReadEvents').length;
    });
    return Math.max(...counts);
  };
  expect(mostCalls(gateway!)).toBe(1);
  const owned = tasks.filter(({ id }) => findInPartitions(owner!.broker.owners, 'type:chat', id));
  expect(mostCalls(owner!, owned)).toBe(1);
  expect(mostCalls(reader!)).toBe(3);
  expect(mostCalls(reader!)).toBe(1);
});

const READER = Permissions.of(ANONYMOUS, Policy.read({ rules: [{ who: ['*'], read: ['type:*'] }] }, 'test'));

test.each([
  ['in its mailbox', 'type:ocr', UNRESTRICTED_CALLER],
  ['in any mailbox', '', UNRESTRICTED_CALLER],
  [
    'in any mailbox that the caller may read',
    '',
    { ...UNRESTRICTED_CALLER, currentPermissions: () => READER },
  ],
])('a queued task is found %s at every moment of its migrations', (_, mailbox, caller) => {
  const world = new SimBrokers(8);
  const brokers = world.start('a', 'b');
  const lookups = brokers.map(({ broker }) => new TaskLookup(broker));
  const tasks = ['0', '1', '2', '3'].map((id) => ({ id, to: 'type:ocr' }));
  brokers[0]!.connect({ hello: { incarnation: 1 } }).send({ publish: [{ batch: 1n, tasks }] });
  world.clock.advance(100);
  const answers: unknown[] = [];
  let asked = 0;
  for (const [version, spread] of [4, 3, 1].entries()) {
    const rules = [{ pool: 'default', taskTypes: 'ocr', spread }];
    brokers[1]!.broker.cluster.place({ version, defaultPool: 'default', rules }, (error) =>
      expect(error).toBeUndefined(),
    );
    for (let ms = 0; ms < 60; ms++, world.clock.advance(1)) {
      for (const { id: taskId } of tasks) {
        const request = create(GetTaskRequestSchema, { mailbox, taskId, explain: true });
        lookups[(asked++ + ms) % 2]!.get(request, caller, (error, response) =>
          answers.push(
            error ?? (response.wait?.cause === WaitCause.ENDING ? 'ending' : response.task?.state),
          ),
        );
      }
    }
    world.clock.advance(3000);
  }
  expect([answers.length, new Set(answers)]).toEqual([asked, new Set([TaskState.QUEUED])]);
});

test('a caller that may read only one recipient finds a broadcast with its payload', () => {
  const world = new SimBrokers(1, { taskBytes: 100_000 });
  const [one, two] = world.start('a', 'b');
  const agents = Array.from({ length: 100 }, (_, index) => `agent-${index}`);
  const attach = agents.map((mailbox, index) => ({ attachment: index + 1, mailbox, window: 1 }));
  const payload = Buffer.alloc(99_000, 'x');
  one!.connect({ hello: { incarnation: 1 }, attach });
  world.clock.advance(1000);
  one!
    .connect({ hello: { incarnation: 1 } })
    .send({ publish: [{ batch: 1n, tasks: [{ id: 'news', to: '*', payload }] }] });
  world.clock.advance(1000);

  const permissions = Permissions.of(
    ANONYMOUS,
    Policy.read({ rules: [{ who: ['*'], read: ['agent-7'] }] }, 'test'),
  );
  const reader = { ...UNRESTRICTED_CALLER, permissions, currentPermissions: () => permissions };
  const request = create(GetTaskRequestSchema, { taskId: 'news', includeTask: true });
  const found = [one!, two!].map(({ broker }) => {
    let answer: GetTaskResponse | undefined;
    new TaskLookup(broker).get(request, reader, (error, response) => {
      if (error) throw error;
      answer = response;
    });
    world.clock.advance(1000);
    return answer?.task;
  });
  expect(found.map((task) => [task?.mailbox, task?.task?.payload.length])).toEqual([
    ['agent-7', payload.length],
    ['agent-7', payload.length],
  ]);
});
