import type * as Sdk from '../../../src/client/index.ts';
import type { Behavior } from './generator.ts';

/** The mailbox of all sub-tasks. */
export const SUBTASKS = 'type:subtasks';

/** Does what a task asks for, on the worker with this name. */
export async function behave(
  sdk: typeof Sdk,
  task: Behavior,
  context: Sdk.TaskContext,
  worker: string,
): Promise<unknown> {
  const { attempt, step, sleep, ask, request } = context;
  const subtask = (payload: Behavior): Promise<unknown> =>
    request({ to: SUBTASKS, payload, maxAttempts: 2 }).then(
      (result) => result.json(),
      (error: unknown) => {
        if (error instanceof sdk.TaskFailedError) return error.result.outcome;
        throw error;
      },
    );
  switch (task.kind) {
    case 'invalid':
      throw new sdk.PermanentError(`invalid in attempt ${attempt}`);
    case 'bad':
      throw new Error(`bad in attempt ${attempt}`);
    case 'flaky':
      if (attempt <= task.failures) throw new Error(`flaky in attempt ${attempt}`);
      return { attempt };
    case 'unlucky':
      if (attempt === 1 && worker === task.worker) throw new Error('this worker has a passing error');
      return {};
    case 'sleep':
      await sleep(50);
      return {};
    case 'question':
      return { answer: await ask('Ship?', { answer: { type: 'string' } }) };
    case 'steps': {
      const call = ({ attempt: tries }): number => {
        if (tries <= task.failures) throw new Error(`try ${tries}`);
        return tries;
      };
      const first = await step('first', () => 'stored');
      return [first, await step('call', call, { retry: { maxAttempts: 3, backoffMs: task.backoffMs } })];
    }
    case 'parent':
      return Promise.all(task.children.map(subtask));
    case 'approval': {
      const [draft, review] = await Promise.all([step('draft', () => 'text'), subtask({ kind: 'question' })]);
      return step('ship', () => [draft, review]);
    }
    default:
      return {};
  }
}
