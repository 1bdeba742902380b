import { HubError } from '../std/errors.ts';

/** The error for an `address` that is not available. `key` is the configuration key of the port. */
export function listenError(address: string, key: string, cause: Error): HubError {
  const why = cause.message.includes('EADDRINUSE') ? 'the port is in use' : cause.message;
  const message = `can't listen on ${address}: ${why}; choose another ${key} (0: any free port), or another host`;
  return new HubError('conflict', message, { field: key, cause });
}
