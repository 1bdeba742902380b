import { toBinary } from '@bufbuild/protobuf';
import { Durability } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Task } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { TaskSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { Ranges } from '../../wire/native/frames/client-frame.ts';
import type { Batch, PublishOutcome } from './publisher.ts';

/** Publishes a task as a batch of one. See `Client.publishTask`. */
export async function publishTask(
  publish: (batch: Batch, done: (outcome: PublishOutcome) => void) => void,
  task: Task,
  { checkDuplicate = false, hasGeneratedId = false, durability = Durability.UNSPECIFIED }: PublishTaskOptions,
): Promise<PublishedTask> {
  const bytes = toBinary(TaskSchema, task);
  const tasks = new Ranges();
  tasks.add(0, bytes.length);
  const checked = checkDuplicate ? new Set([0]) : undefined;
  const { refused, details } = await new Promise<PublishOutcome>((resolve) =>
    publish({ bytes, tasks, durability, checked, hasGeneratedIds: hasGeneratedId }, resolve),
  );
  if (refused[0]) throw refused[0].error;
  return { id: details?.assigned?.[0]?.id ?? task.id, isDuplicate: details?.duplicates !== undefined };
}

/** How to publish one task. */
export interface PublishTaskOptions {
  /** Waits until the owner of the mailbox knows whether the id was in use. */
  readonly checkDuplicate?: boolean;
  /** The broker has generated the id of the task, so no other task can have it. */
  readonly hasGeneratedId?: boolean;
  /** The weakest acceptable durability. Default: any. */
  readonly durability?: Durability;
}

/** A task that is durable. */
export interface PublishedTask {
  readonly id: string;
  /** Whether the task is known to have been dropped, because its id was in use. */
  readonly isDuplicate: boolean;
}
