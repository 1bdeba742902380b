import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { MAX_ID_BYTES } from '../../../wire/native/tasks/task-scan.ts';
import type { AwaitTasks } from '../../../wire/records/tree-message.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { OutboxWriter } from '../log/outbox-writer.ts';
import { addresseeOf, fieldsOf, parentOf } from '../base/task-fields.ts';
import { memberOf } from '../base/membership.ts';
import type { TreeWriter } from './tree-writer.ts';

/** No tree has more sub-tasks. */
const MAX_IDS = 10_000;

/** Options of {@link SubtaskWaits}. */
export interface SubtaskWaitsOptions {
  readonly state: ShardState;
  readonly shardMap: ShardMap;
  readonly logWriter: LogWriter;
  readonly outbox: OutboxWriter;
  readonly writer: TreeWriter;
}

/**
 * Continues an idle parent at the end of a sub-task that it awaits. Only the root learns of that end. So the record that
 * suspends the parent sends the root the ids, and the root's owner marks their nodes. Each suspension sends the ids again,
 * so the end of a sub-task may be ignored while its parent runs.
 */
export class SubtaskWaits {
  private readonly options: SubtaskWaitsOptions;

  constructor(options: SubtaskWaitsOptions) {
    this.options = options;
  }

  /** Call before the transition of an idle task, with the ids of the sub-tasks that it awaits. */
  suspending(slot: number, subtasks: readonly string[], now: number): void {
    const { state, shardMap, outbox, writer } = this.options;
    const ids = [...new Set(subtasks)]
      .filter((id) => Buffer.byteLength(id) <= MAX_ID_BYTES)
      .slice(0, MAX_IDS);
    const awaitsSubtasks = ids.length > 0;
    if (awaitsSubtasks !== (writer.ledgerOf(slot)?.awaitsSubtasks ?? false))
      writer.change(slot, { nodes: [], awaitsSubtasks });
    if (!awaitsSubtasks) return;
    const own = { mailbox: addresseeOf(state, slot), id: fieldsOf(state, slot).id };
    const parent = parentOf(state, slot);
    const root = parent && !parent.detached ? memberOf(own.mailbox, own.id, parent).root : own;
    outbox.sendTreeMessage(shardMap.shardOf(root.mailbox), { kind: 'await', root, parent: own, ids }, now);
  }

  /** Applies a message to the unfinished root in this slot. */
  apply(slot: number, { root, parent, ids }: AwaitTasks, now: number): void {
    const { writer } = this.options;
    const ledger = writer.ledgerOf(slot);
    const number = ledger?.numberOf(parent, root);
    if (!ledger || number === undefined) return;
    const wanted = new Set(ids);
    const nodes = ledger.childrenOf(number).filter(({ id }) => wanted.has(id));
    if (nodes.some(({ outcome }) => outcome !== 0)) return writer.wake(parent, now);
    const marked = nodes.filter(({ isAwaited }) => !isAwaited).map((node) => ({ ...node, isAwaited: true }));
    if (marked.length > 0) writer.change(slot, { nodes: marked });
  }

  /**
   * Continues a waiting parent that has not run since it came to this shard. A backup reads the tasks of a tree at different
   * times, so it may lack a mark, or the report of an end.
   */
  movedIn(slot: number, now: number): void {
    const { state, writer, logWriter } = this.options;
    const stream = state.streams.get(slot);
    if (!stream?.ledger?.awaitsSubtasks || stream.writer?.delivery !== 0) return;
    writer.wake({ mailbox: addresseeOf(state, slot), id: fieldsOf(state, slot).id }, now);
    logWriter.touch();
  }

  /** Completes what a former owner may have left undone. */
  recover(now: number): void {
    for (const slot of this.options.state.tasks.slots()) this.movedIn(slot, now);
  }
}
