import type { Hub, TaskRef } from '../../../src/client/index.ts';
import { whenAvailable } from '../polling.ts';
import { record } from '../task-views.ts';
import type { Version } from '../versions.ts';

/** The idempotency keys that a release derives for the steps of a retained task, once the task has ended. */
export async function releasedKeys(release: Version, hub: Hub, task: TaskRef): Promise<string[]> {
  const { idempotencyKeyOf } = (await import(release.path('src/client/steps/step-ids.ts'))) as {
    idempotencyKeyOf: (origin: object, step: string) => string;
  };
  const origin = { mailbox: task.mailbox, id: task.id, acceptedAtMs: (await record(hub, task)).acceptedAtMs };
  return (await whenAvailable(() => hub.steps(task))).map(({ id }) => idempotencyKeyOf(origin, id));
}
