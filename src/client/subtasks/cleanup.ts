import { Outcome } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { checkList, checkOptionNames, invalidField, optionNames } from '../base/checks.ts';

const OUTCOMES = {
  succeeded: Outcome.SUCCEEDED,
  failed: Outcome.FAILED,
  cancelled: Outcome.CANCELLED,
  expired: Outcome.EXPIRED,
} as const;

/** Options of `context.cleanup`. */
export interface CleanupOptions {
  /** The outcomes of this task after which the cleanup is published. Default: `cancelled`, `expired` and `failed`. */
  readonly on?: readonly (keyof typeof OUTCOMES)[] | undefined;
  /** Identifies the cleanup, as the key of a sub-task does. */
  readonly key?: string | undefined;
}

const OPTION_NAMES = optionNames<CleanupOptions>({ on: true, key: true });

/** Validates the options, and returns `TaskParent.cleanup_on`. @throws HubError `invalid`, naming the option. */
export function cleanupOutcomesOf(options: CleanupOptions): number[] {
  checkOptionNames(options, OPTION_NAMES);
  const { on = ['cancelled', 'expired', 'failed'] as const } = options;
  checkList(on, 'on', 'outcomes');
  if (on.length === 0 || !on.every((name) => Object.hasOwn(OUTCOMES, name)))
    throw invalidField('on', `must have one or more of ${Object.keys(OUTCOMES).join(', ')}`);
  return [...new Set(on)].map((name) => OUTCOMES[name]);
}
