import { sourceMailbox } from '../../../core/mailbox-name.ts';
import { isIn } from '../../../core/namespace.ts';
import { withoutPartition } from '../../../core/placement/rules.ts';
import { Kind, State } from '../../../core/shard/task-table.ts';
import { INDEXED_PAYLOAD_BYTES } from '../../../history/history.ts';
import { TaskMatcher } from '../../../wire/native/search/task-matcher.ts';
import type { MatchResult } from '../../../wire/native/search/text-matcher.ts';
import { entryBodyStart } from '../../../wire/records/entry.ts';
import { keysOf } from '../../owner/base/task-fields.ts';
import type { OwnerView } from '../../owner/view.ts';
import { stateOf } from '../../tasks/views.ts';
import type { Selection } from './selection.ts';

/** The work of reading a mailbox name or an envelope, and the payload bytes that count as one more unit. */
const READ_WORK = 20;
const BYTES_PER_WORK = 16;

const Inclusion = { unknown: 0, included: 1, excluded: 2 } as const;

/** Tests the tasks of one shard against the conditions of a selection, other than its times and its page. */
export class TaskFilter {
  /** The work so far, in units of about one comparison of a column. */
  work = 0;
  private readonly owner: OwnerView;
  private readonly selection: Selection;
  private readonly now: number;
  private readonly matcher: TaskMatcher;
  /** The latest {@link Inclusion} for each mailbox id, which saves reading its name for each task. */
  private readonly inclusions: Uint8Array;

  constructor(owner: OwnerView, selection: Selection, now: number) {
    this.owner = owner;
    this.selection = selection;
    this.now = now;
    this.matcher = new TaskMatcher(selection, INDEXED_PAYLOAD_BYTES);
    this.inclusions = new Uint8Array(owner.state.mailboxes.end);
  }

  /** Whether the task in this slot matches, or may have the text in a part of its payload that is not in memory. */
  matches(slot: number): boolean {
    return this.test(slot) !== 'mismatch';
  }

  /** Tests the task in this slot, and reads its payload if it is offloaded. A payload that can't be read is `unknown`. */
  examine(slot: number, done: (result: MatchResult) => void): void {
    const { state, offload } = this.owner;
    const result = this.test(slot);
    if (result !== 'unknown' || state.offloaded.lengthOf(slot) === 0) return done(result);
    offload.contents.loadBody(slot, (error, task) =>
      done(error ? 'unknown' : this.matcher.test(task, 0, task.length)),
    );
  }

  /** The cheapest tests come first. */
  private test(slot: number): MatchResult {
    if (!this.hasSelectedKind(slot)) return 'mismatch';
    const mailbox = this.owner.state.tasks.mailbox[slot]!;
    const inclusion = this.inclusions[mailbox];
    if (inclusion === Inclusion.excluded || !this.hasSelectedColumns(slot)) return 'mismatch';
    if (!this.hasFairnessKey(slot) || !this.isInReach(slot)) return 'mismatch';
    if (this.matcher.isEmpty) return this.isInMailbox(mailbox) ? 'match' : 'mismatch';
    if (inclusion !== Inclusion.included && !this.isInMailbox(mailbox)) return 'mismatch';
    const result = this.testEnvelope(slot);
    // During a scan, the id of a mailbox may pass to a mailbox in another namespace.
    return result !== 'mismatch' && this.isInMailbox(mailbox) ? result : 'mismatch';
  }

  private hasSelectedKind(slot: number): boolean {
    const { state } = this.owner;
    const { isUnfinishedOnly, states } = this.selection;
    const kind = state.tasks.kind[slot];
    if (state.tasks.state[slot] === State.free) return false;
    if (this.selection.schedules && kind !== Kind.schedule) return false;
    if (isUnfinishedOnly)
      return state.tasks.state[slot] !== State.dead && (kind === Kind.task || kind === Kind.schedule);
    return kind !== Kind.broadcast && (states.length > 0 || !(state.isKept(slot) || state.isCutOff(slot)));
  }

  private hasSelectedColumns(slot: number): boolean {
    const { owner } = this;
    const { tasks, types } = owner.state;
    const { leaseTable, serialKeys } = owner.queues;
    const { type, states, executor, deadLetterGroup, serialKey, held } = this.selection;
    this.work += 2;
    if (held && !owner.state.streams.get(slot)?.journal.hold) return false;
    if (serialKey !== '' && serialKeys.queueOf(slot)?.key !== serialKey) return false;
    if (type !== '' && types.text(tasks.type[slot]!) !== type) return false;
    if (states.length > 0 && !states.includes(stateOf(owner, slot, this.now))) return false;
    if (deadLetterGroup !== '' && owner.tasks.deadLetterIndex.keyOf(slot) !== deadLetterGroup) return false;
    return executor === '' || (leaseTable.isLeased(slot) && leaseTable.executor(slot) === executor);
  }

  private hasFairnessKey(slot: number): boolean {
    const { fairnessKey } = this.selection;
    if (fairnessKey === '') return true;
    this.work += READ_WORK;
    return keysOf(this.owner.state, slot).fairnessKey === fairnessKey;
  }

  private isInReach(slot: number): boolean {
    const { isInReach } = this.selection;
    if (!isInReach) return true;
    this.work += 2 * READ_WORK;
    return isInReach(this.owner.state, slot);
  }

  /** A mailbox includes its partitions, its dead letters and its kept results. */
  private isInMailbox(id: number): boolean {
    const { mailbox, namespace } = this.selection;
    const name = this.owner.state.mailboxes.name(id);
    this.work += READ_WORK;
    const isMatch =
      mailbox === ''
        ? isIn(namespace, name)
        : isPartOf(name, mailbox) || isPartOf(sourceMailbox(name), mailbox);
    if (id < this.inclusions.length) this.inclusions[id] = isMatch ? Inclusion.included : Inclusion.excluded;
    return isMatch;
  }

  private testEnvelope(slot: number): MatchResult {
    const { tasks, batches, offloaded } = this.owner.state;
    const bytes = batches.bytes(tasks.batch[slot]!);
    const offset = tasks.offset[slot]!;
    const length = tasks.length[slot]!;
    this.work += READ_WORK + length / BYTES_PER_WORK;
    const hasPayload = offloaded.lengthOf(slot) === 0;
    return this.matcher.test(bytes, entryBodyStart(bytes, offset), offset + length, hasPayload);
  }
}

/** Whether `name` is the mailbox itself or one of its partitions. */
function isPartOf(name: string, mailbox: string): boolean {
  return name === mailbox || (name.startsWith(mailbox) && withoutPartition(name) === mailbox);
}
