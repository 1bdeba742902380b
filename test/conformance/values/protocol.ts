/** Each peer works on the mailbox with the name of its SDK. Commands and replies are JSON in a text. */
import type { Case } from './cases.ts';
import type { Route } from './oracle.ts';

/**
 * `serve` starts a worker. For a payload, its handler has a step and fails its first attempt, and the second attempt returns
 * what both have received. `call` sends a task to that worker.
 */
export interface Command extends Case, Pick<Route, 'side'> {
  readonly do: 'serve' | 'call';
  readonly mailbox: string;
  readonly asSubtask: boolean;
}

/** Without a refusal, a `call` has the description of each value that was received. */
export interface Reply {
  readonly received?: readonly unknown[];
  readonly refusal?: string;
}
