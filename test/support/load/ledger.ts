/** The state of a task, as seen by its publisher and its worker. */
interface Entry {
  readonly orderingKey: string;
  readonly position: number;
  acknowledged: boolean;
  refused: boolean;
  deliveries: number;
  /** Deliveries that the worker has not failed: it is working on them, or has completed them. */
  taken: number;
  ended: boolean;
  /** Unix milliseconds. */
  endedAt: number;
}

/** How long a suspended process may delay a delivery that was in flight when its task ended. */
const LATE_MS = 30_000;

/**
 * Tracks every task, and detects violations of the delivery guarantees.
 *
 * Tasks with the same ordering key keep their order: those of one publisher for one mailbox with one priority. Calls
 * must be made in the order of the events. For keys whose publisher, worker and requester share a session, that is the
 * broker's own order.
 */
export class Ledger {
  /** Descriptions of the violations. */
  readonly faults: string[] = [];
  acknowledged = 0;
  /** Tasks that were published, and have neither been refused nor ended. */
  open = 0;
  ended = 0;
  redelivered = 0;
  /** Deliveries of tasks that had ended. */
  late = 0;
  /**
   * Tasks that were delivered while a worker was working on them, or had done them. All tasks that are done twice are
   * among them.
   */
  readonly doubled: string[] = [];
  private readonly tasks = new Map<string, Entry>();
  private readonly nextPositions = new Map<string, number>();
  private readonly newest = new Map<string, Entry>();
  private readonly strict: (orderingKey: string) => boolean;

  /** @param strict whether the publisher, the worker and the requester of an ordering key share a session. */
  constructor(strict: (orderingKey: string) => boolean = () => true) {
    this.strict = strict;
  }

  /** A task is published. */
  publish(orderingKey: string, id: string): void {
    const position = this.nextPositions.get(orderingKey) ?? 0;
    this.nextPositions.set(orderingKey, position + 1);
    this.open++;
    this.tasks.set(id, {
      orderingKey,
      position,
      acknowledged: false,
      refused: false,
      deliveries: 0,
      taken: 0,
      ended: false,
      endedAt: 0,
    });
  }

  /** The broker has accepted the task. */
  acknowledge(id: string): void {
    const task = this.find(id, 'acknowledged');
    if (task === undefined) return;
    task.acknowledged = true;
    this.acknowledged++;
  }

  /** The broker has refused the task. */
  refuse(id: string): void {
    const task = this.find(id, 'refused');
    if (task === undefined) return;
    task.refused = true;
    this.open--;
  }

  /** The task was delivered to a worker. @param delivery 1 if it is the first one, as far as the broker knows. */
  deliver(id: string, delivery: number): void {
    const task = this.find(id, 'delivered');
    if (task === undefined) return;
    if (task.refused) this.faults.push(`${id} was refused, and is delivered`);
    if (task.deliveries++ > 0) this.redelivered++;
    if (task.taken++ > 0) this.doubled.push(`${id} of ${task.orderingKey}, delivery ${delivery}`);
    if (task.ended) this.late++;
    if (task.ended && Date.now() - task.endedAt > LATE_MS)
      this.faults.push(`${id} is delivered long after its end`);
    if (!this.strict(task.orderingKey)) return;
    if (task.ended) this.faults.push(`${id} is delivered after its end was acknowledged`);
    // A task that was in flight when the broker died counts as delivered, and may be redelivered at any later time.
    if (task.deliveries > 1 || delivery > 1) return;
    const newest = this.newest.get(task.orderingKey);
    if (newest !== undefined && task.position < newest.position) {
      this.faults.push(
        `${id}, number ${task.position} of ${task.orderingKey}, was overtaken by number ${newest.position}`,
      );
    } else this.newest.set(task.orderingKey, task);
  }

  /** The worker has failed, so that the task may be delivered again. */
  requeue(id: string): void {
    const task = this.find(id, 'given back');
    if (task !== undefined) task.taken--;
  }

  /** The requester has got the result. */
  end(id: string): void {
    const task = this.find(id, 'ended');
    if (task === undefined) return;
    if (task.ended) return;
    task.ended = true;
    task.endedAt = Date.now();
    this.ended++;
    this.open--;
  }

  /** Tasks that were accepted, and have not ended. */
  missing(): string[] {
    return [...this.tasks].filter(([, { acknowledged, ended }]) => acknowledged && !ended).map(([id]) => id);
  }

  private find(id: string, what: string): Entry | undefined {
    const task = this.tasks.get(id);
    if (task === undefined) this.faults.push(`${id} is ${what}, but was never published`);
    return task;
  }
}
