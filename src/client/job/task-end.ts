import type { LeaseWriter } from '../session/lease-writer.ts';
import type { Subtasks } from '../subtasks/subtasks.ts';
import type { RunDependencies, Thrown } from '../steps/host.ts';
import type { Run } from '../steps/run.ts';

/** A task whose handler has ended. Its running steps may still create a writer or sub-tasks. */
interface EndingTask {
  readonly writer: LeaseWriter | undefined;
  readonly subtasks: Subtasks | undefined;
  readonly deps: RunDependencies;
}

/** Ends the run of a task, and waits like {@link whenAnswered}. */
export async function endRun(job: EndingTask, run: Run, thrown: Thrown | undefined): Promise<void> {
  const { looseEnds } = run;
  if (thrown !== undefined) looseEnds.excusePending();
  try {
    await run.end(thrown);
    run.recorder.endMatch();
    await whenAnswered(job);
    run.checkNotFailed();
    const postponement = run.root.postponementAt(thrown);
    if (postponement && run.heldReason === undefined && !run.outageDelay) throw postponement.error;
    if (looseEnds.needsTurn && run.canSucceed)
      await new Promise<void>((resolve) => job.deps.clock.soon(resolve));
    if (thrown !== undefined || !run.canSucceed) return;
    looseEnds.check();
    run.checkNotFailed();
    // A warning that can't be stored must not fail the task.
    await job.writer?.whenAcknowledged().catch(() => {});
  } finally {
    looseEnds.close();
  }
}

/** Resolves when the broker has answered all writes and publishes of the task; undefined if it has made none. */
export function whenAnswered(job: EndingTask): Promise<void> | undefined {
  if (job.subtasks === undefined) return job.writer?.whenAcknowledged();
  // A settlement needs no slot.
  job.writer?.withdrawAcquire();
  return job.subtasks.end().then(() => job.writer?.whenAcknowledged());
}
