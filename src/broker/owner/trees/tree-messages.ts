import type { ShardState } from '../../../core/shard/state.ts';
import { NONE } from '../../../core/shard/task-table.ts';
import { backoff } from '../../../std/backoff.ts';
import type { Clock, Random } from '../../../std/clock.ts';
import type { HubError } from '../../../std/errors.ts';
import type { TreeMessage } from '../../../wire/records/tree-message.ts';
import { readTreeMessage } from '../../../wire/records/tree-message.ts';
import type { OutboxWriter } from '../log/outbox-writer.ts';
import { bodyOf } from '../tasks/task-fields.ts';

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
  /** Removes an applied message from the shard. */
  readonly finish: (slot: number, now: number) => void;
  readonly applyTreeMessage: ApplyTreeMessage;
  readonly clock: Clock;
  readonly random: Random;
}

/**
 * Processes the tree messages that have arrived in a shard. A message stays in the log, like a task, until it has been
 * applied. The result in a message is passed on only then, so a parent that has the result also finds its cost.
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
    const { state, outbox, finish, applyTreeMessage, clock, random } = this.options;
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
      }
      finish(slot, now);
    });
  }
}
