import { create } from '@bufbuild/protobuf';
import type { TaskFinder } from '../../../broker/tasks/finder.ts';
import { namespaceOf } from '../../../core/namespace.ts';
import type { SearchIndex } from '../../../history/history.ts';
import type { Clock } from '../../../std/clock.ts';
import { promised } from '../../../std/done.ts';
import { withTimeout } from '../../../std/timeout.ts';
import type { GetTaskResponse } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import { GetTaskRequestSchema, TaskState } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Result } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { Outcome } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { isUnfinished } from '../../../wire/native/tasks/task-state.ts';

/** The outcomes that can leave a dead letter. */
const REPLAYABLE: readonly Outcome[] = [Outcome.FAILED, Outcome.EXPIRED];
const CONCURRENT_LOOKUPS = 32;
const LOOKUP_TIMEOUT_MS = 2000;

/** The dependencies of {@link withoutReplacedFailures}. */
export interface LatestRunSources {
  readonly finder: TaskFinder;
  readonly index: SearchIndex;
  readonly clock: Clock;
}

/**
 * Omits the failures of tasks that have continued since. The index has a summary for each end of a task, and does not
 * learn of a replay. A failure stays if that can't be found out, because the history must be readable during an outage.
 */
export async function withoutReplacedFailures(
  sources: LatestRunSources,
  records: readonly TaskRecord[],
): Promise<TaskRecord[]> {
  const failures = records.map(({ result }) => result!).filter(({ outcome }) => REPLAYABLE.includes(outcome));
  const replaced = new Set<Result | undefined>();
  const check = async (failure: Result): Promise<void> => {
    if (await isReplaced(sources, failure).catch(() => false)) replaced.add(failure);
  };
  for (let from = 0; from < failures.length; from += CONCURRENT_LOOKUPS) {
    let answers = 0;
    const checks = failures
      .slice(from, from + CONCURRENT_LOOKUPS)
      .map((failure) => check(failure).then(() => answers++));
    await withTimeout(sources.clock, LOOKUP_TIMEOUT_MS, Promise.all(checks));
    // Otherwise an owner that does not answer would delay the page once for each batch.
    if (answers < checks.length) break;
  }
  return records.filter(({ result }) => !replaced.has(result));
}

/** A task of another requester has only the same id, and the caller may not be allowed to learn of it. */
async function isReplaced({ finder, index }: LatestRunSources, failure: Result): Promise<boolean> {
  const { to: mailbox, taskId, requester, finishedAtMs } = failure;
  const { task } = await promised<GetTaskResponse>((done) =>
    finder.find(namespaceOf(mailbox), create(GetTaskRequestSchema, { mailbox, taskId }), undefined, done),
  );
  if (task && isUnfinished(task)) return task.requester === requester;
  if (task?.state === TaskState.DEAD && task.deadAtMs <= finishedAtMs) return false;
  const latest = (await index.get(mailbox, taskId))?.result;
  return latest?.requester === requester && latest.finishedAtMs > finishedAtMs;
}
