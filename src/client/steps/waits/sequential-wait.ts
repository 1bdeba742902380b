/** The waits of replay version 1. Each one suspends the task. */
import { HubError } from '../../../std/errors.ts';
import type { Input as WireInput } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { UnsupportedError } from '../../connection/feature-level.ts';
import { TaskSuspended } from '../../failures.ts';
import type { Scope } from '../scope.ts';
import type { SequentialRun } from '../sequential-run.ts';
import { parseContent } from '../values.ts';
import { haveChanged, requireAnswerersLevel } from './answerers.ts';
import type { GivenWait } from './given-wait.ts';
import { cancellationError, encodeQuestion, reportRefused, timeoutError } from './given-wait.ts';

const OLD_JOURNAL =
  'in a task whose journal has begun before all brokers and its worker had release 0.4.0, or while cluster.featureLevel was 4';

/** Returns the recorded outcome, or else suspends the task. */
export async function sequentialWait(
  run: SequentialRun,
  scope: Scope,
  wait: GivenWait,
  onTaken: (input: WireInput) => void,
): Promise<unknown> {
  const { id, method } = wait;
  if (method === 'takeInputs') throw new UnsupportedError(`takeInputs() can't be called ${OLD_JOURNAL}`);
  if (scope.depth > 0)
    throw new HubError('invalid', `${method}() can't be called inside a step ${OLD_JOURNAL}`);
  if (run.journal.sleeps.has(id)) return pass(run, id);
  const input = run.journal.answers.get(id);
  if (input?.timedOut) {
    await pass(run, id);
    const error = timeoutError(wait);
    run.failed(scope, wait, error, run.journal.wasPassed(id));
    throw error;
  }
  const isOutdated = !run.journal.wasPassed(id) && haveChanged(run.journal.answerers.get(id), wait.answerers);
  if (input !== undefined && !isOutdated) {
    const validation = await parseContent(input.content, wait.answer);
    if (!validation.issues)
      return pass(run, id).then(() => {
        onTaken(input);
        return validation.value;
      });
    reportRefused(run, wait, input, validation.issues);
  }
  return suspend(run, scope, wait);
}

async function pass(run: SequentialRun, id: string): Promise<void> {
  if (run.endsMuting(id, true)) await run.unmute();
}

async function suspend(run: SequentialRun, scope: Scope, wait: GivenWait): Promise<never> {
  const { id: step, name: inputName, ms, signal } = wait;
  if (wait.answerers) requireAnswerersLevel(run.deps.session);
  // Such a journal does not record the answerers of a wait that takes an early input.
  if (wait.answerers && wait.method === 'receive')
    throw new UnsupportedError(`receive() can't have answerers ${OLD_JOURNAL}`);
  if (signal?.aborted) throw cancellationError(wait, signal);
  if (run.endsMuting(step, false)) await run.unmute();
  run.checkCanBegin(scope);
  if (wait.method === 'sleep')
    run.host.suspend({ question: undefined, state: undefined, step, sleepMs: ms! });
  // For the broker, 0 means no limit.
  else
    run.host.suspend({
      ...encodeQuestion(run, wait),
      step,
      inputName,
      ...(wait.answerers && { answerers: wait.answerers }),
      timeoutMs: ms === undefined ? 0 : Math.max(1, ms),
    });
  throw new TaskSuspended();
}
