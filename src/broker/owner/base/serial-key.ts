/** Which serial key a task has. The runs of a schedule share an implicit one, so that replayed runs don't overlap. */
import { scheduleOf } from '../../../core/cron.ts';
import type { StateView } from '../../../core/shard/state-view.ts';
import { Flag, Kind } from '../../../core/shard/task-table.ts';
import { Scanner } from '../../../wire/codec/scanner.ts';
import { TaskField } from '../../../wire/native/tasks/task-scan.ts';
import { bodyOf, fieldsOf, keysOf } from './task-fields.ts';

const RUN_ID_END = 'Z'.charCodeAt(0);

/** The serial key of the task in this slot: its own, or that of its schedule's runs, or ''. */
export function serialKeyOf(state: StateView, slot: number): string {
  if (!hasRunKey(state, slot)) return keysOf(state, slot).serialKey;
  return runKeyOf(scheduleOf(fieldsOf(state, slot).id));
}

/** The implicit serial key of the runs of the schedule with this id. */
export function runKeyOf(schedule: string): string {
  return `\0runs of ${schedule}`;
}

/** Whether the task is a run of a schedule, and has no serial key of its own. */
export function hasRunKey(state: StateView, slot: number): boolean {
  return !(state.tasks.flags[slot]! & Flag.serial) && isRun(state, slot);
}

/**
 * Whether the task is a run of a schedule. A publisher may choose an id that looks like that of a run. But its id is the
 * first field, whereas the id of a run is the last one, see `runOf`.
 */
export function isRun(state: StateView, slot: number): boolean {
  const { tasks, batches } = state;
  const lastByte = batches.bytes(tasks.batch[slot]!)[tasks.offset[slot]! + tasks.length[slot]! - 1];
  if (lastByte !== RUN_ID_END || tasks.kind[slot] !== Kind.task) return false;
  if (lastFieldOf(bodyOf(state, slot)) !== TaskField.id) return false;
  const { id } = fieldsOf(state, slot);
  return scheduleOf(id) !== id;
}

function lastFieldOf(message: Uint8Array): number {
  const scanner = new Scanner();
  let field = 0;
  scanner.open(message, 0, message.length);
  while (scanner.next()) field = scanner.field;
  return field;
}
