import type { Clock } from '../../std/clock.ts';
import { BoundedCache } from '../../std/collections/bounded-cache.ts';
import type { Logger } from '../base/logger.ts';
import type { Session } from '../session/session.ts';
import type { TaskInfo } from './task-query.ts';
import { withTimeout } from '../../std/timeout.ts';
import type { TaskRef } from '../tasks/task-address.ts';

/** Maximum concurrent lookups that explain a wait, and their timeout. */
const MAX_DIAGNOSES = 100;
const DIAGNOSIS_TIMEOUT_MS = 500;
/** How many causes are remembered as already warned about. */
const MAX_WARNED = 1_000;

/** The dependencies of {@link WaitWarnings}. */
export interface WaitWarningsDependencies {
  readonly session: Session;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly lookUp: (task: TaskRef) => Promise<TaskInfo | undefined>;
}

/** Explains the waits that don't end until someone acts, such as a wait for a mailbox whose name is wrong. */
export class WaitWarnings {
  private readonly deps: WaitWarningsDependencies;
  private runningDiagnoses = 0;
  private readonly warned = new BoundedCache<true>(MAX_WARNED);

  constructor(deps: WaitWarningsDependencies) {
    this.deps = deps;
  }

  /**
   * Logs a warning if the task can't continue by itself, once for each mailbox and cause. Never rejects.
   *
   * @param answersQuestions whether the caller has `onQuestion`, so that a question is no reason to warn
   */
  async check(caller: 'request' | 'stream', task: TaskRef, answersQuestions = false): Promise<void> {
    const why = await this.explain(task, answersQuestions);
    if (why === '' || this.warned.get(why)) return;
    this.warned.set(why, true);
    this.deps.logger.warn({ task: task.id, mailbox: task.mailbox }, `a ${caller} is waiting${why}`);
  }

  /** Why the task can't continue by itself, as a suffix for a message; '' if it can, or the reason is unknown. */
  async explain({ mailbox, id }: TaskRef, answersQuestions = false): Promise<string> {
    const { clock, session, lookUp } = this.deps;
    // Thousands of requests may time out at once, and must not add to the broker's load.
    if (session.state !== 'connected' || this.runningDiagnoses >= MAX_DIAGNOSES) return '';
    this.runningDiagnoses++;
    let found: TaskInfo | undefined;
    const lookup = lookUp({ mailbox, id }).then((info) => (found = info));
    await withTimeout(
      clock,
      DIAGNOSIS_TIMEOUT_MS,
      lookup.catch(() => {}),
    );
    this.runningDiagnoses--;
    if (found?.state === 'delivered') return `: only listeners to ${mailbox} have received it`;
    if (found?.waitsFor === 'no-worker') return `: there is no worker for ${mailbox}`;
    if (found?.waitsFor === 'type') return `: no worker of ${mailbox} accepts its type`;
    if (found?.waitsFor === 'paused') return `: ${mailbox} is paused`;
    const asker = found?.state === 'suspended' ? mailbox : found?.subtaskQuestions[0]?.subtask.mailbox;
    return asker !== undefined && !answersQuestions
      ? `: ${asker} has asked a question, which needs answer() or the request option onQuestion`
      : '';
  }
}
