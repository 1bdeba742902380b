import type { ReadyQueues } from '../../../core/shard/ready-queues.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { acceptsType } from '../../../core/shard/subscription.ts';
import { Kind } from '../../../core/shard/task-table.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import type { Clock } from '../../../std/clock.ts';
import { payloadRefIn, unreadablePayload } from '../../../wire/native/tasks/payload-ref.ts';
import { entryBodyStart } from '../../../wire/records/entry.ts';
import type { Gate } from '../queues/gate.ts';
import { claimantOf, fieldsOf } from '../base/task-fields.ts';
import type { Replies } from '../tasks/replies.ts';
import type { Transitions } from '../tasks/transitions.ts';
import type { Consumer } from '../queues/consumer.ts';
import type { DeliveryWriter } from './delivery-writer.ts';
import type { Prefetcher } from './prefetcher.ts';

/** How long ready listeners wait for one that is not ready, in milliseconds. */
const SLOW_LISTENER_MS = 1000;

/** What has become of a task that was offered to its receivers. `parked`: later tasks may pass it. `blocked`: they may not. */
export type Offer = 'delivered' | 'parked' | 'blocked';

/** The listeners of a mailbox, and what limits their deliveries. */
export interface Listeners {
  readonly listeners: readonly Consumer[];
  /** Whether some receiver wants only some types or ids. */
  readonly filtered: boolean;
  readonly gate: Gate | undefined;
}

/** Options of {@link ListenerDelivery}. */
export interface ListenerDeliveryOptions {
  readonly state: ShardState;
  readonly ready: ReadyQueues;
  readonly transitions: Transitions;
  readonly replies: Replies;
  readonly prefetcher: Prefetcher;
  readonly writer: DeliveryWriter;
  readonly metrics: Metrics;
  /** See `OwnerOptions.recoveryGraceUntil`. */
  readonly recoveryGraceUntil: () => number;
  /** Dispatches the mailbox, including its parked tasks. */
  readonly unparkAndPoll: (mailbox: number) => void;
  readonly clock: Clock;
}

/** Delivers copies of tasks to listeners. */
export class ListenerDelivery {
  private readonly options: ListenerDeliveryOptions;

  constructor(options: ListenerDeliveryOptions) {
    this.options = options;
  }

  /** Sends copies of a first delivery that a worker or a consuming listener gets. Skips listeners that are not ready. */
  copy(slot: number, type: string, listeners: readonly Consumer[]): void {
    const { state, writer, metrics } = this.options;
    if (state.tasks.deliveries[slot]! > 0) return;
    for (const listener of this.interested(listeners, slot, type)) {
      if (isReady(listener)) writer.copy(slot, listener);
      else metrics.copiesDropped.add();
    }
  }

  /** Offers a task to the consuming listeners of a mailbox that has no workers. Their copies finish the task. */
  offer(slot: number, type: string, { listeners: all, filtered, gate }: Listeners, now: number): Offer {
    const { state, ready, prefetcher } = this.options;
    const listeners = all.filter(({ consumes }) => consumes);
    const observers = all.filter(({ consumes }) => !consumes);
    const interested = this.interested(listeners, slot, type);
    const cost = gate === undefined ? 0 : fieldsOf(state, slot).cost;
    if (gate !== undefined && interested.length > 0) {
      const verdict = gate.keys.admit(slot, cost, ready);
      if (verdict !== 'admitted') return verdict;
      const waiting = ready.count(state.tasks.mailbox[slot]!);
      if (!gate.allowsStart(cost, waiting, claimantOf(state, slot))) return 'blocked';
    }
    if (prefetcher.isOffloaded(slot) && interested.some(isReady) && !prefetcher.load(slot)) return 'blocked';
    if (this.copyToAll(interested, observers, slot, type, now)) {
      gate?.start(cost, slot, true);
      return 'delivered';
    }
    if (!filtered) return 'blocked';
    if (!listeners.some((listener) => acceptsType(listener, type))) ready.park(slot);
    else if (interested.length === 0) ready.setUnwanted(slot);
    else if (listeners.some(isReady)) ready.park(slot);
    else return 'blocked';
    return 'parked';
  }

  /**
   * Whether workers from before a restart may still reconnect to a mailbox that has only these listeners. A task that
   * a listener consumes is finished, and no worker would ever get it. On the event bus, the listeners are the
   * workers.
   */
  workersMayReturn(listeners: readonly Consumer[], now: number): boolean {
    const { state, recoveryGraceUntil } = this.options;
    const isFirst = state.epoch.counter <= 1;
    if (isFirst || recoveryGraceUntil() <= now) return false;
    return listeners.every((listener) => !listener.consumes || !mayRespond(listener));
  }

  /** Waits for listeners that are not ready, and skips them after a timeout. Returns false if no copy was sent. */
  private copyToAll(
    listeners: readonly Consumer[],
    observers: readonly Consumer[],
    slot: number,
    type: string,
    now: number,
  ): boolean {
    const { state, ready, writer, prefetcher, metrics, replies, transitions } = this.options;
    const readyListeners: Consumer[] = [];
    const late: Consumer[] = [];
    for (const listener of listeners) (isReady(listener) ? readyListeners : late).push(listener);
    if (readyListeners.length === 0 || this.waitsForSlow(late, state.tasks.mailbox[slot]!)) return false;
    if (this.rejectsUnreadable(readyListeners, slot, now)) return true;
    for (const listener of readyListeners) {
      listener.delay = undefined;
      writer.copy(slot, listener);
    }
    this.copy(slot, type, observers);
    metrics.delivered.add(readyListeners.length);
    metrics.copiesDropped.add(late.length);
    metrics.routing.observe((now - state.tasks.accepted[slot]!) / 1000);
    prefetcher.clear(slot);
    ready.remove(slot, true);
    if (readyListeners.some(mayRespond)) replies.delivered(slot, now);
    else transitions.consume(slot, readyListeners[0]!.spec.agent, now);
    return true;
  }

  /** Dead-letters a task with a large payload that none of these listeners can download. */
  private rejectsUnreadable(listeners: readonly Consumer[], slot: number, now: number): boolean {
    const { state, transitions } = this.options;
    const { tasks, batches } = state;
    if (tasks.kind[slot] !== Kind.task || listeners.some(({ sink }) => sink.readsPayloadRefs)) return false;
    const bytes = batches.bytes(tasks.batch[slot]!);
    const offset = tasks.offset[slot]!;
    const ref = payloadRefIn(bytes, entryBodyStart(bytes, offset), offset + tasks.length[slot]!);
    if (ref) transitions.deadLetter(slot, 'rejected', unreadablePayload(ref), now);
    return ref !== undefined;
  }

  private waitsForSlow(late: readonly Consumer[], mailbox: number): boolean {
    for (const listener of late) {
      if (listener.delay) continue;
      const delay = { over: false };
      listener.delay = delay;
      this.options.clock.after(SLOW_LISTENER_MS, () => {
        delay.over = true;
        if (listener.delay !== delay) return;
        this.options.unparkAndPoll(mailbox);
      });
    }
    return late.some(({ delay }) => !delay!.over);
  }

  /** The listeners that want the task. */
  private interested(listeners: readonly Consumer[], slot: number, type: string): Consumer[] {
    let id: string | undefined;
    return listeners.filter((listener) => {
      if (!acceptsType(listener, type)) return false;
      const { taskIds } = listener.spec;
      return taskIds.size === 0 || taskIds.has((id ??= fieldsOf(this.options.state, slot).id));
    });
  }
}

/** Whether it is a stream of the event bus or of the AgentHub service, whose agent sends its result in a later call. */
function mayRespond({ sink, spec }: Consumer): boolean {
  return sink.incarnation === 0 && spec.isInSession !== true;
}

function isReady(listener: Consumer): boolean {
  return listener.sink.ready(listener);
}
