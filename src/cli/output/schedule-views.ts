import type { TaskView } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { withoutPartition } from '../../core/placement/rules.ts';
import { taskCommand } from '../../client/tasks/task-commands.ts';
import { time } from './format.ts';

/** The unfinished task of a schedule, and since when it skips its occurrences, as JSON. */
export function runsView({ unfinishedRun, skippedSinceMs }: TaskView): {
  unfinishedRun?: string;
  skippedSince?: string;
} {
  return {
    ...(unfinishedRun !== '' && { unfinishedRun }),
    ...(skippedSinceMs > 0n && { skippedSince: time(Number(skippedSinceMs)) }),
  };
}

/** Says that a schedule skips its occurrences; `undefined` for any other task. */
export function explainSkips(view: TaskView): string | undefined {
  const { unfinishedRun: id, skippedSince } = runsView(view);
  if (id === undefined)
    return (
      skippedSince && `it has skipped every occurrence since ${skippedSince}, because its serial key is busy`
    );
  const skips = skippedSince
    ? `it has skipped every occurrence since ${skippedSince}, because its scheduled task ${id} has not ended`
    : `it repeats, but skips its occurrences until its scheduled task ${id} has ended`;
  return `${skips}: ${taskCommand('why', { mailbox: withoutPartition(view.mailbox), id })}`;
}
