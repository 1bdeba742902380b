import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { invalidField } from '../base/checks.ts';
import type { UnaryCaller } from '../connection/mailbox-hints.ts';

/** A concurrency limit such as `5`, or a rate limit such as `'60/1m'` or `'90000 cost/1m shared openai'`. */
export type ThrottleLimit = number | string;

/** The limits for each mailbox that matches a glob. */
export interface Throttle {
  /** A mailbox, or a glob with `*` and `?`. */
  readonly mailboxes: string;
  /** Concurrency limits such as `'5'`, and rate limits such as `'60/1m'`. */
  readonly limits: readonly string[];
}

/** Sets a throttle, and returns it as the broker has stored it. */
export async function setThrottle(
  broker: UnaryCaller,
  mailboxes: string,
  given: ThrottleLimit | readonly ThrottleLimit[],
): Promise<Throttle> {
  const limits = [given].flat().map((limit: unknown) => {
    if (typeof limit === 'string' || typeof limit === 'number') return String(limit);
    throw invalidField('limits', "must be numbers such as 5, or strings such as '60/1m'");
  });
  const { throttle } = await broker.call(Admin.method.setThrottle, { mailboxes, limits });
  return throttleOf(throttle!);
}

/** The throttles that were set at run time. */
export async function listThrottles(broker: UnaryCaller): Promise<Throttle[]> {
  return (await broker.call(Admin.method.listThrottles, {})).throttles.map(throttleOf);
}

function throttleOf({ mailboxes, limits }: Throttle): Throttle {
  return { mailboxes, limits };
}
