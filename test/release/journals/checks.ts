import { expect } from '@jest/globals';
import type { Hub, TaskRef } from '../../../src/client/index.ts';
import { whenAvailable } from '../polling.ts';
import { record } from '../task-views.ts';
import type { Version } from '../versions.ts';

/**
 * Waits for the end of a retained task, and checks that the release derives these idempotency keys for its steps. Name the
 * task's namespace unless it is the default one.
 */
export async function expectReleasedKeys(
  release: Version,
  hub: Hub,
  task: TaskRef,
  keys: string[],
  namespace = '',
): Promise<void> {
  const { idempotencyKeyOf } = (await import(release.path('src/client/steps/step-ids.ts'))) as {
    idempotencyKeyOf: (origin: object, step: string) => string;
  };
  const { acceptedAtMs } = await record(hub, task);
  const origin = { mailbox: task.mailbox, id: task.id, acceptedAtMs, namespace };
  const steps = await whenAvailable(() => hub.steps(task));
  expect(steps.map(({ id }) => idempotencyKeyOf(origin, id))).toEqual(expect.arrayContaining(keys));
}

/** The hub needs an SDK with replay version 2. */
export async function expectNoReplayWarning(hub: Hub, { mailbox, id }: TaskRef): Promise<void> {
  expect((await hub.getTask({ mailbox, id, includeHistory: true }))?.replayWarnings).toEqual([]);
}
