import { Kind } from '../../core/shard/task-table.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import { nothing } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import { withLiveTask } from './live-task.ts';
import type { MailboxLocator, TaskCall, TaskResponse } from './task-rpc.ts';
import { Presence, TaskRpc } from './task-rpc.ts';
import { taskNotFound } from './views.ts';

const WAKE_TASK = { name: 'WakeTask', request: nothing, response: nothing };

/** Ends the sleep of tasks, whichever broker owns their mailbox. */
export class Waker {
  private readonly clock: Clock;
  private readonly rpc: TaskRpc<undefined, undefined>;

  constructor(router: Router, broker: MailboxLocator) {
    this.clock = router.options.clock;
    // A repeated call could end the task's next sleep.
    const options = { idempotent: false };
    this.rpc = new TaskRpc(router, broker, WAKE_TASK, (call, done) => this.wakeLocally(call, done), options);
  }

  /** Calls `done` when the task is requeued. The error is `precondition` unless the task sleeps or is held. */
  wake(task: TaskName, done: (error: HubError | undefined) => void): void {
    const onResponse: Done<TaskResponse<undefined>> = (error, response) => {
      if (error ?? response.presence === Presence.here) done(error);
      else if (response.presence === Presence.ended) done(new HubError('precondition', 'the task has ended'));
      else done(taskNotFound({ mailbox: task.mailbox, taskId: task.id }));
    };
    this.rpc.call(task, undefined, onResponse, { isExpected: true });
  }

  private wakeLocally(call: TaskCall<undefined>, done: Done<TaskResponse<undefined>>): void {
    const found = call.find();
    if (found && 'slot' in found && found.owner.state.tasks.kind[found.slot] === Kind.schedule) {
      const problem =
        'the task is a schedule, which does not sleep; to run it now, use agenthub schedule run';
      return done(new HubError('precondition', problem), undefined);
    }
    withLiveTask(call, done, (owner, slot) => {
      const { logWriter, readBarrier, uncommitted } = owner.log;
      // The task may be about to sleep.
      if (uncommitted.transition[slot] === PendingTransition.requeuing)
        return logWriter.after(() =>
          readBarrier.waitFor(logWriter.written, () => this.wakeLocally(call, done)),
        );
      try {
        if (!owner.tasks.holds.admit(slot)) owner.tasks.waits.wake(slot, this.clock.now());
      } catch (error) {
        return done(toHubError(error), undefined);
      }
      owner.settled(() => done(undefined, { presence: Presence.here }));
    });
  }
}
