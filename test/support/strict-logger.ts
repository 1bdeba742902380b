import type { Logger } from '../../src/std/logger.ts';

/** The exceptions that a test has thrown on purpose. */
export const injectedErrors = new WeakSet<Error>();

/** Throws any other exception from which an owner would recover, so that the recovery can't hide a bug from a test. */
export function strictLogger(logger: Logger, convert = (error: Error): Error => error): Logger {
  return {
    ...logger,
    error(fields, message) {
      const { error } = fields as { error: Error };
      logger.error(fields, message);
      if (message.startsWith('an owner has failed') && !injectedErrors.has(error)) throw convert(error);
    },
    child: (fields) => strictLogger(logger.child(fields), convert),
  };
}
