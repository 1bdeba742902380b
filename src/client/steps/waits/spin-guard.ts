import type { Method } from '../call-name.ts';
import { kindOf } from '../call-name.ts';

/** Tells the calls of a scope that unwinds from those of a loop that catches every error. Pure. */
export class SpinGuard {
  private waits = 3;
  private calls = 100;

  /** Each branch that unwinds may make calls in its `catch` and `finally` blocks. */
  addBranches(count: number): void {
    this.waits += count;
    this.calls += 10 * count;
  }

  /** The pool of a parent may go on to each of its remaining items, of which a tree has at most so many. */
  addItems(): void {
    this.calls += 10_000;
  }

  /** Counts a refused call, and returns whether the scope spins. */
  refused(method: Method): boolean {
    if (kindOf(method) === 'wait') this.waits--;
    return --this.calls < 0 || this.waits < 0;
  }
}
