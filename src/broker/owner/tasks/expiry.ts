import type { ShardState } from '../../../core/shard/state.ts';
import { State } from '../../../core/shard/task-table.ts';
import { PendingTransition, type Uncommitted } from '../log/uncommitted.ts';
import type { EventWriter } from '../streams/event-writer.ts';
import type { Attempts } from './attempts.ts';
import { awaitsSubtasks } from '../base/open-wait.ts';
import type { Transitions } from './transitions.ts';

/** Options of {@link Expiry}. */
export interface ExpiryOptions {
  readonly state: ShardState;
  readonly uncommitted: Uncommitted;
  readonly events: EventWriter;
  readonly attempts: Pick<Attempts, 'failureOf'>;
  readonly transitions: Transitions;
}

/** Dead-letters the tasks that have waited beyond their deadline or their retention time. */
export class Expiry {
  private readonly options: ExpiryOptions;

  constructor(options: ExpiryOptions) {
    this.options = options;
  }

  /** Dead-letters a task whose deadline has passed. `isServed` says whether its mailbox has workers. */
  overdue(slot: number, isServed: boolean, now: number): void {
    if (this.options.state.tasks.state[slot] === State.suspended)
      return this.expire(slot, 'deadline', 'the deadline passed while the task waited for input', now);
    if (this.options.events.journalOf(slot).hold)
      return this.expire(slot, 'deadline', 'the deadline passed while the task was held', now);
    if (awaitsSubtasks(this.options.state, slot, now))
      return this.expire(slot, 'deadline', 'the deadline passed while the task waited for sub-tasks', now);
    const failure = this.options.attempts.failureOf(slot);
    const wait = isServed ? 'before it was delivered' : 'while nobody was there to work on it';
    const when = failure === '' ? wait : `after an attempt that failed: ${failure}`;
    this.expire(slot, 'deadline', `the deadline passed ${when}`, now);
  }

  /** Dead-letters an expired task, if it is still queued or suspended. */
  expire(slot: number, reason: 'deadline' | 'retention', error: string, now: number): void {
    const { state, uncommitted } = this.options;
    const isWaiting = state.tasks.state[slot] === State.queued || state.tasks.state[slot] === State.suspended;
    if (isWaiting && uncommitted.transition[slot] === PendingTransition.none)
      this.options.transitions.deadLetter(slot, reason, error, now);
  }
}
