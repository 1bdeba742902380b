/** Which errors of hooks are final. A guardrail that is asked again may pass a request that it has refused. */
import { HubError } from '../../std/errors.ts';
import { StepError } from '../tasks/failures.ts';
import type { Job } from '../job/job.ts';
import { isRecorded } from '../steps/errors.ts';
import { diagnose } from '../steps/service-errors.ts';
import { errorsIn, failureOf } from '../tasks/handler-error.ts';
import { isTransientDatabaseError } from './database-errors.ts';

/** Whether the error of a hook is neither transient, nor one for which the SDK has its own rule. */
export function mayBeRefusal(job: Job, error: unknown): boolean {
  if (job.signal.aborted || !isRecorded(error) || failureOf(error).kind !== 'attempt') return false;
  if (errorsIn(error).some((one) => one instanceof StepError || one instanceof HubError)) return false;
  if (errorsIn(error).some(isTransientDatabaseError)) return false;
  return diagnose(error, job.currentRun.deps.clock.now(), false).kind !== 'outage';
}
