import { RetryLater, TaskSuspended } from '../../client/tasks/failures.ts';
import type { ReceivedTask, TaskContext } from '../../client/index.ts';
import type { Clock } from '../../std/clock.ts';
import { shortDuration } from '../../std/duration.ts';
import { toHubError } from '../../std/errors.ts';
import type { Output } from '../output/output.ts';

type AsyncHandler = (task: ReceivedTask, context: TaskContext) => Promise<unknown>;

/** Options of a {@link WorkReporter}. */
export interface WorkReporterOptions {
  readonly output: Output;
  readonly clock: Clock;
  /** How many tasks may start. */
  readonly limit: number;
  /** Called when that many tasks have ended. */
  readonly onLimit: () => void;
  /** Called with the number of running handlers whenever it changes. */
  readonly onRunning: (count: number) => void;
}

/** Counts the tasks of `agenthub work`, and prints the outcome of each. */
export class WorkReporter {
  /** The number of handlers that have ended. */
  done = 0;
  private readonly options: WorkReporterOptions;
  private readonly running = new Set<Promise<unknown>>();
  private readonly surplus: (() => void)[] = [];
  private started = 0;

  constructor(options: WorkReporterOptions) {
    this.options = options;
  }

  /** A handler that reports on `handler`. The window may hold more tasks than the limit; those wait for {@link requeueSurplus}. */
  wrap(handler: AsyncHandler): AsyncHandler {
    return (task, context) => {
      if (++this.started > this.options.limit)
        return new Promise((_, reject) => void this.surplus.push(() => reject(new RetryLater(1))));
      const work = this.report(handler, task, context).finally(() => {
        this.running.delete(work);
        this.options.onRunning(this.running.size);
      });
      this.running.add(work);
      this.options.onRunning(this.running.size);
      return work;
    };
  }

  /** Requeues the tasks beyond the limit. Call this once the worker takes no more tasks. */
  requeueSurplus(): void {
    for (const requeue of this.surplus.splice(0)) requeue();
  }

  /** Resolves when the running handlers have ended. */
  async whenIdle(): Promise<void> {
    await Promise.allSettled(this.running);
  }

  private async report(handler: AsyncHandler, task: ReceivedTask, context: TaskContext): Promise<unknown> {
    const { output, clock, limit, onLimit } = this.options;
    const start = clock.now();
    const print = (outcome: string, error = ''): void => {
      const ms = clock.now() - start;
      const state = { id: task.id, type: task.type, attempt: context.attempt };
      const text = `${task.id} ${task.type} ${outcome} in ${shortDuration(ms)}${error === '' ? '' : `: ${error}`}`;
      output.event({ ...state, outcome, ms: Math.round(ms), ...(error === '' ? {} : { error }) }, text);
      if (++this.done === limit) onLimit();
    };
    try {
      const result = await handler(task, context);
      print('done');
      return result;
    } catch (error) {
      // If the handler was aborted, the abort reason is more useful than its own error.
      const { message } = toHubError(context.signal.aborted ? context.signal.reason : error);
      if (error instanceof TaskSuspended) print('suspended');
      else print(error instanceof RetryLater ? 'given back' : 'failed', message);
      throw error;
    }
  }
}
