import { NO_LISTENER } from '../../../../src/broker/owner/log/state-listener.ts';
import type { Owner } from '../../../../src/broker/owner/owner.ts';
import { fieldsOf, parentOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { Kind, NONE, State } from '../../../../src/core/shard/task-table.ts';
import type { ObserveShard } from '../checkers/shadows.ts';

/** How long an orphan may go on by itself, in milliseconds. */
const PATIENCE_MS = 4000;

/**
 * As the manual says, a root that expires during a restore does not cancel the sub-tasks that are restored after it. No root
 * shows their questions, so an operator cancels those that keep waiting.
 */
export class LateOrphans {
  /** The ids of the tasks that have expired, and have not been replayed. */
  private readonly expired = new Set<string>();
  private readonly orphans: { shard: number; order: number; tag: number; since?: number }[] = [];

  readonly observe: ObserveShard = (shard, state) => {
    const idAt = (slot: number): string =>
      state.tasks.kind[slot] === Kind.task ? fieldsOf(state, slot).id : '';
    return {
      ...NO_LISTENER,
      deadLettered: (slot) => {
        const { reason } = state.deadLetters.get(slot)!;
        if (reason === 'retention' || reason === 'deadline') this.expired.add(idAt(slot));
      },
      queued: (slot) => void this.expired.delete(idAt(slot)),
      migratedIn: (slot) => {
        const parent = parentOf(state, slot);
        if (parent && !parent.detached && this.expired.has(parent.rootId))
          this.orphans.push({ shard, order: state.tasks.order[slot]!, tag: state.tasks.tag[slot]! });
      },
    };
  };

  /** Call regularly for each owner. */
  cancelWaiting({ shard, state, tasks }: Owner, now: number): void {
    for (const orphan of this.orphans.filter((one) => one.shard === shard)) {
      orphan.since ??= now;
      const slot = state.find(orphan.order, orphan.tag);
      const waits = slot !== NONE && state.tasks.state[slot] === State.suspended && state.hasSteps(slot);
      if (waits && now - orphan.since >= PATIENCE_MS)
        tasks.transitions.cancel(slot, 'its root has expired', now);
    }
  }
}
