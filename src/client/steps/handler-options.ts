/** The options of handlers that a connection can set for all its workers, and their recommended values. Pure. */
import { count, invalidField } from '../checks.ts';
import type { ReceivedTask } from '../messages.ts';
import type { StepDefaults } from './retry-policy.ts';
import { stepDefaultsOf } from './retry-policy.ts';

/** Whether a call of a changed handler starts, or the task waits for a worker whose code fits its journal. */
export type OnChange = 'continue' | 'hold';

/** Options of a worker or a connection. Each option of a worker overrides that of its connection. */
export interface HandlerOptions {
  /**
   * Selects the recommended values of that release for the options that are not set. From `'0.5'` on: `retry` for the handler's own
   * steps, `onChange: 'hold'`, and `hookErrors: 'final'` and `requiresFinishReason` for adapters. A worker without
   * `agent` is named after its host. A model's response that stays invalid uses up `maxAttempts`.
   */
  readonly defaults?: '0.5' | '0.6' | '0.7' | '0.8' | undefined;
  /** Defaults for the options of all steps. */
  readonly steps?: StepDefaults | undefined;
  /**
   * What happens if a handler makes a new call before it has reached the point where its task has waited. A function decides
   * for each task. Default: `'continue'`, which gives a replay warning.
   */
  readonly onChange?: OnChange | ((task: ReceivedTask) => OnChange) | undefined;
  /**
   * The version of the handler's code. A task keeps the version with which it began, as `context.version`. A worker holds
   * the tasks of higher versions. Needs feature level 6. Default: 0.
   */
  readonly version?: number | undefined;
}

/** The values for options that are not set. `retry` does not apply to the steps of adapters. */
interface Defaults {
  readonly retry: boolean;
  readonly onChange: OnChange;
  readonly hookErrors: 'inferred' | 'final';
  readonly requiresFinishReason?: true;
  /** Whether a response that stays invalid uses up `maxAttempts`. */
  readonly countsRejections?: true;
  readonly namesWorkers?: true;
  /** Whether the adapter stores large state as patches, which release 0.4.0 can't read. */
  readonly patchesState?: true;
  /** Whether the adapter identifies a run only by a sample of a large context. */
  readonly samplesContexts?: true;
}

const RELEASED: Defaults = { retry: false, onChange: 'continue', hookErrors: 'inferred' };
const SINCE_0_5: Defaults = {
  retry: true,
  onChange: 'hold',
  hookErrors: 'final',
  requiresFinishReason: true,
  countsRejections: true,
  namesWorkers: true,
  patchesState: true,
  samplesContexts: true,
};
const RECOMMENDED = { '0.5': SINCE_0_5, '0.6': SINCE_0_5, '0.7': SINCE_0_5, '0.8': SINCE_0_5 };

/** The names in {@link HandlerOptions}. */
export const HANDLER_OPTIONS = { defaults: true, steps: true, onChange: true, version: true } as const;

/** Validates the options, and completes them with outer ones. @throws HubError `invalid`, naming the field. */
export function handlerOptionsOf(given: HandlerOptions, outer: HandlerOptions = {}): HandlerOptions {
  const { defaults = outer.defaults, onChange = outer.onChange, version = outer.version } = given;
  if (defaults !== undefined && !Object.keys(RECOMMENDED).includes(defaults))
    throw invalidField('defaults', `must be the string '${Object.keys(RECOMMENDED).join("' or '")}'`);
  if (onChange !== undefined && typeof onChange !== 'function' && !isOnChange(onChange))
    throw invalidField('onChange', "must be 'continue', 'hold', or a function that returns one of these");
  count(version, 'version');
  return { defaults, steps: stepDefaultsOf(given.steps, outer.steps), onChange, version };
}

/** @param isOrdered false for a journal of replay version 1, which keeps the released defaults */
export function defaultsOf({ defaults }: HandlerOptions, isOrdered: boolean): Defaults {
  return defaults !== undefined && isOrdered ? RECOMMENDED[defaults] : RELEASED;
}

/** @throws what a function throws; HubError `invalid` if it returns another value. */
export function onChangeFor(options: HandlerOptions, task: ReceivedTask): OnChange {
  const { onChange = defaultsOf(options, true).onChange } = options;
  const chosen = typeof onChange === 'function' ? onChange(task) : onChange;
  if (!isOnChange(chosen)) throw invalidField('onChange', "must return 'continue' or 'hold'");
  return chosen;
}

function isOnChange(value: unknown): value is OnChange {
  return value === 'continue' || value === 'hold';
}
