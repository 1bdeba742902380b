import assert from 'node:assert/strict';
import type { Hub, TaskRef } from '../../../src/client/index.ts';
import { Admin } from '../../../src/client/index.ts';

/** Lists what a replay from the step repeats, confirms that, and returns the list. */
export async function replayFromStep(hub: Hub, { mailbox, id }: TaskRef, step: string, budget = 0n) {
  const request = { mailbox, taskIds: [id], step, budget };
  const { tasks, skipped } = await hub.call(Admin.method.replayFromStep, request);
  assert.deepEqual(skipped, []);
  const confirmations = [tasks[0]!.confirmation];
  const replayed = await hub.call(Admin.method.replayFromStep, { ...request, confirmations });
  assert.deepEqual([replayed.tasks, replayed.skipped], [tasks, skipped]);
  return tasks[0]!;
}
