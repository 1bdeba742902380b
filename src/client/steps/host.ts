import type { ReceivedTask } from '../tasks/messages.ts';
import type { Processing } from '../tasks/traces.ts';
import type { GracePeriod } from './grace-period.ts';
import type { LeaseWriter } from '../session/lease-writer.ts';
import type { LimitedLog } from '../base/limited-log.ts';
import type { HandlerOptions } from './handler-options.ts';
import type { LeasedTask } from './lease-calls.ts';
import type { TaskOrigin } from './step-ids.ts';
import type { StreamDependencies } from '../session/stream-dependencies.ts';

/** What the runs of one worker share. */
export interface RunDependencies extends StreamDependencies, HandlerOptions {
  /** For tests of handlers: the next try of a step follows at once, and an outage is an ordinary failure. */
  readonly skipsRetryDelays?: boolean | undefined;
  readonly observer?: RunObserver | undefined;
}

/** What a test of handlers learns from a run, besides its frames. */
export interface RunObserver {
  /** What the test records in place of a wait's own answerers, so that it can answer. */
  readonly scriptedAnswerers: readonly string[];
  /** Gets what the body of a step has returned, and what the step returns. */
  stepReturned(taskId: string, step: { readonly name: string }, returned: unknown, stored: unknown): void;
  /** Whether the waits of an idle task end without a suspension. */
  keepsWorker(taskId: string, waitIds: readonly string[]): boolean;
}

/** The job whose handler a run follows. */
export interface RunHost extends Omit<LeasedTask, 'signal'> {
  readonly task: ReceivedTask;
  readonly origin: TaskOrigin;
  /** See `TaskContext.version`. */
  readonly version: number;
  /** Whether the task had a journal when it was delivered. */
  readonly hasJournal: boolean;
  /** Whether an earlier delivery may have started sub-tasks. */
  readonly mayHaveRun: boolean;
  /** Whether the handler has a saved state or inputs of `suspend`, so that it may skip what it has done. */
  readonly resumesByItself: boolean;
  /** Whether this run has saved a state, or has reported a cost outside steps. A replay would not get the same outcome. */
  readonly hasUnrecordedWrites: () => boolean;
  readonly span: Processing | undefined;
  /** After a call of one of these two, the result of an aborted handler is discarded. */
  readonly signal: () => AbortSignal;
  readonly writer: () => LeaseWriter;
  /** Counts the estimate of a try that has reported nothing. */
  readonly reportCost: (cost: number) => void;
  /** Whether a budget or a throttle may apply, so that a step must reserve its estimate. */
  readonly mayLimitCost: () => boolean;
  /** Leaves the handler's slot to other tasks during a wait, and resolves when the handler has one again. */
  readonly withoutSlot: (wait: () => Promise<void>) => Promise<void>;
  /** Whether `context.suspend` was called. */
  readonly isSuspended: () => boolean;
  /** Settles the task as if the handler had thrown the error. */
  readonly abandonHandler: (error: unknown) => void;
  readonly grace: GracePeriod;
  readonly limitedLog: LimitedLog;
  /** Aborts the handler, and requeues the task without using an attempt. */
  readonly requeue: () => void;
}

/** How a handler or a step's body has ended with an exception. */
export interface Thrown {
  readonly error: unknown;
}
