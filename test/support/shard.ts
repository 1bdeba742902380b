import type { ShardState } from '../../src/core/shard/state.ts';
import { Kind, orderOf } from '../../src/core/shard/task-table.ts';

/** The fields of a task that matter to a test. */
export interface TaskSpec {
  readonly mailbox?: string;
  readonly type?: string;
  readonly kind?: number;
  readonly priority?: number;
  readonly flags?: number;
  readonly notBefore?: number;
  readonly deadline?: number;
  /** Tasks with the same number have the same id. */
  readonly id?: number;
  readonly length?: number;
}

/** Puts tasks into a state, as if they came from log records. */
export class StateFeeder {
  readonly state: ShardState;
  private sequence = 0;
  private ids = 1_000_000;

  constructor(state: ShardState) {
    this.state = state;
  }

  /** Adds tasks that are in one record, and returns their slots; `NONE` for those whose ids are known. */
  record(...specs: readonly TaskSpec[]): number[] {
    const { state } = this;
    const sequence = ++this.sequence;
    state.sequence = sequence;
    const batch = state.batches.open(sequence, new Uint8Array(100), specs.length);
    const slots = specs.map((spec, index) => this.enqueue(spec, orderOf(sequence, index), batch));
    state.batches.release(batch);
    return slots;
  }

  /** Adds a task in a record of its own, and returns its slot. */
  task(spec: TaskSpec = {}): number {
    return this.record(spec)[0]!;
  }

  private enqueue(spec: TaskSpec, order: number, batch: number): number {
    const { mailboxes, types } = this.state;
    const mailbox = mailboxes.acquire(spec.mailbox ?? 'planner');
    const type = types.acquire(spec.type ?? '');
    const id = spec.id ?? this.ids++;
    const slot = this.state.enqueue({
      order,
      tag: 7,
      mailbox,
      type,
      kind: spec.kind ?? Kind.task,
      priority: spec.priority ?? 1,
      flags: spec.flags ?? 0,
      a: id,
      b: 0,
      c: 0,
      d: 1,
      accepted: 1000,
      notBefore: spec.notBefore ?? 0,
      deadline: spec.deadline ?? 0,
      batch,
      offset: 24,
      length: spec.length ?? 10,
    });
    mailboxes.release(mailbox);
    types.release(type);
    return slot;
  }
}
