/**
 * Keeps the process alive when the SDK unwinds an async function that the handler has not awaited yet.
 *
 * A listener for `unhandledRejection` would change what Node does with all other rejections, and the program's own listeners
 * would still get these errors. So the events are filtered before they reach a listener.
 */
import { isError } from '../../../std/errors.ts';
import { shared } from '../../brand.ts';

const BRAND = Symbol.for('agenthub.unwinding');

interface Mark {
  wasUnhandled: boolean;
}

const filter = shared('unwindingFilter', () => ({ isInstalled: false }));

/** Marks an error whose rejections need no handler. */
export function ignoreIfUnhandled<T>(error: T): T {
  if (!filter.isInstalled) install();
  if (isError(error)) Reflect.defineProperty(error, BRAND, { value: { wasUnhandled: false } satisfies Mark });
  return error;
}

/** Whether a marked error has ended an async function that nothing awaited. */
export function wasUnhandled(error: unknown): boolean {
  return markOf(error)?.wasUnhandled === true;
}

function markOf(error: unknown): Mark | undefined {
  return isError(error) ? (Reflect.get(error, BRAND) as Mark | undefined) : undefined;
}

function install(): void {
  filter.isInstalled = true;
  const ignored = new WeakSet<object>();
  const emit = process.emit.bind(process) as (...event: unknown[]) => boolean;
  process.emit = (...event: unknown[]): boolean => {
    const [name, first, second] = event;
    if (name === 'rejectionHandled' && ignored.has(first as object)) return true;
    // With `--unhandled-rejections=strict`, an `uncaughtException` with this origin comes first.
    const mark = name === 'unhandledRejection' || second === 'unhandledRejection' ? markOf(first) : undefined;
    if (mark === undefined) return emit(...event);
    mark.wasUnhandled = true;
    if (name === 'unhandledRejection') ignored.add(second as object);
    return true;
  };
}
