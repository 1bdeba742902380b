import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { PermanentError } from '../../../../../src/client/tasks/failures.ts';
import {
  HeldTask,
  HOLD_MS,
  LAST_CHUNK_HOLD_MS,
  SILENCE_MS,
} from '../../../../../src/frontend/agenthub/streams/held-task.ts';
import { TaskSchema, TaskState } from '../../../../../src/wire/gen/compat/a2a_pb.ts';
import {
  TaskArtifactUpdateEventSchema,
  TaskStatusUpdateEventSchema,
} from '../../../../../src/wire/gen/compat/agenthub_pb.ts';
import { VirtualClock } from '../../../../support/clock.ts';

const status = (state: TaskState) => ({
  case: 'statusUpdate',
  value: create(TaskStatusUpdateEventSchema, { status: { state } }),
});
const artifact = (lastChunk: boolean) => ({
  case: 'artifactUpdate',
  value: create(TaskArtifactUpdateEventSchema, { artifact: {}, lastChunk }),
});

function hold(save = async () => {}) {
  const clock = new VirtualClock();
  const lease = { emit: async () => {}, save, signal: new AbortController().signal };
  return { clock, held: new HeldTask(create(TaskSchema), lease, clock) };
}

test.each([
  ['no update', [], SILENCE_MS],
  ['WORKING', [status(TaskState.WORKING)], SILENCE_MS],
  ['a last chunk before the final status', [artifact(true), status(TaskState.COMPLETED)], HOLD_MS],
  ['a chunk after the final status', [status(TaskState.COMPLETED), artifact(false)], HOLD_MS],
  ['a last chunk after the final status', [status(TaskState.FAILED), artifact(true)], LAST_CHUNK_HOLD_MS],
])('after %s, a task stays open for its documented time', async (_, updates, openMs) => {
  const { clock, held } = hold();
  for (const update of updates) {
    clock.advance(HOLD_MS - 1);
    await held.record(update);
  }
  clock.advance(openMs - 1);
  expect(held.isOpen).toBe(true);
  clock.advance(1);
  const end = await held.ended.catch((error) => error);
  expect(end).toEqual(openMs === SILENCE_MS ? expect.any(PermanentError) : undefined);
});

test('an update is acknowledged, and the hold begins, only when the update is durable', async () => {
  const saved = Promise.withResolvers<void>();
  const { clock, held } = hold(() => saved.promise);
  const recorded = held.record(status(TaskState.COMPLETED));
  clock.advance(10 * HOLD_MS);
  const later = new Promise((resolve) => setImmediate(resolve, 'pending'));
  expect([await Promise.race([recorded, later]), held.isOpen]).toEqual(['pending', true]);
  saved.resolve();
  await recorded;
});

test('a later status does not change a final one', async () => {
  const { held } = hold();
  await held.record(status(TaskState.COMPLETED));
  await held.record(status(TaskState.WORKING));
  expect(held.task.status.state).toBe(TaskState.COMPLETED);
});
