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
} from '../checks.ts';
import type { ConnectOptions } from '../connect.ts';
import { connect } from '../connect.ts';
import { TaskFailedError } from '../failures.ts';
import type { TaskInput } from '../messages.ts';
import type { StartWorkers } from './app-worker.ts';
import { AppWorker } from './app-worker.ts';
import { Driver } from './driver.ts';
import type { BrokerOptions, LocalBroker } from './local-broker.ts';
import { startBroker } from './local-broker.ts';
import { Probe } from './probe.ts';
import { checkReplay } from './replay-check.ts';
import type { Answers, Inputs } from './script.ts';
import { Script } from './script.ts';
import type { TaskRun, Trial } from './trial.ts';
import { factsOf, lastExecutions } from './trial.ts';

/** Options of {@link Harness.run}. `steps` and `logger` are those of the workers' hub, which logs nothing by default. */
export interface RunOptions extends Pick<ConnectOptions, 'steps' | 'logger'> {
  /** For the questions of the task and its sub-tasks. The value `AnswerTimeout` leaves a question unanswered. */
  readonly answers?: Answers | undefined;
  readonly inputs?: Inputs | undefined;
  /** The worker crashes when this many steps of the task have ended, and a new worker continues. */
  readonly crashAfter?: number | undefined;
  /**
   * After the undisturbed run, runs a new task for each step, with a crash after that step. Fails on a replay warning, or
   * if steps, questions, sub-tasks or the result differ. A function is called before each run, to reset your fakes.
   */
  readonly checkReplay?: boolean | (() => unknown) | undefined;
  /** With false, a task that does not succeed is returned instead of thrown. */
  readonly check?: boolean | undefined;
  /** How long each task may take. Default: 60 s. */
  readonly timeoutMs?: number | undefined;
}

/** A broker for tests of handlers. */
export interface Harness extends LocalBroker {
  /**
   * Publishes a task in a new namespace, and runs the workers until the task has ended. Sleeps, back-offs and the delays
   * of retries end at once.
   *
   * @throws TaskFailedError if the task does not succeed; AssertionError if an answer or an input is missing, refused or
   * unused, if a requested mailbox has no worker, if the crash is not reached, if `checkReplay` fails, and after the timeout.
   */
  run(workers: StartWorkers, task: TaskInput, options?: RunOptions): Promise<TaskRun>;
}

const OPTIONS = optionNames<RunOptions>({
  answers: true,
  inputs: true,
  crashAfter: true,
  checkReplay: true,
  check: true,
  timeoutMs: true,
  steps: true,
  logger: true,
});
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
  return { ...broker, run: (...parameters) => run(broker.address, ...parameters) };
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

  const first = await runOnce(address, workers, task, options, true);
  if (options.checkReplay) {
    await checkReplay(first, (crashAfter) => {
      // The crash uses an attempt.
      const maxAttempts = task.maxAttempts && task.maxAttempts + (crashAfter ? 1 : 0);
      return runOnce(address, workers, { ...task, maxAttempts }, { ...options, crashAfter }, false);
    });
  }
  return first.run;
}

/** Only the first run is checked here. The comparison with it says more about the others. */
async function runOnce(
  address: string,
  workers: StartWorkers,
  task: TaskInput,
  options: RunOptions,
  isFirst: boolean,
): Promise<Trial> {
  const { crashAfter, steps, logger = false, timeoutMs = TIMEOUT_MS } = options;
  const script = new Script(options.answers, options.inputs);
  if (typeof options.checkReplay === 'function') await options.checkReplay();
  const connection = { address, namespace: `test-${randomUUID()}`, env: {}, logger };
  const hub = await connect(connection);
  let worker: AppWorker | undefined;
  try {
    if (hub.featureLevel < 5) fail('the harness needs a broker of release 0.4.0 or later');
    const stream = hub.stream(task);
    const probe = new Probe({ mailbox: stream.mailbox, id: stream.id }, script, crashAfter);
    worker = new AppWorker(workers, { ...connection, steps }, probe);
    const events = await new Driver(hub, worker, probe).follow(stream, timeoutMs);
    const { result } = events.findLast((event) => event.kind === 'end') ?? fail('the task has no end');
    const endedSteps = [...probe.endedSteps.values()];
    if (isFirst) {
      if (options.check !== false && result.outcome !== 'succeeded')
        throw Object.assign(new TaskFailedError(result), { cause: probe.stack });
      if (endedSteps.length < (crashAfter ?? 0))
        fail(`crashAfter ${crashAfter} was not reached: the number of ended steps is ${endedSteps.length}`);
      probe.finish();
      script.checkUsed();
    }
    const tree = (await hub.taskTree(probe.root))?.tasks ?? [];
    const ended: TaskRun = {
      result,
      steps: lastExecutions(await hub.steps(probe.root)),
      questions: script.questions,
      answerers: script.answerers,
      output: stream.text,
      cost: tree[0]?.totalCost ?? 0,
      events,
    };
    const facts = options.checkReplay ? await factsOf(ended, tree, probe.subtaskResults) : [];
    return { run: ended, facts, warnings: [...probe.warnings], endedSteps };
  } finally {
    await worker?.[Symbol.asyncDispose]();
    await hub[Symbol.asyncDispose]();
  }
}
