import { HubError } from '../../std/errors.ts';
import { brand } from '../base/brand.ts';
import { invalidField } from '../base/checks.ts';
import type { GivenTask } from '../contracts/contract.ts';
import { contractOf, plainTask } from '../contracts/contract.ts';
import type { TaskContext } from './task-context.ts';
import { TaskSuspended, unrecordedErrors } from '../tasks/failures.ts';
import { SDK_VERSION } from '../base/version.ts';
import type { LeaseWriter } from '../session/lease-writer.ts';
import type { TaskHandle } from '../session/publisher.ts';
import type {
  PreparedSubtask,
  SubtaskInput,
  SubtaskPublishOptions,
  SubtaskRequestOptions,
} from '../subtasks/subtasks.ts';
import type { AskOptions, StepBody, StepOptions } from '../steps/context.ts';
import type { ContextCall } from '../steps/loose-ends.ts';
import type { ResponseLabel, Run } from '../steps/run.ts';
import type { Scope } from '../steps/scope.ts';
import { step } from '../steps/step.ts';
import { publish, request } from '../steps/subtask-calls.ts';
import { ask, receive, sleep, takeInputs } from '../steps/waits.ts';
import { suspensionTermsOf } from '../steps/waits/answerers.ts';
import { ignoreIfUnhandled } from '../steps/waits/unhandled.ts';
import { wellFormed } from '../values/payload.ts';
import type { CleanupOptions } from '../subtasks/cleanup.ts';
import { RunningTask } from './running-task.ts';

type GivenSubtask = GivenTask<SubtaskInput>;

/**
 * The context of a handler: the calls that it and the adapters make on a running task.
 *
 * The getters return functions instead of being methods, because handlers destructure their context.
 */
export class Job extends RunningTask implements TaskContext {
  /** The version of the copy of the SDK that runs the handler. */
  get sdkVersion(): string {
    return SDK_VERSION;
  }

  get progress(): TaskContext['progress'] {
    const { delivery, session } = this;
    return this.guard('progress', (percent, message = '', data?) => {
      if (delivery.held) session.leaseUpdates.progress(delivery, this.task?.id, percent, message, data);
    });
  }

  get extend(): TaskContext['extend'] {
    const { delivery, session } = this;
    return this.guard('extend', (ms) => {
      if (delivery.held) session.leaseUpdates.extend(delivery, ms);
    });
  }

  get reportCost(): TaskContext['reportCost'] {
    return this.guard('reportCost', (cost) => {
      this.addCost(cost);
      this.run?.scope.live.addCost(cost);
      this.hasUnrecordedWrites ||= !this.run?.isInStep;
    });
  }

  get emit(): TaskContext['emit'] {
    return this.guard('emit', (chunk) => {
      const content = this.session.writes.encode(wellFormed(chunk), 'chunk');
      const writer = this.writerFor('emit');
      return this.run === undefined ? writer.emit(content) : this.run.emit(content);
    });
  }

  get save(): TaskContext['save'] {
    return this.guard('save', (state) => {
      const content = this.session.writes.encode(state, 'state');
      // The state of a body that has timed out would replace a newer one.
      if (this.run?.scope.live.dropReason !== undefined) return Promise.resolve();
      const refusal = this.run?.scope.live.refuseIfPostponed();
      if (refusal) throw refusal.error;
      const writer = this.writerFor('save');
      this.storeVersion();
      this.run?.recorder.beginIfNeeded();
      this.hasUnrecordedWrites = true;
      return writer.save(content);
    });
  }

  get suspend(): TaskContext['suspend'] {
    return this.guard('suspend', (question, state?, options = {}) => {
      if (this.run?.isInStep === true) {
        const error = new HubError('invalid', "suspend() can't be called inside a step; use ask()");
        unrecordedErrors.add(error);
        throw error;
      }
      const terms = suspensionTermsOf(options);
      const suspension = { ...this.session.writes.encodeSuspension(question, state), ...terms };
      // With a writer, the worker settles the task only after checking for a suspension.
      this.writerFor('suspend');
      this.storeVersion();
      this.run?.recorder.beginIfNeeded();
      this.ownSuspension ??= suspension;
      this.hasEnded = true;
      throw ignoreIfUnhandled(
        new TaskSuspended('the task is suspended until it gets an input; let this exception end the handler'),
      );
    });
  }

  get step(): TaskContext['step'] {
    return (name: string, body: StepBody, options: StepOptions = {}) =>
      this.watch('step', name, step(this.openRun(), this, name, body, options));
  }

  get ask(): TaskContext['ask'] {
    return (question: unknown, options: AskOptions = {}) =>
      this.watch('ask', '', ask(this.openRun(), question, options), options);
  }

  get receive(): TaskContext['receive'] {
    return (name, options = {}) =>
      this.watch('receive', name, receive(this.openRun(), name, options), options);
  }

  get sleep(): TaskContext['sleep'] {
    return (ms, options = {}) => this.watch('sleep', '', sleep(this.openRun(), ms, options), options);
  }

  get takeInputs(): TaskContext['takeInputs'] {
    return (name, options = {}) => this.watch('takeInputs', name, takeInputs(this.openRun(), name, options));
  }

  get request(): TaskContext['request'] {
    return (given: GivenSubtask, options: SubtaskRequestOptions = {}) => {
      const [run, subtasks] = [this.runForSubtasks(), this.openSubtasks()];
      const [task, contract] = [plainTask<SubtaskInput>(given), contractOf(given)];
      return this.watch('request', task?.to, request(run, subtasks, task, options, contract), options);
    };
  }

  get publish(): TaskContext['publish'] {
    return (given: GivenSubtask, options: SubtaskPublishOptions = {}) =>
      this.send('publish', given, (task) => this.openSubtasks().preparePublish(task, options));
  }

  get cleanup(): TaskContext['cleanup'] {
    return (given: GivenSubtask, options: CleanupOptions = {}) =>
      this.send('cleanup', given, (task) => {
        return this.openSubtasks().prepareCleanup(task, options);
      });
  }

  /** See `Journal.beganInVersion1`. */
  get beganInVersion1(): boolean {
    return this.openRun().journal.beganInVersion1;
  }

  /** For adapters, which read the journal, add warnings and fail the task. */
  get currentRun(): Run {
    return this.openRun();
  }

  /** The execution of the handler or of a step's body that the caller is part of. */
  get scope(): Scope {
    return this.openRun().scope;
  }

  /**
   * For adapters: emits a chunk that arrives apart from the code of its scope. It is no answer of that code, and is dropped
   * once the handler has ended. An error other than a refusal by the broker fails the task.
   */
  relay(scope: Scope, chunk: unknown, label?: ResponseLabel): Promise<void> {
    const run = this.openRun();
    return run.within(scope, () => {
      if (this.hasHandlerEnded) return Promise.resolve();
      try {
        return run.write(this.session.writes.encode(wellFormed(chunk), 'chunk'), label);
      } catch (error) {
        return run.fail(error);
      }
    });
  }

  private storeVersion(): void {
    if (this.version > 0) this.openRun().recorder.begin();
  }

  private send(
    method: 'publish' | 'cleanup',
    given: GivenSubtask,
    prepareTask: (task: SubtaskInput) => PreparedSubtask,
  ): Promise<TaskHandle> {
    const task = plainTask<SubtaskInput>(given);
    const prepare = (): PreparedSubtask => prepareTask(task);
    const [run, subtasks] = [this.runForSubtasks(), this.openSubtasks()];
    return this.watch(method, task?.to, publish(run, subtasks, method, prepare));
  }

  /** The arguments of the call may be invalid. */
  private watch(
    method: ContextCall['method'],
    name: unknown,
    promise: Promise<unknown>,
    options?: Pick<ContextCall, 'signal'>,
  ): Promise<never> {
    const call = { method, name: typeof name === 'string' ? name : '', signal: options?.signal };
    return this.runForSubtasks().looseEnds.watch(call, promise as Promise<never>);
  }

  /** Keeps what the function throws from ending the process. */
  private guard<Args extends unknown[], Result>(
    method: ContextCall['method'],
    call: (...args: Args) => Result,
  ): (...args: Args) => Result {
    return (...args) => {
      try {
        return call(...args);
      } catch (error) {
        this.runForSubtasks().looseEnds.thrown({ method, name: '' }, error);
        throw error;
      }
    };
  }

  private writerFor(method: string): LeaseWriter {
    this.checkRunning(method);
    return this.openWriter();
  }
}

brand(Job, 'Job');

/** @throws HubError `invalid` unless the value is the context of a handler, in a copy of this version of the SDK. */
export function checkContext(context: unknown): asserts context is Job {
  if (!(context instanceof Job)) throw invalidField('context', 'must be the second argument of a handler');
  if (context.sdkVersion !== SDK_VERSION)
    throw invalidField(
      'context',
      `comes from version ${context.sdkVersion} of the SDK, but this adapter has version ${SDK_VERSION}; install only one version`,
    );
}
