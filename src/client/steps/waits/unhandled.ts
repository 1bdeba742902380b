/**
 * Keeps the process alive when nothing handles an error of a handler's context.
 *
 * A listener for `unhandledRejection` would change what Node does with all other rejections, and the program's own listeners
 * would still get these errors. So the events are filtered before they reach a listener.
 */
import { isError } from '../../../std/errors.ts';
import { shared } from '../../base/brand.ts';
import { standsFor } from '../../tasks/failures.ts';

const BRAND = Symbol.for('agenthub.unwinding');
const ERROR_EVENTS = new Set<unknown>([
  'unhandledRejection',
  'uncaughtException',
  'uncaughtExceptionMonitor',
]);

interface Mark {
  wasUnhandled: boolean;
}

/** Learns what the filter has kept from Node. */
export interface UnhandledListener {
  /** Returns a function, which is called if the program handles the rejection later. */
  readonly onRejection: () => () => void;
  readonly onException: () => void;
}

const filter = shared('unhandledFilter', () => ({
  isInstalled: false,
  listeners: new WeakMap<Error, UnhandledListener>(),
}));

/** Marks an error that needs no handler, because it only ends code whose outcome no longer counts. */
export function ignoreIfUnhandled<T>(error: T): T {
  if (!filter.isInstalled) install();
  if (isError(error)) Reflect.defineProperty(error, BRAND, { value: { wasUnhandled: false } satisfies Mark });
  return error;
}

/** Passes the error to the listener instead of Node if nothing handles it. {@link ignoreIfUnhandled} takes precedence. */
export function reportIfUnhandled(error: unknown, listener: UnhandledListener): void {
  if (!filter.isInstalled) install();
  if (isError(error)) filter.listeners.set(error, listener);
}

/** Whether {@link ignoreIfUnhandled} has marked the error. */
export function isIgnored(error: unknown): boolean {
  return markOf(error) !== undefined;
}

/** Whether a marked error has ended an async function that nothing awaited. */
export function wasUnhandled(error: unknown): boolean {
  return markOf(error)?.wasUnhandled === true;
}

function markOf(error: unknown): Mark | undefined {
  return isError(error) ? (Reflect.get(error, BRAND) as Mark | undefined) : undefined;
}

/** `Promise.any` and the retries of the AI SDK collect errors in one of their own. */
function listenerOf(error: unknown): UnhandledListener | undefined {
  if (!isError(error)) return undefined;
  const members: unknown = Object.getOwnPropertyDescriptor(error, 'errors')?.value;
  const isCollection = Array.isArray(members) && members.every(wrappedListenerOf);
  return ownListenerOf(error) ?? (isCollection ? wrappedListenerOf(members.at(-1)) : undefined);
}

function wrappedListenerOf(error: unknown): UnhandledListener | undefined {
  return withCauses(error).map(ownListenerOf).find(Boolean);
}

/** The error and the errors that it wraps, from the outside in. */
function withCauses(error: unknown): Error[] {
  const chain = new Set<Error>();
  let next = error;
  while (isError(next) && !chain.has(next)) {
    chain.add(next);
    next = Object.getOwnPropertyDescriptor(next, 'cause')?.value;
  }
  return [...chain];
}

function ownListenerOf(error: unknown): UnhandledListener | undefined {
  return filter.listeners.get(error as Error) ?? filter.listeners.get(standsFor.get(error as Error) as Error);
}

function install(): void {
  filter.isInstalled = true;
  const onHandled = new WeakMap<object, (() => void) | undefined>();
  const emit = process.emit.bind(process) as (...event: unknown[]) => boolean;
  process.emit = (...event: unknown[]): boolean => {
    const [name, first, second] = event;
    if (name === 'rejectionHandled' && onHandled.has(first as object)) {
      onHandled.get(first as object)?.();
      return true;
    }
    if (!ERROR_EVENTS.has(name)) return emit(...event);
    const known = withCauses(first).find((error) => markOf(error) ?? listenerOf(error));
    const mark = markOf(known);
    const listener = mark ? undefined : listenerOf(known);
    if (mark) mark.wasUnhandled = true;
    else if (listener === undefined) return emit(...event);
    if (name === 'unhandledRejection') onHandled.set(second as object, listener?.onRejection());
    // With `--unhandled-rejections=strict`, each rejection is first an `uncaughtException` with another origin.
    else if (name === 'uncaughtException' && second === name) listener?.onException();
    return true;
  };
}
