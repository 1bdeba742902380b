/** Runs handlers through a broker, for tests. */
import { fail } from 'node:assert';
import { randomUUID } from 'node:crypto';
import {
  checkHandler,
  checkIsTask,
  checkList,
  checkOptionNames,
  checkTimeout,
  count,
  invalidField,
  optionNames,
} from '../base/checks.ts';
import type { ConnectOptions } from '../hub/connect.ts';
import { connectWith } from '../hub/connect.ts';
import type { ContractTask, GivenTask } from '../contracts/contract.ts';
import { contractOf, plainTask } from '../contracts/contract.ts';
import type { ContractOutcome, ContractResult } from '../contracts/results.ts';
import { withValueIfSucceeded } from '../contracts/results.ts';
import { TaskFailedError } from '../tasks/failures.ts';
import { Hub } from '../hub/hub.ts';
import type { TaskInput } from '../tasks/messages.ts';
import type { HandlerOptions } from '../steps/handler-options.ts';
import { HANDLER_OPTIONS, handlerOptionsOf } from '../steps/handler-options.ts';
import type { Schema } from '../values/schema.ts';
import type { StartWorkers } from './app-worker.ts';
import { AppWorker, withVersion } from './app-worker.ts';
import type { Finding } from './change-check.ts';
import { describeFindings, findingsOf } from './change-check.ts';
import { Driver } from './driver.ts';
import type { BrokerOptions, LocalBroker } from './local-broker.ts';
import { startBroker } from './local-broker.ts';
import { Probe } from './probe.ts';
import { checkImmediatesRun, realClock } from './real-timers.ts';
import { checkReplay, located } from './replay-check.ts';
import type { Answers, Inputs } from './script.ts';
import { Script } from './script.ts';
import { warningOfSharedMailboxes } from './shared-mailboxes.ts';
import { Timeline } from './timeline.ts';
import type { TaskRun, Trial } from './trial.ts';
import { factsOf, factsOfState, lastExecutions } from './trial.ts';

/** Options of {@link Harness.run}. `logger` and the options of handlers go to the workers' hub, which logs nothing by default. */
export interface RunOptions extends HandlerOptions, Pick<ConnectOptions, 'logger'> {
  /** For the questions of the task and its sub-tasks. The value `AnswerTimeout` leaves a question unanswered. */
  readonly answers?: Answers | undefined;
  readonly inputs?: Inputs | undefined;
  /** The worker crashes when this many steps of the task have ended, and a new worker continues. */
  readonly crashAfter?: number | undefined;
  /**
   * After the undisturbed run, runs a new task for each step and request, with a crash after it. Fails on the replay warning
   * `late`, or if steps, questions, sub-tasks or the result differ. A function is called before each run, to reset your fakes.
   */
  readonly checkReplay?: boolean | (() => unknown) | undefined;
  /**
   * Returns plain values, such as a table's rows, or a promise of them. `checkReplay` calls it after each task, and compares
   * the items of an array in any order. It then also runs a task that its waits don't suspend.
   */
  readonly readState?: (() => unknown) | undefined;
  /** With false, a task that does not succeed is returned instead of thrown. */
  readonly check?: boolean | undefined;
  /** How long each task may take. Default: 60 s. */
  readonly timeoutMs?: number | undefined;
}

/** Options of {@link Harness.checkChange}. They apply to the old and the new workers. */
export interface ChangeOptions extends Omit<RunOptions, 'crashAfter' | 'checkReplay' | 'readState'> {
  /** Called before each task, to reset your fakes. */
  readonly reset?: (() => unknown) | undefined;
  /** With true, findings are returned instead of thrown. */
  readonly returnFindings?: boolean | undefined;
}

/** A broker for tests of handlers. */
export interface Harness extends LocalBroker {
  /** Runs a task with the types of a contract. The result has the validated payload as `value`. */
  run<In extends Schema, Out extends Schema>(
    workers: StartWorkers,
    task: ContractTask<In, Out>,
    options?: RunOptions & { readonly check?: true | undefined },
  ): Promise<TaskRun<ContractResult<Out>>>;
  /** With `check: false`, the result has a `value` only if the task has succeeded. */
  run<In extends Schema, Out extends Schema>(
    workers: StartWorkers,
    task: ContractTask<In, Out>,
    options: RunOptions,
  ): Promise<TaskRun<ContractOutcome<Out>>>;
  /**
   * Publishes a task in a new namespace, and runs the workers until the task has ended. Sleeps, back-offs and the delays
   * of retries end at once.
   *
   * @throws TaskFailedError if the task does not succeed; AssertionError if an answer or an input is missing, refused or
   * unused, if a requested mailbox has no worker, if a task is held,
   * if the crash is not reached, if `checkReplay` fails, and after the timeout.
   */
  run(workers: StartWorkers, task: TaskInput, options?: RunOptions): Promise<TaskRun>;
  /** Checks a change with a task whose payload has the type of a contract's input. */
  checkChange<In extends Schema, Out extends Schema>(
    oldWorkers: StartWorkers,
    newWorkers: StartWorkers,
    task: ContractTask<In, Out>,
    options?: ChangeOptions,
  ): Promise<Finding[]>;
  /**
   * Checks that the new workers can continue a task of the old ones. Runs the task undisturbed with each, and then once for
   * each step, suspension and requested sub-task, with a switch from the old to the new workers at that point.
   *
   * @throws AssertionError that lists the findings, or says why an undisturbed run has failed.
   */
  checkChange(
    oldWorkers: StartWorkers,
    newWorkers: StartWorkers,
    task: TaskInput,
    options?: ChangeOptions,
  ): Promise<Finding[]>;
}

const COMMON_OPTIONS = {
  answers: true,
  inputs: true,
  check: true,
  timeoutMs: true,
  logger: true,
  ...HANDLER_OPTIONS,
} as const;
const OPTIONS = optionNames<RunOptions>({
  ...COMMON_OPTIONS,
  crashAfter: true,
  checkReplay: true,
  readState: true,
});
const CHANGE_OPTIONS = optionNames<ChangeOptions>({ ...COMMON_OPTIONS, reset: true, returnFindings: true });
const TIMEOUT_MS = 60_000;
const BROKER_FLAGS = [
  '--delivery-backoff-initial-ms=1ms',
  '--delivery-backoff-max-ms=1ms',
  '--session-grace-ms=0',
  // A debugger may pause a worker for a long time.
  '--session-heartbeat-ms=1m',
  '--session-timeout-ms=1h',
];

/** Starts a broker like `startBroker`, on which a task waits neither for a back-off nor for a lost worker. */
export async function startHarness({ flags = [], ...options }: BrokerOptions = {}): Promise<Harness> {
  checkList(flags, 'flags', 'strings');
  const broker = await startBroker({ ...options, flags: [...BROKER_FLAGS, ...flags] });
  return {
    ...broker,
    run: async (workers: StartWorkers, task: GivenTask, options?: RunOptions) => {
      const ended = await run(broker.address, workers, plainTask(task), options);
      await withValueIfSucceeded(ended.result, contractOf(task));
      return ended as TaskRun<never>;
    },
    checkChange: (
      oldWorkers: StartWorkers,
      newWorkers: StartWorkers,
      task: GivenTask,
      options?: ChangeOptions,
    ) => checkChange(broker.address, oldWorkers, newWorkers, plainTask(task), options),
  };
}

async function run(
  address: string,
  workers: StartWorkers,
  task: TaskInput,
  options: RunOptions = {},
): Promise<TaskRun> {
  checkHandler(workers, 'workers');
  checkIsTask(task);
  checkOptionNames(options, OPTIONS);
  checkTimeout(options.timeoutMs, 'timeoutMs');
  count(options.crashAfter, 'crashAfter', 1);
  if (options.checkReplay && options.crashAfter !== undefined)
    throw invalidField('crashAfter', "can't be combined with checkReplay, which crashes after each step");
  if (options.readState !== undefined) {
    checkHandler(options.readState, 'readState');
    if (!options.checkReplay) throw invalidField('readState', 'needs checkReplay');
  }

  const reset = typeof options.checkReplay === 'function' ? options.checkReplay : undefined;
  const start = warningOfSharedMailboxes(workers, options.logger);
  const setup = { ...options, address, reset, needsFacts: Boolean(options.checkReplay) };
  const planned = new Timeline(options.crashAfter ? { kind: 'step', number: options.crashAfter } : undefined);
  // Only the first run is checked here. The comparison with it says more about the others.
  const first = checkOutcome(await runOnce(start, task, planned, setup), options);
  const endedSteps = first.timeline.pointsOf('step').length;
  if (endedSteps < (options.crashAfter ?? 0))
    fail(`crashAfter ${options.crashAfter} was not reached: the number of ended steps is ${endedSteps}`);
  first.script.checkUsed();
  const rerun = (timeline: Timeline): Promise<Trial> =>
    runOnce(start, timeline.crashAt ? withSpareAttempt(task) : task, timeline, setup);
  if (options.checkReplay) await checkReplay(first, rerun, options.readState !== undefined);
  return first.run;
}

async function checkChange(
  address: string,
  oldWorkers: StartWorkers,
  newWorkers: StartWorkers,
  task: TaskInput,
  options: ChangeOptions = {},
): Promise<Finding[]> {
  checkHandler(oldWorkers, 'oldWorkers');
  checkHandler(newWorkers, 'newWorkers');
  checkIsTask(task);
  checkOptionNames(options, CHANGE_OPTIONS);
  checkTimeout(options.timeoutMs, 'timeoutMs');
  if (options.reset !== undefined) checkHandler(options.reset, 'reset');

  const setup = { ...options, address, needsFacts: true };
  const undisturbed = async (workers: StartWorkers): Promise<Trial> =>
    checkOutcome(
      await runOnce(warningOfSharedMailboxes(workers, options.logger), task, new Timeline(), setup),
      options,
    );
  const old = await located(undisturbed(oldWorkers), 'with the old code');
  // With the old version, the new code takes the same branches as after a switch.
  const runNew = (): Promise<Trial> =>
    located(
      undisturbed(withVersion(newWorkers, old.run.result.mailbox, old.timeline.version)),
      'with the new code',
    );
  const changed = await runNew();
  if (!old.script.isUsed) changed.script.checkUsed();
  const runSwitched = (timeline: Timeline): Promise<Trial> => {
    const workers: StartWorkers = (hub) => (timeline.hasCrashed ? newWorkers : oldWorkers)(hub);
    return runOnce(workers, withSpareAttempt(task), timeline, setup);
  };
  const findings = await findingsOf({ old, new: changed, runNew, runSwitched });
  if (findings.length > 0 && !options.returnFindings) fail(describeFindings(findings));
  return findings;
}

/** A crash uses an attempt. */
function withSpareAttempt(task: TaskInput): TaskInput {
  return { ...task, maxAttempts: task.maxAttempts && task.maxAttempts + 1 };
}

function checkOutcome(trial: Trial, { check }: RunOptions): Trial {
  if (check === false || trial.run.result.outcome === 'succeeded') return trial;
  throw Object.assign(new TaskFailedError(trial.run.result), { cause: trial.stack });
}

async function runOnce(
  workers: StartWorkers,
  task: TaskInput,
  timeline: Timeline,
  options: RunOptions & ChangeOptions & { readonly address: string; readonly needsFacts: boolean },
): Promise<Trial> {
  const { address, logger = false, timeoutMs = TIMEOUT_MS } = options;
  const script = new Script(options.answers, options.inputs);
  await options.reset?.();
  const connection = { address, namespace: `test-${randomUUID()}`, env: {}, logger };
  await checkImmediatesRun();
  const hub = await connectWith(
    connection,
    (transport, given) => new Hub(transport, { ...given, clock: realClock }),
  );
  let worker: AppWorker | undefined;
  try {
    const stream = hub.stream(task);
    const probe = new Probe({ mailbox: stream.mailbox, id: stream.id }, script, timeline);
    worker = new AppWorker(workers, { ...connection, ...handlerOptionsOf(options) }, probe);
    const events = await new Driver(hub, worker, probe).follow(stream, timeoutMs);
    const { result } = events.findLast((event) => event.kind === 'end') ?? fail('the task has no end');
    probe.finish();
    const tree = (await hub.taskTree(probe.root))?.tasks ?? [];
    const ended: TaskRun = {
      result,
      steps: lastExecutions(await hub.steps(probe.root)),
      questions: script.questions,
      answerers: script.answerers,
      output: stream.text,
      cost: tree[0]?.totalCost ?? 0,
      events,
      changedResults: [...timeline.resultChanges],
    };
    const facts = options.needsFacts ? await factsOf(ended, tree, probe.subtaskResults) : [];
    const state = options.readState ? factsOfState(await options.readState()) : [];
    return { run: ended, facts: [...facts, ...state], timeline, script, stack: probe.stack };
  } finally {
    await worker?.[Symbol.asyncDispose]();
    await hub[Symbol.asyncDispose]();
  }
}
