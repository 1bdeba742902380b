import { create } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { statusOf } from '../../../../../src/broker/queries/trees/status.ts';
import {
  awaitedChildren,
  buildTree,
  descendantsOf,
  recordedStatus,
} from '../../../../../src/broker/queries/trees/tree.ts';
import {
  GetTaskResponseSchema,
  TaskState,
  TreeTaskSchema,
  WaitCause,
} from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { TreeNode } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { TaskRecordSchema, TreeNodeSchema } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { Outcome } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';

/** Nodes with these parents. Node n costs 10^n, so that a sum shows which nodes it includes. */
function ledger(parents: readonly number[]): TreeNode[] {
  return parents.map((parent, at) =>
    create(TreeNodeSchema, { number: at + 1, parent, id: `n${at + 1}`, cost: 10n ** BigInt(at + 1) }),
  );
}

describe('buildTree', () => {
  test.each([
    ['a task without sub-tasks', [], 0, ['0 top 1']],
    ['siblings in order of creation', [0, 0], 0, ['0 top 111', '1 n1 10', '1 n2 100']],
    [
      'grandchildren below their parents',
      [0, 0, 2, 1, 4],
      0,
      ['0 top 111111', '1 n1 110010', '2 n4 110000', '3 n5 100000', '1 n2 1100', '2 n3 1000'],
    ],
    ['the subtree of a sub-task', [0, 0, 2, 1, 4], 1, ['0 top 110001', '1 n4 110000', '2 n5 100000']],
    ['the subtree of a leaf', [0, 1], 2, ['0 top 1']],
  ])('lists %s, with the total cost', (_title, parents, number, expected) => {
    const top = create(TreeTaskSchema, { id: 'top', cost: 1n });
    const tasks = buildTree(top, descendantsOf(ledger(parents), number), recordedStatus);
    expect(tasks.map(({ depth, id, totalCost }) => `${depth} ${id} ${totalCost}`)).toEqual(expected);
  });

  test.each([
    ['wide', () => 0, 1],
    ['deep', (at: number) => at, 10_000],
  ])('builds a %s tree of 10,000 tasks', (_title, parentOf, depth) => {
    const nodes = Array.from({ length: 10_000 }, (_, at) =>
      create(TreeNodeSchema, { number: at + 1, parent: parentOf(at), cost: 1n }),
    );
    const tasks = buildTree(create(TreeTaskSchema), descendantsOf(nodes, 0), recordedStatus);
    expect([tasks[0]!.totalCost, tasks.at(-1)!.depth]).toEqual([10_000n, depth]);
  });
});

describe('awaitedChildren', () => {
  const ended = { outcome: Outcome.SUCCEEDED };
  test.each([
    ['the unfinished children', [{}, ended, { parent: 1 }, {}], [1, 4]],
    ['no detached child beside an attached one', [{ detached: true }, {}], [2]],
    ['a detached child if no other is unfinished', [{ detached: true }, ended], [1]],
  ])('returns %s', (_title, fields, expected) => {
    const nodes = fields.map((one, at) => create(TreeNodeSchema, { number: at + 1, ...one }));
    expect(awaitedChildren(nodes, 0).map(({ number }) => number)).toEqual(expected);
  });
});

describe('statusOf', () => {
  const record = create(TaskRecordSchema, {
    startedAtMs: 2n,
    result: { outcome: Outcome.CANCELLED, finishedAtMs: 3n },
  });
  test.each([
    [
      'a queued task, whatever the history has',
      { task: { state: TaskState.QUEUED, waitsFor: WaitCause.PAUSED } },
      record,
      [TaskState.QUEUED, WaitCause.PAUSED, 0n, 0n],
    ],
    [
      'a running task',
      { task: { state: TaskState.RUNNING, heldSinceMs: 5n }, wait: { cause: WaitCause.SUBTASKS } },
      undefined,
      [TaskState.RUNNING, WaitCause.SUBTASKS, 5n, 0n],
    ],
    [
      'a failed dead letter',
      { task: { state: TaskState.DEAD, deadReason: 'attempts', deadAtMs: 7n } },
      record,
      [TaskState.FAILED, 0, 2n, 7n],
    ],
    [
      'an expired dead letter',
      { task: { state: TaskState.DEAD, deadReason: 'deadline', deadAtMs: 7n } },
      undefined,
      [TaskState.EXPIRED, 0, 0n, 7n],
    ],
    ['a task that only the history knows', {}, record, [TaskState.CANCELLED, 0, 2n, 3n]],
    ['a mere outcome', { task: { state: TaskState.SUCCEEDED } }, undefined, [TaskState.SUCCEEDED, 0, 0n, 0n]],
    ['an unknown task', {}, undefined, undefined],
  ])('describes %s', (_title, response, stored, expected) => {
    const status = statusOf(create(GetTaskResponseSchema, response), stored);
    expect(status && [status.state, status.waitsFor, status.startedAtMs, status.finishedAtMs]).toEqual(
      expected,
    );
  });
});
