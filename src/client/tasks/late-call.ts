import { HubError } from '../../std/errors.ts';

/** The cure for a call after the end of its handler or step. */
export const AWAIT_CALLER = 'await the code that makes this call, or stop that code before returning';

/** The error of a call after the end of the handler, or of the step with this name. */
export function lateCallError(
  method: string,
  { id, mailbox }: { readonly id: string; readonly mailbox: string },
  step = '',
): HubError {
  const what = step === '' ? 'the handler' : `the step ${JSON.stringify(step)}`;
  return new HubError(
    'precondition',
    `${method}() was called after ${what} had ended (task ${JSON.stringify(id)} in ${JSON.stringify(mailbox)}); ${AWAIT_CALLER}`,
  );
}
