import type { IdKey } from '../../../std/hash/id-hash.ts';
import { outranks, type ShardState } from '../../../core/shard/state.ts';
import { Kind, NONE } from '../../../core/shard/task-table.ts';
import type { Subject } from '../../../log/log.ts';
import { HubError } from '../../../std/errors.ts';
import { checkpointOf, readOwnerHead } from '../../../wire/records/owner-record-reader.ts';
import type { TextCache } from '../../../wire/codec/text-cache.ts';
import type { Checkpoint } from './checkpoint.ts';
import { CheckpointParts, readCheckpoint, restoreChosenIds } from './checkpoint.ts';
import { decodeOrError } from './record-check.ts';
import type { StateListener } from './state-listener.ts';
import { StateMachine } from './state-machine.ts';

/**
 * Called with `corrupt` for an unreadable record, or with `precondition` if a later version wrote it. The part before the
 * unreadable position has been applied.
 */
type OnUnreadable = (error: HubError, sequence: number) => void;

/**
 * Applies the records of a shard's log to its state, in order. The retained records give the same state as the whole
 * log would.
 *
 * After a truncation, a replay can't detect duplicates until it reaches a checkpoint. It does not have to, because the
 * owner wrote a `drop` for each. Tasks that arrived while that checkpoint was being written are buffered until it is
 * complete, and are then deduplicated exactly as they were originally.
 *
 * After an exception, the state may differ from the log, and must be discarded.
 */
export class Replayer {
  private readonly state: ShardState;
  private readonly stateMachine: StateMachine;
  private isLive = false;
  /** Sequence number of the first record; 0 if there was none yet. */
  private first = 0;
  /**
   * Records that are buffered until the deduplication window is restored: `tasks` records since the last owner record,
   * and all records since the start of an incomplete checkpoint.
   */
  private buffered: { readonly sequence: number; readonly subject: Subject; readonly bytes: Uint8Array }[] =
    [];
  private readonly checkpointParts = new CheckpointParts();
  private readonly onUnreadable: OnUnreadable;

  /** `textCache` may be shared by all shards of a broker. `key` is the log's key for id hashes. */
  constructor(state: ShardState, textCache: TextCache, key: IdKey, onUnreadable: OnUnreadable = refuse) {
    this.onUnreadable = onUnreadable;
    this.state = state;
    this.stateMachine = new StateMachine(state, textCache, key);
  }

  /** The latest timestamp in an owner record. */
  get latest(): number {
    return this.stateMachine.latest;
  }

  /** Ends the replay. From now on, `listener` is notified of the changes that each record makes. */
  goLive(listener: StateListener): void {
    if (!this.state.dedupRestored) this.restore(undefined);
    this.stateMachine.listener = listener;
    this.isLive = true;
    for (const [order, tag] of this.state.undropped) listener.duplicate(order, tag);
  }

  /** Applies the next record. */
  apply(sequence: number, subject: Subject, bytes: Uint8Array): void {
    if (this.first === 0) {
      this.first = sequence;
      this.state.dedupRestored = sequence === 1 || this.isLive;
    }
    if (this.state.dedupRestored) this.applyNow(sequence, subject, bytes);
    else this.applyBeforeCheckpoint(sequence, subject, bytes);
  }

  private applyBeforeCheckpoint(sequence: number, subject: Subject, bytes: Uint8Array): void {
    const checkpoint = subject === 'owner' ? this.checkpointIn(sequence, bytes) : undefined;
    this.buffered.push({ sequence, subject, bytes });
    if (subject === 'tasks' || this.checkpointParts.isIncomplete) return;
    if (checkpoint && checkpoint.floor >= this.first) this.restore(checkpoint);
    else this.applyBuffered(Infinity);
  }

  private applyNow(sequence: number, subject: Subject, bytes: Uint8Array): void {
    const error = this.stateMachine.apply(sequence, subject, bytes);
    if (error) this.onUnreadable(error, sequence);
  }

  /** The checkpoint that this owner record completes, if there is one. */
  private checkpointIn(sequence: number, bytes: Uint8Array): Checkpoint | undefined {
    const { state, checkpointParts } = this;
    // An unreadable head or part is reported when the record is applied.
    const head = decodeOrError(() => readOwnerHead(bytes));
    if (head instanceof HubError || outranks(state.epoch, head.epoch)) return undefined;
    if (checkpointParts.isIncomplete && outranks(head.epoch, state.epoch)) {
      // A new owner does not finish the checkpoint of the former one.
      checkpointParts.clear();
      this.applyBuffered(Infinity);
    }
    state.epoch = head.epoch;
    const part = decodeOrError(() => checkpointOf(bytes));
    const parts = part && !(part instanceof HubError) && checkpointParts.add(part);
    if (!parts) return undefined;
    const whole = Buffer.concat(parts);
    const checkpoint = decodeOrError(() => readCheckpoint(whole));
    if (!(checkpoint instanceof HubError)) return checkpoint;
    this.onUnreadable(checkpoint, sequence);
    return undefined;
  }

  /**
   * Restores the state from before the start of the log from the checkpoint, if any, then applies the buffered records.
   */
  private restore(checkpoint: Checkpoint | undefined): void {
    const { state } = this;
    this.applyBuffered(checkpoint ? checkpoint.sequence : Infinity);
    if (checkpoint) {
      state.dedup.importRing(checkpoint.ring);
      restoreChosenIds(state.dedup, checkpoint);
      state.outbox.restore(checkpoint);
      state.pendingReplies.clear();
      state.repliedTasks.clear();
      for (const [id, reply] of checkpoint.pendingReplies) state.pendingReplies.add(id, reply);
      for (const [id, reply] of checkpoint.repliedTasks) state.repliedTasks.add(id, reply);
      for (const [order, tag] of checkpoint.undropped) {
        this.stateMachine.drop(order, tag, NONE);
        state.undropped.set(order, tag);
      }
    }
    state.dedupRestored = true;
    const schedules: number[] = [];
    for (const slot of state.tasks.slots()) {
      if (state.tasks.kind[slot] === Kind.schedule) schedules.push(slot);
      else this.stateMachine.registerId(slot);
    }
    // Of several schedules with one id, the last one wins.
    const { order } = state.tasks;
    for (const slot of schedules.sort((a, b) => order[a]! - order[b]!)) this.stateMachine.registerId(slot);
    this.stateMachine.pruneBroadcasts();
    this.applyBuffered(Infinity);
  }

  private applyBuffered(upTo: number): void {
    let count = 0;
    for (const { sequence, subject, bytes } of this.buffered) {
      if (sequence > upTo) break;
      count++;
      this.applyNow(sequence, subject, bytes);
    }
    this.buffered.splice(0, count);
  }
}

function refuse(error: HubError): never {
  throw error;
}
