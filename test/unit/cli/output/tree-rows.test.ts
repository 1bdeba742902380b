import { create } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { treeRows } from '../../../../src/cli/output/tree-rows.ts';
import { taskTreeOf } from '../../../../src/client/queries/task-tree.ts';
import { GetTaskTreeResponseSchema, TaskState } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';

/** The lines for tasks with these depths. Their ids are their indexes. */
function lines(depths: readonly number[], { failed = -1, showAll = false } = {}): string[] {
  const tasks = depths.map((depth, at) => ({
    depth,
    id: String(at),
    state: at === failed ? TaskState.FAILED : TaskState.SUCCEEDED,
  }));
  return treeRows(taskTreeOf(create(GetTaskTreeResponseSchema, { tasks })).tasks, showAll).map(
    (row) => row.prefix + ('task' in row ? row.task.id : `+${row.omitted.length}`),
  );
}

/** The depths of a tree in which each task above `height` has ten children. */
function fullTree(height: number, depth = 0): number[] {
  const children = Array.from({ length: depth < height ? 10 : 0 }, () => fullTree(height, depth + 1));
  return [depth, ...children.flat()];
}

describe('treeRows', () => {
  test('connects each task to its parent', () => {
    expect(lines([0, 1, 2, 2, 1, 2])).toEqual(['0', '├─ 1', '│  ├─ 2', '│  └─ 3', '└─ 4', '   └─ 5']);
  });

  test('shows ten of many children, including a failed one, and counts the others', () => {
    const depths = [0, ...Array.from({ length: 1000 }, () => 1)];
    expect(lines(depths, { failed: 700 }).slice(-3)).toEqual(['├─ 9', '├─ 700', '└─ +990']);
    expect(lines(depths, { showAll: true })).toHaveLength(1001);
  });

  test('shortens a deep tree, keeps the path to a failed task, and accounts for every task', () => {
    const depths = fullTree(4);
    const shown = lines(depths, { failed: 11_110 });
    expect(shown.length).toBeLessThanOrEqual(100);
    expect(shown).toContainEqual(expect.stringMatching(/^.{9}├─ 11110$/));
    const counts = shown.map((line) => Number(/\+(\d+)/.exec(line)?.[1] ?? 1));
    expect(counts.reduce((sum, count) => sum + count)).toBe(depths.length);
  });
});
