import type { Clock } from './clock.ts';
import type { Done } from './done.ts';
import { promised } from './done.ts';
import { toHubError } from './errors.ts';

/** A long computation that yields wherever other work may run. */
export type Sliced<T> = Generator<undefined, T, undefined>;

/** Runs one slice of the computation per turn of the event loop. */
export function runSliced<T>(clock: Pick<Clock, 'soon'>, computation: Sliced<T>, done: Done<T>): void {
  let next: IteratorResult<undefined, T>;
  try {
    next = computation.next();
  } catch (error) {
    return done(toHubError(error), undefined);
  }
  if (next.done) done(undefined, next.value);
  else clock.soon(() => runSliced(clock, computation, done));
}

/** Like {@link runSliced}, with a promise. */
export function awaitSliced<T>(clock: Pick<Clock, 'soon'>, computation: Sliced<T>): Promise<T> {
  return promised((done) => runSliced(clock, computation, done));
}
