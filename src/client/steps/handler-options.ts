/** The options of handlers that a connection can set for all its workers. Pure. */
import { count, invalidField } from '../base/checks.ts';
import type { ReceivedTask } from '../tasks/messages.ts';
import type { StepDefaults } from './retry-policy.ts';
import { stepDefaultsOf } from './retry-policy.ts';

/** Whether a call of a changed handler starts, or the task waits for a worker whose code fits its journal. */
export type OnChange = 'continue' | 'hold';

/** Options of a worker or a connection. Each option of a worker overrides that of its connection. */
export interface HandlerOptions {
  /** Defaults for the options of all steps. */
  readonly steps?: StepDefaults | undefined;
  /**
   * What happens if a handler makes a new call, or returns, before it has repeated the recorded calls of its task. A function
   * decides for each task. `'continue'` accepts that, with the replay warning `changed`. Default: `'hold'`.
   */
  readonly onChange?: OnChange | ((task: ReceivedTask) => OnChange) | undefined;
  /**
   * The version of the handler's code. A task keeps the version with which it began, as `context.version`. A worker holds
   * the tasks of higher versions. Default: 0.
   */
  readonly version?: number | undefined;
}

/** The names in {@link HandlerOptions}. */
export const HANDLER_OPTIONS = { steps: true, onChange: true, version: true } as const;

/** Validates the options, and completes them with outer ones. @throws HubError `invalid`, naming the field. */
export function handlerOptionsOf(given: HandlerOptions, outer: HandlerOptions = {}): HandlerOptions {
  const { onChange = outer.onChange, version = outer.version } = given;
  if (onChange !== undefined && typeof onChange !== 'function' && !isOnChange(onChange))
    throw invalidField('onChange', "must be 'continue', 'hold', or a function that returns one of these");
  count(version, 'version');
  return { steps: stepDefaultsOf(given.steps, outer.steps), onChange, version };
}

/** @throws what a function throws; HubError `invalid` if it returns another value. */
export function onChangeFor({ onChange = 'hold' }: HandlerOptions, task: ReceivedTask): OnChange {
  const chosen = typeof onChange === 'function' ? onChange(task) : onChange;
  if (!isOnChange(chosen)) throw invalidField('onChange', "must return 'continue' or 'hold'");
  return chosen;
}

function isOnChange(value: unknown): value is OnChange {
  return value === 'continue' || value === 'hold';
}
