import type { ShardState } from '../../../core/shard/state.ts';
import { Outcome } from '../../../core/shard/state.ts';
import { Kind, NONE } from '../../../core/shard/task-table.ts';
import { backoff } from '../../../std/backoff.ts';
import type { Clock, Random } from '../../../std/clock.ts';
import type { HubError } from '../../../std/errors.ts';
import type { TreeMessage } from '../../../wire/records/tree-message.ts';
import { readTreeMessage } from '../../../wire/records/tree-message.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { OutboxWriter } from '../log/outbox-writer.ts';
import type { Uncommitted } from '../log/uncommitted.ts';
import { PendingTransition } from '../log/uncommitted.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import { bodyOf } from '../base/task-fields.ts';

/** How long a requester has to take a `provisional` result, in milliseconds. */
const PROVISIONAL_MS = 2000;

/**
 * Says that a sub-task which has not succeeded may run again under its id, because its root has steps. A result that still
 * waits in a reply mailbox would then end the request for the new run. So a `provisional` result expires soon, and an
 * `obsolete` one is not sent. In both cases the requester finds the kept result.
 */
export type ResultStatus = 'provisional' | 'obsolete';

/** Applies a message at the owners of its tasks. Idempotent. `done` is called when the changes are committed. */
export type ApplyTreeMessage = (
  message: TreeMessage,
  done: (error: HubError | undefined, status?: ResultStatus) => void,
) => void;

/** Options of {@link TreeMessages}. */
export interface TreeMessagesOptions {
  readonly state: ShardState;
  readonly outbox: OutboxWriter;
  readonly logWriter: LogWriter;
  readonly uncommitted: Uncommitted;
  readonly leaseTable: LeaseTable;
  /** Delivers a result that was withheld. */
  readonly release: (slot: number, now: number) => void;
  readonly applyTreeMessage: ApplyTreeMessage;
  readonly clock: Clock;
  readonly random: Random;
}

/**
 * Processes the tree messages of a shard. A message stays in the log, like a task, until it has been applied. The result in
 * a message, or behind it, goes to its requester only then, so a parent that has the result also finds its cost.
 */
export class TreeMessages {
  private readonly options: TreeMessagesOptions;
  /** Orders of the messages that have not been started. */
  private waiting: number[] = [];
  private isOpen = false;

  constructor(options: TreeMessagesOptions) {
    this.options = options;
  }

  add(slot: number): void {
    const { state, clock } = this.options;
    // Deferred, because the owner is in the middle of a record.
    if (this.waiting.push(state.tasks.order[slot]!) === 1) clock.soon(() => this.run());
  }

  /** Whether the slot holds a direct result that follows the report of its sub-task, and the root may lack that report. */
  withholds(slot: number): boolean {
    const { state, uncommitted } = this.options;
    const report = state.isDirect(slot) ? state.at(state.tasks.order[slot]! - 1) : NONE;
    return (
      report !== NONE &&
      state.tasks.kind[report] === Kind.treeMessage &&
      uncommitted.transition[report] === PendingTransition.none
    );
  }

  open(): void {
    this.isOpen = true;
    this.run();
  }

  close(): void {
    this.isOpen = false;
  }

  private run(): void {
    if (!this.isOpen) return;
    const { waiting } = this;
    this.waiting = [];
    for (const order of waiting) this.process(order, 1);
  }

  private process(order: number, attempt: number): void {
    const { state, outbox, logWriter, applyTreeMessage, clock, random } = this.options;
    const { tasks, types } = state;
    const slot = state.at(order);
    if (!this.isOpen || slot === NONE) return;
    const { message, result } = readTreeMessage(bodyOf(state, slot));
    applyTreeMessage(message, (error, status) => {
      if (!this.isOpen || state.at(order) !== slot) return;
      if (error) {
        const delayMs = backoff(attempt, { initialMs: 50, maxMs: 2000 }, random.float());
        return void clock.after(delayMs, () => this.process(order, attempt + 1));
      }
      const now = clock.now();
      if (message.kind === 'ended' && message.recipient !== '' && status !== 'obsolete') {
        const deadline = status === 'provisional' ? now + PROVISIONAL_MS : 0;
        outbox.sendEncodedResult(message.recipient, types.text(tasks.type[slot]!), result, now, deadline);
        this.finish(slot, now);
        logWriter.touch();
      } else this.finish(slot, now);
    });
  }

  /** Removes an applied message. That needs no commit of its own, because a message may be applied twice. */
  private finish(slot: number, now: number): void {
    const { state, logWriter, uncommitted, leaseTable, release } = this.options;
    const { order, tag } = state.tasks;
    const next = state.at(order[slot]! + 1);
    const releases = next !== NONE && this.withholds(next);
    logWriter.record.finish(order[slot]!, tag[slot]!, slot, Outcome.delivered);
    logWriter.touchLater();
    uncommitted.begin(slot, PendingTransition.ending);
    leaseTable.release(slot, now);
    if (releases) release(next, now);
  }
}
