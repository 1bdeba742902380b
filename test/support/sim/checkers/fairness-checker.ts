import { weightOf } from '../traffic/key-traffic.ts';
import { InvariantViolation } from './ledger.ts';
import type { LiveTask } from './owner-view.ts';

/** A fairness key that has had a ready task since its last delivery. */
interface Wait {
  /** The first of its ready tasks. */
  readonly first: LiveTask;
  /** How many deliveries each other key has had meanwhile. */
  readonly overtakenBy: Map<string, number>;
}

/** Checks that one owner serves every fairness key with a ready task within one round. */
export class FairnessChecker {
  /** By mailbox and priority, then by fairness key. */
  private readonly waits = new Map<string, Map<string, Wait>>();

  /** Forgets how long the keys have waited. */
  reset(): void {
    this.waits.clear();
  }

  /** Checks a delivery, given the other tasks of its mailbox. @throws InvariantViolation */
  granted({ task, mailbox, priority }: LiveTask, others: readonly LiveTask[]): void {
    const queue = `${mailbox} ${priority}`;
    const served = task.fairnessKey;
    const waits = new Map<string, Wait>();
    const ready = others.filter((other) => other.isReady && other.priority === priority);
    // The next turn of a key may belong to a task that no free worker can get.
    const exempt = new Set(
      ready.filter(({ isRestricted }) => isRestricted).map((other) => other.task.fairnessKey),
    );
    for (const other of ready) {
      const key = other.task.fairnessKey;
      if (key === served || exempt.has(key) || waits.has(key)) continue;
      const known = this.waits.get(queue)?.get(key);
      const hasWaited = known?.first.order === other.order && known.first.deliveries === other.deliveries;
      const wait: Wait = hasWaited ? known : { first: other, overtakenBy: new Map() };
      const count = (wait.overtakenBy.get(served) ?? 0) + 1;
      // Turns may tie at the start of a round, and at its end.
      if (count > weightOf(served) + 1)
        throw new InvariantViolation(
          `the fairness key "${key}" of ${mailbox} is starved: "${served}" has had ${count} deliveries ` +
            `with a weight of ${weightOf(served)} while ${other.task.id} was ready`,
        );
      wait.overtakenBy.set(served, count);
      waits.set(key, wait);
    }
    this.waits.set(queue, waits);
  }
}
