import type { Call } from './call.ts';
import type { Caller } from './configurations.ts';
import type { Life, State, Task } from './life.ts';
import type { SNAPSHOTS } from './snapshots.ts';
import { MAY } from './table.ts';
import type { TaskOptions, World } from './world.ts';

/** One caller, and the task that it aims at. */
export interface Aim {
  readonly world: World;
  readonly caller: Caller;
  readonly headers: Record<string, string>;
  readonly task: Task;
}

/** A row of the table. */
export interface Operation extends Options {
  readonly protocol: string;
  /** The RPC, route or tool, as the broker names it. */
  readonly name: string;
  /** A row of `MAY`. */
  readonly right: string;
  readonly call: (aim: Aim) => Call | Promise<Call>;
}

/** The cell of `MAY` for an operation and a caller. */
export function admissionOf({ right, except, mayRefuse, takesTaskToken }: Operation, caller: Caller): string {
  if (caller.taskToken && !takesTaskToken && right !== 'anyone') return '-';
  const cell = except?.[caller.may] ?? MAY[right]![caller.may]!;
  return cell === 'yes' && mayRefuse?.includes(caller.may) ? '?' : cell;
}

/** The optional parts of a row. By default, an operation reads tasks that all rows share. */
export interface Options extends TaskOptions {
  /** Tells the rows of one operation apart. */
  readonly variant?: string;
  /** The states of the tasks that it is aimed at. Default: `queued`. */
  readonly on?: readonly State[];
  /** The classes that every admitted caller must get, as far as it may see them. */
  readonly shows?: string;
  /** Cells that differ from the row in `MAY`. */
  readonly except?: Readonly<Record<string, string>>;
  /** Columns in which `yes` becomes `?`, because the protocol needs a further permission. */
  readonly mayRefuse?: readonly string[];
  readonly takesTaskToken?: boolean;
  /** The request is harmless because it is invalid or names nothing, so an admitted caller gets an error. */
  readonly fails?: boolean;
  /** A caller without the right may be admitted, if the call then has no effect. */
  readonly mayBeIgnored?: boolean;
  /** The caller gets the lease of a new task. */
  readonly leases?: boolean;
  /**
   * The call stays open while a new task runs. It begins after the task is published, or before, or publishes the task
   * itself.
   */
  readonly follows?: 'task' | 'mailbox' | 'own';
  /** False if the call ends at a question, so the task that it follows must ask none. */
  readonly asks?: boolean;
  /** Tells when a following call is ready for the task to run. Default: when it has its headers. */
  readonly isReady?: (call: Call) => boolean;
  /** Reads what has happened after the task has run. */
  readonly afterwards?: (aim: Aim, call: Call) => Call;
  /** The call changes a new task, or its mailbox. A function tells whether the call has had its effect. */
  readonly changes?: keyof typeof SNAPSHOTS | ((aim: Aim, life: Life, call: Call) => Promise<boolean>);
}
