import { Kind } from '../../core/shard/task-table.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import { nothing, text } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import { afterApplied } from './live-task.ts';
import type { MailboxLocator, TaskCall, TaskResponse } from './task-rpc.ts';
import { Presence, TaskRpc } from './task-rpc.ts';
import { taskNotFound } from './views.ts';

const RUN_SCHEDULE = { name: 'RunSchedule', request: nothing, response: text };

/** Creates runs of schedules on request, whichever broker owns their mailbox. */
export class ScheduleRunner {
  private readonly clock: Clock;
  private readonly rpc: TaskRpc<undefined, string>;

  constructor(router: Router, broker: MailboxLocator) {
    this.clock = router.options.clock;
    // A repeated call could create a second run.
    const options = { idempotent: false };
    this.rpc = new TaskRpc(
      router,
      broker,
      RUN_SCHEDULE,
      (call, done) => this.runLocally(call, done),
      options,
    );
  }

  /** Calls `done` with the id of the new run, when that is in the log. */
  run(schedule: TaskName, done: Done<string>): void {
    const onResponse: Done<TaskResponse<string>> = (error, response) => {
      if (error) done(error, undefined);
      else if (response.value !== undefined) done(undefined, response.value);
      else if (response.presence === Presence.ended) done(notSchedule(), undefined);
      else done(taskNotFound({ mailbox: schedule.mailbox, taskId: schedule.id }), undefined);
    };
    this.rpc.call(schedule, undefined, onResponse, { isExpected: true });
  }

  private runLocally(call: TaskCall<undefined>, done: Done<TaskResponse<string>>): void {
    const found = call.find();
    if (!found || !('slot' in found))
      return done(undefined, { presence: found ? Presence.ended : Presence.unknown });
    const { owner, slot } = found;
    if (owner.state.tasks.kind[slot] !== Kind.schedule) return done(notSchedule(), undefined);
    const pending = owner.log.uncommitted.transition[slot];
    if (pending === PendingTransition.migrating) return done(undefined, { presence: Presence.moving });
    // The schedule is creating a run, or is being cancelled.
    if (pending !== PendingTransition.none) return afterApplied(owner, () => this.runLocally(call, done));
    let id: string;
    try {
      id = owner.tasks.schedules.runNow(slot, this.clock.now());
    } catch (error) {
      return done(toHubError(error), undefined);
    }
    owner.afterForwarded(
      () => [owner.shard],
      () => done(undefined, { presence: Presence.here, value: id }),
    );
  }
}

function notSchedule(): HubError {
  return new HubError('precondition', 'the task is not a schedule');
}
