import { isIn } from '../../core/namespace.ts';
import { withoutPartition } from '../../core/placement/rules.ts';
import { Kind, State } from '../../core/shard/task-table.ts';
import { INDEXED_PAYLOAD_BYTES } from '../../history/history.ts';
import type { SearchTasksRequest } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskMatcher } from '../../wire/native/task-matcher.ts';
import type { Verdict } from '../../wire/native/text-matcher.ts';
import { entryBodyStart } from '../../wire/records/entry.ts';
import type { Owner } from '../owner/owner.ts';
import type { Scoped } from '../rpc/method.ts';
import { stateOf } from './views.ts';

/** The work of reading a mailbox name or an envelope, and the payload bytes that count as one more unit. */
const READ_WORK = 20;
const BYTES_PER_WORK = 16;

const Inclusion = { unknown: 0, included: 1, excluded: 2 } as const;

/** Tests the unfinished tasks of one shard against the filters of a search, other than its times. */
export class UnfinishedFilter {
  /** The work so far, in units of about one comparison of a column. */
  work = 0;
  private readonly owner: Owner;
  private readonly namespace: string;
  private readonly request: SearchTasksRequest;
  private readonly now: number;
  private readonly matcher: TaskMatcher;
  /** The latest {@link Inclusion} for each mailbox id, which saves reading its name for each task. */
  private readonly inclusions: Uint8Array;

  constructor(owner: Owner, { namespace, request }: Scoped<SearchTasksRequest>, now: number) {
    this.owner = owner;
    this.namespace = namespace;
    this.request = request;
    this.now = now;
    this.matcher = new TaskMatcher(request, INDEXED_PAYLOAD_BYTES);
    this.inclusions = new Uint8Array(owner.state.mailboxes.end);
  }

  /** Whether the slot holds an unfinished task that matches, or that may have the text where memory doesn't show it. */
  matches(slot: number): boolean {
    return this.test(slot) !== 'mismatch';
  }

  /** Tests the task in this slot, and reads its payload if it is offloaded. A payload that can't be read is `unknown`. */
  examine(slot: number, done: (verdict: Verdict) => void): void {
    const { state } = this.owner;
    const { contents } = this.owner.offload;
    const verdict = this.test(slot);
    if (verdict !== 'unknown' || state.offloaded.lengthOf(slot) === 0) return done(verdict);
    contents.loadBody(slot, (error, task) =>
      done(error ? 'unknown' : this.matcher.test(task, 0, task.length)),
    );
  }

  /** The cheapest tests come first. */
  private test(slot: number): Verdict {
    const { owner } = this;
    const { tasks, types } = owner.state;
    const { type, states, executor } = this.request;
    if (tasks.state[slot] === State.free || tasks.state[slot] === State.dead) return 'mismatch';
    if (tasks.kind[slot] !== Kind.task && tasks.kind[slot] !== Kind.schedule) return 'mismatch';
    const mailbox = tasks.mailbox[slot]!;
    const inclusion = this.inclusions[mailbox];
    if (inclusion === Inclusion.excluded) return 'mismatch';
    this.work += 2;
    if (type !== '' && types.text(tasks.type[slot]!) !== type) return 'mismatch';
    if (states.length > 0 && !states.includes(stateOf(owner, slot, this.now))) return 'mismatch';
    if (
      executor !== '' &&
      !(owner.queues.leaseTable.isHeld(slot) && owner.queues.leaseTable.executor(slot) === executor)
    )
      return 'mismatch';
    if (this.matcher.isEmpty) return this.isInMailbox(mailbox) ? 'match' : 'mismatch';
    if (inclusion !== Inclusion.included && !this.isInMailbox(mailbox)) return 'mismatch';
    const verdict = this.testEnvelope(slot);
    // During a scan, the id of a mailbox may pass to one in another namespace.
    return verdict !== 'mismatch' && this.isInMailbox(mailbox) ? verdict : 'mismatch';
  }

  private isInMailbox(id: number): boolean {
    const { mailbox } = this.request;
    const name = this.owner.state.mailboxes.name(id);
    this.work += READ_WORK;
    const isMatch =
      mailbox === '' ? isIn(this.namespace, name) : name === mailbox || withoutPartition(name) === mailbox;
    if (id < this.inclusions.length) this.inclusions[id] = isMatch ? Inclusion.included : Inclusion.excluded;
    return isMatch;
  }

  private testEnvelope(slot: number): Verdict {
    const { tasks, batches, offloaded } = this.owner.state;
    const bytes = batches.bytes(tasks.batch[slot]!);
    const offset = tasks.offset[slot]!;
    const length = tasks.length[slot]!;
    this.work += READ_WORK + length / BYTES_PER_WORK;
    const hasPayload = offloaded.lengthOf(slot) === 0;
    return this.matcher.test(bytes, entryBodyStart(bytes, offset), offset + length, hasPayload);
  }
}
