import type { Owner } from '../../../../src/broker/owner/owner.ts';
import { fieldsOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { scheduleOf } from '../../../../src/core/cron.ts';
import type { ShardState } from '../../../../src/core/shard/state.ts';
import { Kind, State } from '../../../../src/core/shard/task-table.ts';
import type { Ledger, TaskHistory } from './ledger.ts';
import { InvariantViolation } from './ledger.ts';

/**
 * Checks that a schedule has one live run at a time, unless it was republished or migrated. `mayMigrate` says whether
 * placement rules move the tasks of capabilities.
 */
export function checkRuns(state: ShardState, ledger: Ledger, mayMigrate: boolean): void {
  const { tasks } = state;
  const running = new Map<TaskHistory, string>();
  for (const slot of tasks.slots()) {
    if (tasks.kind[slot] !== Kind.task || tasks.state[slot] === State.dead) continue;
    const { id, to } = fieldsOf(state, slot);
    const schedule = id.includes('@') ? ledger.find(to, scheduleOf(id)) : undefined;
    if (!schedule || schedule.cancelRequested || schedule.purgeRequested) continue;
    if (ledger.find(to, id).redrives > 0 || (to.includes(':') && mayMigrate)) continue;
    const other = running.get(schedule);
    if (other !== undefined) throw new InvariantViolation(`${id} has begun, and ${other} has not ended`);
    running.set(schedule, id);
  }
}

/** Cancels each schedule of the owner that has had a run after `since`. */
export function cancelSchedules(owner: Owner, ledger: Ledger, since: number): void {
  const { tasks } = owner.state;
  for (const slot of tasks.slots()) {
    if (tasks.kind[slot] !== Kind.schedule || tasks.accepted[slot]! < since) continue;
    const { to, id } = fieldsOf(owner.state, slot);
    ledger.find(to, id).cancelRequested = true;
    owner.cancel(slot, 'peace', () => {});
  }
}
