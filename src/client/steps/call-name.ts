import type { Content } from '../../wire/gen/agenthub/v1/task_pb.ts';

/** Whether an adapter makes a step for a call of a model, or for anything else. The handler's steps have no role. */
export type Role = 'model' | 'framework';

/** The methods of a handler's context that are calls of a scope. */
export type Method = 'step' | 'ask' | 'receive' | 'sleep' | 'takeInputs' | 'request' | 'publish' | 'cleanup';

/** What identifies a call in events and messages. */
export interface CallName {
  readonly id: string;
  readonly method: Method;
  /** The name of the step or the input, or the mailbox of the sub-task; otherwise ''. */
  readonly name: string;
  readonly key: string;
  /** Of an `ask`: equal for equal questions. */
  readonly questionId?: string | undefined;
  /** Of an `ask`: its encoded question. */
  readonly content?: Content['value'] | undefined;
  readonly role?: Role | undefined;
  /** Cancels a wait or a request. */
  readonly signal?: AbortSignal | undefined;
}

/** Whether a call is a step, a wait or a sub-task. */
export function kindOf(method: Method): 'step' | 'wait' | 'subtask' {
  if (method === 'request' || method === 'publish' || method === 'cleanup') return 'subtask';
  return method === 'step' ? method : 'wait';
}
