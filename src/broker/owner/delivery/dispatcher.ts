import { replayVersionOf } from '../../../core/shard/journal-summary.ts';
import { DirtySet } from '../../../std/collections/dirty-set.ts';
import { overtakes } from '../../../core/cost/claimant.ts';
import type { ReadyQueues } from '../../../core/shard/ready-queues.ts';
import { isOverdue } from '../../../core/shard/ready-queues.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { Subscriptions } from '../../../core/shard/subscription.ts';
import { acceptsType } from '../../../core/shard/subscription.ts';
import { Flag, Kind, NONE } from '../../../core/shard/task-table.ts';
import type { Metrics } from '../../../obs/metrics.ts';
import type { Clock } from '../../../std/clock.ts';
import { Delivery, NO_BYTES } from '../../../wire/native/frames/delivery.ts';
import type { LeaseId } from '../../../wire/native/frames/lease.ts';
import { withRaisedBudget } from '../../../wire/native/tasks/task-budget.ts';
import { afterLabels } from '../../../wire/native/tasks/task-labels.ts';
import { afterLineage } from '../../../wire/native/tasks/task-lineage.ts';
import { entryBodyStart } from '../../../wire/records/entry.ts';
import { TaskState } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { ReadBarrier } from '../log/read-barrier.ts';
import type { Holds } from '../tasks/holds.ts';
import type { Consumer } from './consumer.ts';
import type { Transitions } from '../tasks/transitions.ts';
import { claimantOf, fieldsOf } from '../tasks/task-fields.ts';
import type { Gate } from '../queues/gate.ts';
import type { LeaseTable } from '../queues/lease-table.ts';
import type { Eligible } from '../queues/partition-workers.ts';
import type { Partitions } from '../queues/partitions.ts';
import type { LogWriter } from '../log/log-writer.ts';
import type { OutboxRelay } from '../log/outbox-relay.ts';
import type { ReplyQueues } from './reply-queues.ts';
import type { WatchBuffer } from '../streams/watch-buffer.ts';
import type { OwnershipCheck } from '../log/ownership-check.ts';
import type { Throttling } from '../queues/throttling.ts';
import type { TaskTraces } from '../../ingress/tracing.ts';
import type { PoisonDetector } from './poison-detector.ts';
import type { NamespaceScheduler } from './namespace-scheduler.ts';
import type { WorkerAffinity } from './worker-affinity.ts';
import type { Prefetcher } from './prefetcher.ts';
import type { EventWriter } from '../streams/event-writer.ts';
import { continuationOf, withContinuation } from '../../../wire/native/streams/continuation.ts';
import { payloadRefIn, unreadablePayload } from '../../../wire/native/tasks/payload-ref.ts';

/** How many undeliverable tasks one dispatch scans before it yields to the event loop. */
const MAX_SCANNED = 4000;
/** The cost of checking one receiver, as a fraction of scanning one task. */
const RECEIVER_COST = 1 / 16;
/** How many bytes a mailbox delivers in one round of its namespace. */
const ROUND_BYTES = 64 * 1024;
/** The fixed cost of a delivery in addition to the size of its task, in bytes. */
const DELIVERY_OVERHEAD = 256;

/**
 * Tasks wait while more bytes than this are on their way through the log writer and the outbox. Results can be offloaded only
 * after that, so fast workers could otherwise fill the memory with them.
 */
const MAX_IN_TRANSIT_BYTES = 8 * 1024 * 1024;
/** The interval of checks while tasks wait for that, in milliseconds. */
const CONGESTION_CHECK_MS = 5;

/** How long ready listeners wait for one that is not ready, in milliseconds. */
const SLOW_LISTENER_MS = 1000;

/** The polling interval for mailboxes whose workers may become eligible without an event, in milliseconds. */
const POLL_MS = 1000;

/** Options of {@link Dispatcher}. */
export interface DispatcherOptions {
  readonly shard: number;
  readonly state: ShardState;
  readonly ready: ReadyQueues;
  readonly subscriptions: Subscriptions<Consumer>;
  readonly replyQueues: ReplyQueues;
  readonly leaseTable: LeaseTable;
  readonly partitions: Partitions;
  readonly transitions: Transitions;
  readonly holds: Holds;
  readonly events: EventWriter;
  readonly watchBuffer: WatchBuffer;
  readonly metrics: Metrics;
  /** `undefined`: nothing is traced. */
  readonly traces: TaskTraces | undefined;
  /** See `OwnerOptions.recoveryGraceUntil`. */
  readonly recoveryGraceUntil: () => number;
  /** Whether tasks must wait because settling them could fill the log. Results are still delivered. */
  readonly deliveryBlocked: () => boolean;
  readonly throttling: Throttling;
  readonly affinity: WorkerAffinity;
  readonly prefetcher: Prefetcher;
  readonly poisonDetector: PoisonDetector;
  readonly scheduler: NamespaceScheduler;
  readonly ownership: OwnershipCheck;
  readonly logWriter: LogWriter;
  readonly outboxRelay: OutboxRelay;
  readonly readBarrier: ReadBarrier;
  readonly clock: Clock;
}

/** Matches deliverable tasks with eligible attachments, and delivers them. */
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
  private readonly delivery = new Delivery();
  private running = false;
  /** Caches `options.deliveryBlocked()` for one run. The call takes 0.2 µs. */
  private deliveryBlocked: boolean | undefined;
  private now = 0;
  /** Mailboxes that wait for a round of their namespace, and the one whose round it is. */
  private readonly waiting = new Set<number>();
  private served = NONE;
  /** Bytes delivered in this run, and the limit after which the run yields. */
  private sent = 0;
  private maxBytes = Infinity;
  /** Mailboxes to dispatch again after {@link POLL_MS}. */
  private readonly polled = new Set<number>();
  /** Mailboxes that wait because of {@link MAX_IN_TRANSIT_BYTES}. */
  private readonly congested = new Set<number>();
  private readonly isReady = (consumer: Consumer): boolean => consumer.sink.ready(consumer);
  private readonly hasCredit = (worker: Consumer): boolean =>
    this.options.leaseTable.windows.fill(worker) && worker.sink.ready(worker);
  private readonly acceptsSuspects = ({ session }: Consumer): boolean =>
    this.options.poisonDetector.accepts(session, this.now);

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

  /** Delivers what it can from the marked mailboxes. */
  run(now: number): void {
    if (!this.canDeliver(now) || this.dirty.empty) return;
    const { ownership, clock } = this.options;
    if (ownership.confirmed) this.dispatchAll(now);
    // The owner may have been replaced without noticing, so the log must confirm its ownership first.
    else ownership.confirm(() => this.run(clock.now()));
  }

  /** Dispatches the marked mailboxes at once, or in the rounds of their namespaces. */
  private dispatchAll(now: number): void {
    if (this.running) return;
    this.running = true;
    this.now = now;
    this.deliveryBlocked = undefined;
    this.sent = 0;
    const isUnscheduled = this.options.scheduler.isIdle;
    this.maxBytes = isUnscheduled ? Infinity : ROUND_BYTES;
    this.dirty.drain(isUnscheduled ? this.dispatch : this.dispatchFairly);
    // Drop the reference to the record, which may be large.
    this.delivery.bytes = NO_BYTES;
    this.running = false;
  }

  private readonly dispatchFairly = (mailbox: number): void => {
    const { state, ready, scheduler } = this.options;
    if (ready.count(mailbox) === 0) return this.dispatch(mailbox);
    if (mailbox === this.served) {
      this.served = NONE;
      this.dispatch(mailbox);
      scheduler.charge(this.sent);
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

  /** Whether the mailbox waits only for the next round of its namespace, or for a response about a shared limit. */
  private continuesSoon(mailbox: number): boolean {
    const { ready, throttling } = this.options;
    if (ready.count(mailbox) === 0) return false;
    return this.sent > this.maxBytes || throttling.gate(mailbox)?.awaitsGrant === true;
  }

  private deliverReady(mailbox: number): void {
    const { state, ready, subscriptions, replyQueues, transitions, prefetcher } = this.options;
    if (ready.count(mailbox) === 0 || (this.held.size > 0 && this.held.has(mailbox))) return;
    const receivers = replyQueues.receiversOf(mailbox);
    const hasWorkers = subscriptions.hasWorkers(receivers);
    const listeners = subscriptions.listeners(receivers);
    if (!hasWorkers && listeners.length === 0) return;
    const filtered = subscriptions.filtered(receivers) || listeners.some((one) => one.spec.taskIds.size > 0);
    const gate = this.options.throttling.gate(mailbox);
    const { isCongested } = this;
    let left = MAX_SCANNED;
    for (;;) {
      const first = ready.peek(mailbox);
      if (first === NONE) break;
      const slot = gate === undefined ? first : this.nextAt(gate, first);
      if (left <= 0) {
        this.options.clock.soon(() => this.poll(mailbox));
        break;
      }
      if (this.sent > this.maxBytes) {
        this.mark(mailbox);
        break;
      }
      if (isOverdue(state, slot, this.now)) {
        transitions.overdue(slot, true, this.now);
        left--;
        continue;
      }
      if (state.tasks.kind[slot] === Kind.task && this.isDeliveryBlocked()) break;
      if (isCongested && state.tasks.kind[slot] === Kind.task) return this.pollAfterCongestion(mailbox);
      if (slot === first && ready.isParked(slot)) {
        ready.park(slot);
        left--;
        continue;
      }
      const type = filtered ? state.types.text(state.tasks.type[slot]!) : '';
      const cost = gate === undefined ? 0 : fieldsOf(state, slot).cost;
      const isOffloaded = prefetcher.isOffloaded(slot);
      if (hasWorkers) {
        const isSuspect = (state.tasks.flags[slot]! & Flag.suspect) !== 0;
        const eligible = this.eligibility(slot, isSuspect);
        // A task that no worker can take must not block the mailbox at the gate, request shared credit or be read.
        const mayStart = (gate === undefined && !isOffloaded) || this.hasWorkerFor(receivers, type, eligible);
        if (mayStart && gate?.allowsStart(cost, ready.count(mailbox), claimantOf(state, slot)) === false) {
          if (this.nextAt(gate, first) === slot) break;
          continue;
        }
        if (mayStart && isOffloaded && !prefetcher.load(slot)) break;
        const worker = mayStart ? this.chooseWorker(slot, receivers, type, eligible) : undefined;
        if (worker) {
          if (listeners.length > 0) this.copyTo(listeners, slot, type);
          this.deliverTo(slot, worker);
          if (isSuspect) this.options.leaseTable.startProbe(slot);
          gate?.start(cost, slot);
          continue;
        }
        if (isSuspect) this.pollLater(mailbox);
        if (slot !== first || !this.hasOtherWorker(receivers)) break;
        ready.park(slot);
      } else if (state.hasSteps(slot)) {
        // A listener would end the task without running its remaining steps.
        ready.park(slot);
      } else if (this.workersMayReturn(listeners)) {
        this.pollLater(mailbox);
        break;
      } else if (
        gate !== undefined &&
        this.interested(listeners, slot, type).length > 0 &&
        !gate.allowsStart(cost, ready.count(mailbox), claimantOf(state, slot))
      ) {
        break;
      } else if (
        isOffloaded &&
        this.interested(listeners, slot, type).some(this.isReady) &&
        !prefetcher.load(slot)
      ) {
        break;
      } else if (this.copyToAll(listeners, slot, type)) {
        gate?.start(cost);
        continue;
      } else if (!filtered) break;
      else if (!listeners.some((listener) => acceptsType(listener, type))) ready.park(slot);
      else if (this.interested(listeners, slot, type).length === 0) ready.setUnwanted(slot);
      else if (listeners.some(this.isReady)) ready.park(slot);
      else break;
      left -= 1 + RECEIVER_COST * (subscriptions.workers(receivers).length + listeners.length);
    }
  }

  /** Whether some worker that accepts the type and is `eligible` has credit, or may lend some. */
  private hasWorkerFor(mailbox: number, type: string, eligible: Eligible): boolean {
    const { subscriptions, partitions } = this.options;
    return (
      subscriptions.hasFreeWorkerFor(mailbox, type, eligible) ||
      partitions.of(mailbox)?.hasCandidateFor(type, eligible) === true
    );
  }

  /** Whether a later task may find a worker, although the first one has found none. */
  private hasOtherWorker(mailbox: number): boolean {
    const { subscriptions, partitions } = this.options;
    if (subscriptions.hasFreeWorker(mailbox)) return true;
    const partition = partitions.of(mailbox);
    return partition !== undefined && !partition.isAwaiting && partition.hasCandidate;
  }

  /** The task that is next at a gate: the first of its mailbox, or a sub-task that overtakes it at an exhausted limit. */
  private nextAt({ exhausted }: Gate, first: number): number {
    const { state, ready } = this.options;
    const { flags, mailbox, type } = state.tasks;
    if (!exhausted || flags[first]! & Flag.child) return first;
    const child = ready.peekChild(mailbox[first]!, (slot) => {
      const eligible = this.eligibility(slot, (flags[slot]! & Flag.suspect) !== 0);
      return this.hasWorkerFor(mailbox[slot]!, state.types.text(type[slot]!), eligible);
    });
    return child !== NONE && overtakes(claimantOf(state, child), claimantOf(state, first), exhausted)
      ? child
      : first;
  }

  /** Which of the workers for its type may get the task; `undefined` if all may. */
  private eligibility(slot: number, isSuspect: boolean): Eligible {
    const version = replayVersionOf(this.options.state.streams.get(slot)?.journal);
    if (version === 0) return isSuspect ? this.acceptsSuspects : undefined;
    return (worker) =>
      (worker.sink.replayVersion ?? 0) >= version && (!isSuspect || this.acceptsSuspects(worker));
  }

  /** Chooses the worker that had the task's key last, if it can take the task now, and otherwise any worker. */
  private chooseWorker(
    slot: number,
    mailbox: number,
    type: string,
    eligible: Eligible,
  ): Consumer | undefined {
    const { affinity, holds } = this.options;
    const key = affinity.keyOf(slot);
    const last = key === undefined ? undefined : affinity.workerOf(key, mailbox);
    const fits = last && acceptsType(last, type) && eligible?.(last) !== false;
    const tried = holds.triedBy(slot);
    const preferred = tried
      ? this.preferUntried(tried, mailbox, type, eligible)
      : fits
        ? this.prefer(last)
        : undefined;
    if (preferred === 'wait') return undefined;
    const worker = preferred ?? this.chooseAny(mailbox, type, eligible);
    if (worker && key !== undefined) affinity.remember(key, worker);
    return worker;
  }

  private chooseAny(mailbox: number, type: string, eligible: Eligible): Consumer | undefined {
    const { subscriptions, partitions } = this.options;
    return (
      subscriptions.choose(mailbox, type, this.hasCredit, eligible) ??
      partitions.of(mailbox)?.choose(type, eligible, this.now)
    );
  }

  /** Like {@link prefer}, for a held task. The rotation alone may give such a task to the same worker each time. */
  private preferUntried(
    tried: WeakSet<Consumer>,
    mailbox: number,
    type: string,
    eligible: Eligible,
  ): Consumer | 'wait' | undefined {
    const worker = this.chooseAny(mailbox, type, (one) => !tried.has(one) && eligible?.(one) !== false);
    return worker ?? (this.options.partitions.of(mailbox)?.isAwaiting ? 'wait' : undefined);
  }

  /** The worker, if it can take a task now; `wait` if it has been asked for credit. */
  private prefer(worker: Consumer): Consumer | 'wait' | undefined {
    if (worker.free > 0 && this.hasCredit(worker)) return worker;
    return worker.borrower && this.options.partitions.of(worker.mailbox)!.prefer(worker.borrower);
  }

  /**
   * Dispatches the mailbox again after a delay. By then its workers may have finished suspects from other mailboxes, or
   * have had time to reconnect.
   */
  private pollLater(mailbox: number): void {
    if (this.polled.has(mailbox)) return;
    this.polled.add(mailbox);
    this.options.clock.after(POLL_MS, () => {
      this.polled.delete(mailbox);
      this.unparkAndPoll(mailbox);
    });
  }

  /**
   * Whether workers from before a restart may still reconnect to a mailbox that has only these listeners. A task that
   * only listeners receive is finished, and no worker would ever get it. On the event bus, the listeners are the
   * workers.
   */
  private workersMayReturn(listeners: readonly Consumer[]): boolean {
    const { state, recoveryGraceUntil } = this.options;
    const isFirst = state.epoch.counter <= 1;
    return !isFirst && recoveryGraceUntil() > this.now && listeners.every(({ sink }) => sink.incarnation > 0);
  }

  private get isCongested(): boolean {
    const { logWriter, outboxRelay } = this.options;
    return logWriter.sealedBytes + outboxRelay.drainingBytes > MAX_IN_TRANSIT_BYTES;
  }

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

  private deliverTo(slot: number, worker: Consumer): void {
    const { state, leaseTable, watchBuffer, metrics, traces } = this.options;
    const lease = leaseTable.grant(slot, worker, this.now);
    this.write(slot, worker, lease);
    this.options.prefetcher.clear(slot);
    watchBuffer.record(slot, TaskState.RUNNING);
    metrics.delivered.add();
    if (lease.delivery > 1) metrics.redelivered.add();
    else metrics.routing.observe((this.now - state.tasks.accepted[slot]!) / 1000);
    if (traces !== undefined && state.tasks.kind[slot] === Kind.task) this.trace(traces, slot, worker);
  }

  private trace(traces: TaskTraces, slot: number, worker: Consumer): void {
    const { tasks, batches } = this.options.state;
    const bytes = batches.bytes(tasks.batch[slot]!);
    const offset = tasks.offset[slot]!;
    traces.delivered(bytes, entryBodyStart(bytes, offset), offset + tasks.length[slot]!, {
      shard: this.options.shard,
      session: worker.session,
      attempt: tasks.attempts[slot]! + 1,
      acceptedMs: tasks.accepted[slot]!,
    });
  }

  private write(slot: number, consumer: Consumer, lease: LeaseId | undefined): void {
    const { tasks, batches, streams } = this.options.state;
    const { delivery } = this;
    const bytes = batches.bytes(tasks.batch[slot]!);
    const offset = tasks.offset[slot]!;
    this.sent += this.options.state.entryBytes(slot) + DELIVERY_OVERHEAD;
    delivery.attachment = consumer.spec.number;
    delivery.lease = lease;
    delivery.attempt = tasks.attempts[slot]! + 1;
    delivery.acceptedMs = tasks.accepted[slot]!;
    delivery.isResult = tasks.kind[slot] === Kind.result;
    delivery.bytes = bytes;
    delivery.start = entryBodyStart(bytes, offset);
    delivery.end = offset + tasks.length[slot]!;
    const stream = streams.get(slot);
    const body =
      this.options.prefetcher.bodyOf(slot) ??
      (stream &&
        withContinuation(
          withRaisedBudget(bytes.subarray(delivery.start, delivery.end), stream.ledger),
          continuationOf(stream, this.options.events.earlierOutput(slot)),
        ));
    if (body) {
      delivery.bytes = body;
      delivery.start = 0;
      delivery.end = delivery.bytes.length;
    }
    if (delivery.isResult) delivery.start = afterLabels(delivery.bytes, delivery.start, delivery.end);
    else if (tasks.flags[slot]! & Flag.child)
      delivery.start = afterLineage(delivery.bytes, delivery.start, delivery.end);
    consumer.sink.deliver(delivery);
  }

  /**
   * Sends a copy of a first delivery to the listeners of a mailbox that has workers. Skips listeners that are not
   * ready.
   */
  private copyTo(listeners: readonly Consumer[], slot: number, type: string): void {
    const { state, metrics } = this.options;
    if (state.tasks.deliveries[slot]! > 0) return;
    for (const listener of this.interested(listeners, slot, type)) {
      if (this.isReady(listener)) this.write(slot, listener, undefined);
      else metrics.copiesDropped.add();
    }
  }

  /**
   * Sends a copy to the listeners that want the task, and finishes the task. Waits for listeners that are not ready,
   * and skips them after a timeout. Returns false if no copy was sent.
   */
  private copyToAll(listeners: readonly Consumer[], slot: number, type: string): boolean {
    const { state, ready, metrics, transitions } = this.options;
    const readyListeners: Consumer[] = [];
    const late: Consumer[] = [];
    for (const listener of this.interested(listeners, slot, type))
      (this.isReady(listener) ? readyListeners : late).push(listener);
    if (readyListeners.length === 0 || this.waitsForSlow(late, state.tasks.mailbox[slot]!)) return false;
    if (this.rejectsUnreadable(readyListeners, slot)) return true;
    for (const listener of readyListeners) {
      listener.delay = undefined;
      this.write(slot, listener, undefined);
    }
    metrics.delivered.add(readyListeners.length);
    metrics.copiesDropped.add(late.length);
    metrics.routing.observe((this.now - state.tasks.accepted[slot]!) / 1000);
    this.options.prefetcher.clear(slot);
    ready.remove(slot, true);
    transitions.delivered(slot, this.now);
    return true;
  }

  /** Dead-letters a task with a large payload that none of these listeners can download. */
  private rejectsUnreadable(listeners: readonly Consumer[], slot: number): boolean {
    const { state, transitions } = this.options;
    const { tasks, batches } = state;
    if (tasks.kind[slot] !== Kind.task || listeners.some(({ sink }) => sink.readsPayloadRefs)) return false;
    const bytes = batches.bytes(tasks.batch[slot]!);
    const offset = tasks.offset[slot]!;
    const ref = payloadRefIn(bytes, entryBodyStart(bytes, offset), offset + tasks.length[slot]!);
    if (ref) transitions.deadLetter(slot, 'rejected', unreadablePayload(ref), this.now);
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
        this.unparkAndPoll(mailbox);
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
