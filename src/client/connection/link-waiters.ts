import type { Clock } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import type { Link } from './link.ts';

interface Waiter {
  readonly resolve: (link: Link) => void;
  readonly reject: (error: HubError) => void;
}

/** The calls that wait for the next connection of a session. */
export class LinkWaiters {
  private readonly clock: Clock;
  private waiters: Waiter[] = [];

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /** Resolves with the next connection. Rejects with HubError `unavailable` after the timeout. */
  wait(timeoutMs: number): Promise<Link> {
    return new Promise((resolve, reject) => {
      const waiter: Waiter = {
        resolve: (link) => {
          timer.cancel();
          resolve(link);
        },
        reject: (error) => {
          timer.cancel();
          reject(error);
        },
      };
      const timer = this.clock.after(timeoutMs, () => {
        this.waiters = this.waiters.filter((one) => one !== waiter);
        reject(new HubError('unavailable', `no connection to the broker within ${timeoutMs} ms`));
      });
      this.waiters.push(waiter);
    });
  }

  resolveAll(link: Link): void {
    for (const { resolve } of this.waiters.splice(0)) resolve(link);
  }

  rejectAll(why: HubError): void {
    for (const { reject } of this.waiters.splice(0)) reject(why);
  }
}
