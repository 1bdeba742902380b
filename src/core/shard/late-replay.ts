/** How long services are assumed to keep an idempotency key. Stripe may delete a key after that time. */
const KEY_LIFETIME_HOURS = 24;

/**
 * Why a step that runs again now may repeat its effect, or ''. The journal does not record when a step began, so the age of
 * the task stands for the age of its keys.
 */
export function lateReplayRisk(firstAcceptedAt: number, now: number): string {
  if (now - firstAcceptedAt < KEY_LIFETIME_HOURS * 3_600_000) return '';
  return `the task began at ${new Date(firstAcceptedAt).toISOString()}, and services may forget an idempotency key after ${KEY_LIFETIME_HOURS} hours. A step or handler that was cut off or has failed runs again, also in a sub-task: check that its effect, such as a payment, is not repeated`;
}
