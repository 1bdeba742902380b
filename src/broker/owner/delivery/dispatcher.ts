import { overtakes } from '../../../core/cost/claimant.ts';
import type { ReadyQueues } from '../../../core/shard/ready-queues.ts';
import { isOverdue } from '../../../core/shard/ready-queues.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { Subscriptions } from '../../../core/shard/subscription.ts';
import { Flag, Kind, NONE } from '../../../core/shard/task-table.ts';
import type { Clock } from '../../../std/clock.ts';
import { DirtySet } from '../../../std/collections/dirty-set.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { OutboxRelay } from '../log/outbox-relay.ts';
import type { OwnershipCheck } from '../log/ownership-check.ts';
import type { ReadBarrier } from '../log/read-barrier.ts';
import type { Gate } from '../queues/gate.ts';
import type { Partitions } from '../queues/partitions.ts';
import type { Throttling } from '../queues/throttling.ts';
import { claimantOf, fieldsOf } from '../base/task-fields.ts';
import type { Expiry } from '../tasks/expiry.ts';
import type { Consumer } from '../queues/consumer.ts';
import type { DeliveryWriter } from './delivery-writer.ts';
import type { ListenerDelivery, Listeners, Offer } from './listener-delivery.ts';
import type { NamespaceScheduler } from './namespace-scheduler.ts';
import type { Prefetcher } from './prefetcher.ts';
import type { ReplyQueues } from './reply-queues.ts';
import type { WorkerChooser } from './worker-chooser.ts';

/** How many undeliverable tasks one dispatch scans before it yields to the event loop. */
const MAX_SCANNED = 4000;
/** The cost of checking one receiver, as a fraction of scanning one task. */
const RECEIVER_COST = 1 / 16;
/** How many bytes a mailbox delivers in one round of its namespace. */
const ROUND_BYTES = 64 * 1024;

/**
 * Tasks wait while more bytes than this are on their way through the log writer and the outbox. Results can be offloaded only
 * after that, so fast workers could otherwise fill the memory with them.
 */
const MAX_IN_TRANSIT_BYTES = 8 * 1024 * 1024;
/** The interval of checks while tasks wait for that, in milliseconds. */
const CONGESTION_CHECK_MS = 5;

/** The polling interval for mailboxes whose workers may become eligible without an event, in milliseconds. */
const POLL_MS = 1000;

/** The receivers of a mailbox during one dispatch. */
interface Receivers extends Listeners {
  /** The mailbox that they are attached to. It differs from that of the tasks only for an orphaned reply queue. */
  readonly mailbox: number;
  readonly hasWorkers: boolean;
}

/** Options of {@link Dispatcher}. */
export interface DispatcherOptions {
  readonly state: ShardState;
  readonly ready: ReadyQueues;
  readonly subscriptions: Subscriptions<Consumer>;
  readonly replyQueues: ReplyQueues;
  readonly partitions: Partitions;
  readonly expiry: Expiry;
  /** Whether tasks must wait because settling them could fill the log. Results are still delivered. */
  readonly deliveryBlocked: () => boolean;
  readonly throttling: Throttling;
  readonly prefetcher: Prefetcher;
  readonly chooser: WorkerChooser;
  readonly listeners: ListenerDelivery;
  readonly writer: DeliveryWriter;
  readonly scheduler: NamespaceScheduler;
  readonly ownership: OwnershipCheck;
  readonly logWriter: LogWriter;
  readonly outboxRelay: OutboxRelay;
  readonly readBarrier: ReadBarrier;
  readonly clock: Clock;
}

/** Decides when each mailbox is dispatched, and offers its ready tasks in order to its workers or its listeners. */
export class Dispatcher {
  /** True between {@link open} and {@link close}. */
  isOpen = false;
  /** Set by {@link pause}. */
  isPaused = false;
  private readonly options: DispatcherOptions;
  /** Mailboxes that may have something to deliver. */
  private readonly dirty = new DirtySet();
  /** Mailboxes whose deliveries are on hold, see {@link holdUntilRequeued}. */
  private readonly held = new Set<number>();
  /** Mailboxes whose deliveries wait until the log has confirmed the ownership. */
  private readonly unconfirmed = new Set<number>();
  private running = false;
  /** Caches `ownership.confirmed` for one run. */
  private isConfirmed = false;
  /** Caches `options.deliveryBlocked()` for one run. The call takes 0.2 µs. */
  private deliveryBlocked: boolean | undefined;
  private now = 0;
  /** Mailboxes that wait for a round of their namespace, and the one whose round it is. */
  private readonly waiting = new Set<number>();
  private served = NONE;
  /** The run yields after it has delivered so many bytes. */
  private maxBytes = Infinity;
  /** Mailboxes to dispatch again after {@link POLL_MS}. */
  private readonly polled = new Set<number>();
  /** Mailboxes that wait because of {@link MAX_IN_TRANSIT_BYTES}. */
  private readonly congested = new Set<number>();

  constructor(options: DispatcherOptions) {
    this.options = options;
  }

  /** Marks a mailbox as changed, so that the next {@link run} dispatches it. */
  mark(mailbox: number): void {
    this.dirty.add(mailbox);
  }

  /** Call when the attachment has more credit. Marks its mailbox and the orphaned reply queues that it may serve. */
  markFor(consumer: Consumer): void {
    const { mailbox } = consumer;
    const { replyQueues } = this.options;
    this.wake(mailbox, consumer.filtered ? consumer.types : undefined);
    if (replyQueues.hasOrphans) for (const queue of replyQueues.takeOrphans(mailbox)) this.wake(queue);
  }

  /** Marks the mailbox, and unparks its tasks of these types, or of all types. */
  wake(mailbox: number, types?: ReadonlySet<string>): void {
    this.options.ready.unpark(mailbox, types);
    this.dirty.add(mailbox);
  }

  /** Call after an attachment was added. Reconsiders the unwanted tasks and the reply queues of its mailbox. */
  receiversChanged(consumer: Consumer): void {
    const { ready, replyQueues } = this.options;
    ready.reconsider(consumer.mailbox);
    for (const queue of replyQueues.of(consumer.mailbox)) {
      if (ready.count(queue) === 0) continue;
      ready.reconsider(queue);
      this.wake(queue);
    }
  }

  /** Starts delivering. Sessions must have reported their leases, or have had the chance to. */
  open(): void {
    this.isOpen = true;
    this.pollAll();
  }

  /** Stops delivering for good. */
  close(): void {
    this.isOpen = false;
  }

  /** Pauses or resumes deliveries. */
  pause(paused: boolean): void {
    this.isPaused = paused;
    if (!paused) this.pollAll();
  }

  /** Whether the shard can deliver now. Individual mailboxes and workers may still have to wait. */
  canDeliver(now: number): boolean {
    return this.isOpen && !this.isPaused && this.options.ownership.isLogResponsive(now);
  }

  /** Delivers what is deliverable in the mailbox. */
  poll(mailbox: number): void {
    this.mark(mailbox);
    this.run(this.options.clock.now());
  }

  /** Like {@link poll}, including the parked tasks. */
  unparkAndPoll(mailbox: number): void {
    this.wake(mailbox);
    this.run(this.options.clock.now());
  }

  /** Call when the worker has responded to a request for credit. Returns false if the shard can't deliver now. */
  answered(worker: Consumer): boolean {
    const { subscriptions, clock } = this.options;
    subscriptions.credited(worker);
    this.unparkAndPoll(worker.mailbox);
    return this.canDeliver(clock.now());
  }

  /** Dispatches all mailboxes, after a change outside the shard. */
  pollAll(): void {
    if (this.isOpen) this.options.throttling.refresh();
    for (const mailbox of this.options.subscriptions.mailboxes()) this.mark(mailbox);
    this.pollReplyQueues();
  }

  /**
   * Delivers the results in the reply queues of ended sessions to other sessions of the agent. Call periodically: the
   * owner is not notified of the end of a session that had no attachment.
   */
  pollReplyQueues(): void {
    for (const queue of this.options.replyQueues.all()) this.wake(queue);
    this.run(this.options.clock.now());
  }

  /**
   * Holds deliveries from these mailboxes until the tasks that were just requeued are back in their positions. Further
   * requeues don't extend the hold, so that flapping sessions can't block a shared mailbox.
   */
  holdUntilRequeued(mailboxes: ReadonlySet<number>): void {
    const { logWriter, readBarrier, clock } = this.options;
    const held = [...mailboxes].filter((mailbox) => !this.held.has(mailbox));
    for (const mailbox of held) this.held.add(mailbox);
    logWriter.after(() =>
      readBarrier.waitFor(logWriter.written, () => {
        for (const mailbox of held) {
          this.held.delete(mailbox);
          this.mark(mailbox);
        }
        this.run(clock.now());
      }),
    );
  }

  /** Delivers what it can from the marked mailboxes, at once or in the rounds of their namespaces. */
  run(now: number): void {
    if (!this.isOpen || this.isPaused || this.dirty.empty || this.running) return;
    // A slow log always has an overdue record in flight, except at the moment of a commit.
    if (!this.options.ownership.isLogResponsive(now)) return this.options.ownership.confirm(this.onCommit);
    this.isConfirmed = this.options.ownership.confirmed;
    this.running = true;
    this.now = now;
    this.deliveryBlocked = undefined;
    const isUnscheduled = this.options.scheduler.isIdle;
    this.maxBytes = isUnscheduled ? Infinity : ROUND_BYTES;
    this.dirty.drain(isUnscheduled ? this.dispatch : this.dispatchFairly);
    this.options.writer.reset();
    this.running = false;
  }

  private readonly dispatchFairly = (mailbox: number): void => {
    const { state, ready, scheduler } = this.options;
    if (ready.count(mailbox) === 0) return this.dispatch(mailbox);
    if (mailbox === this.served) {
      this.served = NONE;
      this.dispatch(mailbox);
      scheduler.charge(this.options.writer.sent);
    } else if (!this.waiting.has(mailbox)) {
      this.waiting.add(mailbox);
      scheduler.queue(state.mailboxes.name(mailbox), () => {
        this.waiting.delete(mailbox);
        this.served = mailbox;
        this.poll(mailbox);
        this.served = NONE;
      });
    }
  };

  private readonly dispatch = (mailbox: number): void => {
    this.deliverReady(mailbox);
    this.options.partitions.of(mailbox)?.dispatched(this.continuesSoon(mailbox));
  };

  /** Whether the mailbox waits only for the next round of its namespace, a confirmation, or a shared limit's grant. */
  private continuesSoon(mailbox: number): boolean {
    const { ready, throttling } = this.options;
    if (ready.count(mailbox) === 0) return false;
    if (this.unconfirmed.has(mailbox)) return true;
    return this.options.writer.sent > this.maxBytes || throttling.gate(mailbox)?.awaitsGrant === true;
  }

  private deliverReady(mailbox: number): void {
    const { state, ready, subscriptions, expiry, writer, clock } = this.options;
    if (ready.count(mailbox) === 0 || (this.held.size > 0 && this.held.has(mailbox))) return;
    const receivers = this.receiversOf(mailbox);
    if (!receivers) return;
    if (!this.isConfirmed) return this.pollAfterConfirmation(mailbox);
    const { isCongested } = this;
    for (let left = MAX_SCANNED, first = ready.peek(mailbox); first !== NONE; first = ready.peek(mailbox)) {
      // A failed assertion closes the dispatcher.
      if (!this.isOpen) return;
      if (left <= 0) return void clock.soon(() => this.poll(mailbox));
      if (writer.sent > this.maxBytes) return this.mark(mailbox);
      const slot = receivers.gate === undefined ? first : this.nextAt(receivers.gate, first);
      const isTask = state.tasks.kind[slot] === Kind.task;
      if (isOverdue(state, slot, this.now)) expiry.overdue(slot, true, this.now);
      else if (isTask && this.isDeliveryBlocked()) return;
      else if (isTask && isCongested) return this.pollAfterCongestion(mailbox);
      else if (slot === first && ready.isParked(slot)) ready.park(slot);
      else {
        const offer = receivers.hasWorkers
          ? this.offerToWorkers(slot, first, receivers)
          : this.offerToListeners(slot, receivers);
        if (offer === 'blocked') return;
        if (offer !== 'parked') continue;
        left -=
          RECEIVER_COST * (subscriptions.workers(receivers.mailbox).length + receivers.listeners.length);
      }
      left--;
    }
  }

  /** Returns `undefined` if the mailbox has neither workers nor consuming listeners. */
  private receiversOf(source: number): Receivers | undefined {
    const { subscriptions, replyQueues, throttling } = this.options;
    const mailbox = replyQueues.receiversOf(source);
    const hasWorkers = subscriptions.hasWorkers(mailbox);
    const listeners = subscriptions.listeners(mailbox);
    if (!hasWorkers && !subscriptions.isServed(mailbox)) return undefined;
    const filtered = subscriptions.filtered(mailbox) || listeners.some((one) => one.spec.taskIds.size > 0);
    return { mailbox, hasWorkers, listeners, filtered, gate: throttling.gate(source) };
  }

  /** `first` is the first task of the mailbox. Returns `overtaken` if the gate has just let a sub-task go before the task. */
  private offerToWorkers(slot: number, first: number, receivers: Receivers): Offer | 'overtaken' {
    const { state, ready, prefetcher, chooser, writer, listeners } = this.options;
    const { mailbox, gate } = receivers;
    const type = this.typeOf(slot, receivers);
    const tiers = chooser.tiers(slot, mailbox, this.now);
    const isOffloaded = prefetcher.isOffloaded(slot);
    // A task that no worker can take must not block the mailbox at the gate, request shared credit or be read.
    if ((gate !== undefined || isOffloaded) && !chooser.hasWorker(mailbox, type, tiers))
      return this.awaitWorker(slot, first, mailbox);
    const cost = gate === undefined ? 0 : fieldsOf(state, slot).cost;
    const verdict = gate?.keys.admit(slot, cost, ready) ?? 'admitted';
    if (verdict !== 'admitted') return verdict;
    if (gate?.allowsStart(cost, ready.count(state.tasks.mailbox[slot]!), claimantOf(state, slot)) === false)
      return this.nextAt(gate, first) === slot ? 'blocked' : 'overtaken';
    if (isOffloaded && !prefetcher.load(slot)) return 'blocked';
    const worker = chooser.choose(slot, mailbox, type, tiers, this.now);
    // If the task were parked, a later one of another group could take a free worker before it.
    if (worker === 'wait') return 'blocked';
    if (!worker) return this.awaitWorker(slot, first, mailbox);
    if (receivers.listeners.length > 0) listeners.copy(slot, type, receivers.listeners);
    writer.lease(slot, worker, this.now);
    chooser.delivered(slot, worker, this.now);
    gate?.start(cost, slot);
    return 'delivered';
  }

  /** Parks a task that has found no worker, if a later task may find one. */
  private awaitWorker(slot: number, first: number, receivers: number): Offer {
    const { state, ready, chooser } = this.options;
    if (chooser.mayWiden(slot, receivers)) this.pollLater(state.tasks.mailbox[slot]!);
    if (slot !== first || !chooser.hasOtherWorker(receivers)) return 'blocked';
    ready.park(slot);
    return 'parked';
  }

  private offerToListeners(slot: number, receivers: Receivers): Offer {
    const { state, ready, listeners } = this.options;
    // A listener would end the task without running its remaining steps.
    if (state.hasSteps(slot)) {
      ready.park(slot);
      return 'parked';
    }
    if (listeners.workersMayReturn(receivers.listeners, this.now)) {
      this.pollLater(state.tasks.mailbox[slot]!);
      return 'blocked';
    }
    return listeners.offer(slot, this.typeOf(slot, receivers), receivers, this.now);
  }

  /** The type of the task, if some receiver needs it. */
  private typeOf(slot: number, { filtered }: Receivers): string {
    const { types, tasks } = this.options.state;
    return filtered ? types.text(tasks.type[slot]!) : '';
  }

  /** The task that is next at a gate: the first of its mailbox, or a sub-task that overtakes it at an exhausted limit. */
  private nextAt({ exhausted }: Gate, first: number): number {
    const { state, ready, chooser } = this.options;
    const { flags, type } = state.tasks;
    if (!exhausted || flags[first]! & Flag.child) return first;
    const mailbox = state.tasks.mailbox[first]!;
    const child = ready.peekChild(mailbox, (slot) =>
      chooser.hasWorker(mailbox, state.types.text(type[slot]!), chooser.tiers(slot, mailbox, this.now)),
    );
    return child !== NONE && overtakes(claimantOf(state, child), claimantOf(state, first), exhausted)
      ? child
      : first;
  }

  /**
   * Dispatches the mailbox again after a delay. By then its workers may have finished suspects from other mailboxes,
   * have had time to reconnect, or be due for a trial task.
   */
  private pollLater(mailbox: number): void {
    if (this.polled.has(mailbox)) return;
    this.polled.add(mailbox);
    this.options.clock.after(POLL_MS, () => {
      this.polled.delete(mailbox);
      this.unparkAndPoll(mailbox);
    });
  }

  private get isCongested(): boolean {
    const { logWriter, outboxRelay } = this.options;
    return logWriter.sealedBytes + outboxRelay.drainingBytes > MAX_IN_TRANSIT_BYTES;
  }

  /** The owner may have been replaced without noticing. A shard with nothing to deliver appends no confirmation. */
  private pollAfterConfirmation(mailbox: number): void {
    this.unconfirmed.add(mailbox);
    this.options.ownership.confirm(this.onCommit);
  }

  private readonly onCommit = (): void => {
    for (const waiting of this.unconfirmed) this.mark(waiting);
    this.unconfirmed.clear();
    this.run(this.options.clock.now());
  };

  private pollAfterCongestion(mailbox: number): void {
    const { clock } = this.options;
    const check = (): void => {
      if (this.isOpen && this.isCongested) return void clock.after(CONGESTION_CHECK_MS, check);
      for (const waiting of this.congested) this.mark(waiting);
      this.congested.clear();
      this.run(clock.now());
    };
    if (this.congested.size === 0) clock.after(CONGESTION_CHECK_MS, check);
    this.congested.add(mailbox);
  }

  private isDeliveryBlocked(): boolean {
    return (this.deliveryBlocked ??= this.options.deliveryBlocked());
  }
}
