import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { checkOptionNames, name, optionNames, requiredName } from '../base/checks.ts';
import type { UnaryCaller } from '../connection/mailbox-hints.ts';

/** Which tasks `hub.cancelTasks` cancels, and why. */
export interface CancelTasksOptions {
  readonly fairnessKey: string;
  /** For the requesters and the workers of the tasks. */
  readonly reason?: string | undefined;
}

const CANCEL = optionNames<CancelTasksOptions>({ fairnessKey: true, reason: true });

/** Cancels the unfinished tasks of a mailbox that have a fairness key, and returns their number. */
export async function cancelTasks(
  broker: UnaryCaller,
  mailbox: string,
  options: CancelTasksOptions,
): Promise<number> {
  checkOptionNames(options, CANCEL);
  const { cancelled } = await broker.call(Admin.method.cancelTasks, {
    mailbox,
    fairnessKey: requiredName(options.fairnessKey, 'fairnessKey'),
    reason: name(options.reason ?? '', 'reason'),
  });
  return Number(cancelled);
}
