/** Keeps the error of a hub's method from ending the process, if a handler has called that method. */
import { logContext } from '../base/log-context.ts';
import type { Logger } from '../base/logger.ts';
import { reportIfUnhandled } from '../steps/waits/unhandled.ts';

/** Outside a running handler, returns the promise itself. */
export function guardInHandler<T>(
  method: string,
  promise: Promise<T>,
  logger: Logger,
  session: { readonly ended: unknown },
): Promise<T> {
  const fields = logContext.getStore()?.logFields;
  if (fields?.task === undefined) return promise;
  return promise.catch((err: unknown) => {
    const log = (): void =>
      logger.warn(
        { ...fields, err },
        `hub.${method}() has ended with an error that nothing has handled yet; await the call and each async function around it`,
      );
    const onRejection = (): (() => void) => {
      log();
      return () => {};
    };
    // The error that ends the session also rejects `Worker.closed`, and must not be hidden there.
    if (session.ended === undefined) reportIfUnhandled(err, { onRejection, onException: log });
    throw err;
  });
}
