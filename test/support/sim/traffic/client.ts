import { fromBinary } from '@bufbuild/protobuf';
import type { TaskFields } from '../../../../src/wire/native/tasks/task.ts';
import { TaskIds } from '../../../../src/client/session/task-ids.ts';
import { namedPartition } from '../../../../src/core/placement/partition-id.ts';
import type { Clock, Timer } from '../../../../src/std/clock.ts';
import { PublishWriter, SettleWriter } from '../../../../src/wire/native/frames/client-batch.ts';
import { encodeFrame } from '../../../../src/wire/native/frames/client-frame.ts';
import type {
  GoAway,
  PublishAck,
  Refusal,
  ServerFrame,
  SettleAck,
  Welcome,
} from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { ClientFrameSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { leaseHashOf } from '../../../../src/wire/native/frames/lease.ts';
import { textContent } from '../../clients/event-text.ts';
import type { SeededRandom } from '../../random.ts';
import type { ClientEnd, SimConnection } from '../fakes/connection.ts';
import type { Delivered, Event, ClientOp, SimSettlement, SimWrite } from './frames.ts';
import { leaseBytes, leaseName, leaseText } from './frames.ts';
import type { Ledger, TaskHistory } from '../checkers/ledger.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import { settlementOf } from './suspensions.ts';

/** An attachment that a client wants to have. */
export interface Subscription {
  readonly mailbox: string;
  readonly window: number;
  readonly types: readonly string[];
  readonly listener: boolean;
}

/** A task that a client publishes. */
export interface GeneratedTask {
  readonly fields: TaskFields;
  readonly nonce: string;
}

/** How a client behaves. */
export interface ClientBehavior {
  readonly subscriptions: readonly Subscription[];
  /** Mean time between two actions of its own, in milliseconds; `Infinity`: it only works. */
  readonly actMs: number;
  /** The longest time that it works on a task, in milliseconds. */
  readonly workMs: number;
  /** The probabilities of its verdicts. They add up to less than 1; all other tasks are completed. */
  readonly fails: number;
  readonly rejects: number;
  readonly releases: number;
  /** The probability that it holds a task until the faults have stopped. */
  readonly stalls: number;
  /** The maximum padding of its results, in bytes. Default: 0. */
  readonly resultBytes?: number;
  /** The maximum padding of its chunks, and the size of its saved states, in bytes. Default: a few. */
  readonly streamBytes?: number;
  /** Whether it asks which of its tasks are duplicates. Default: false. */
  readonly checksDuplicates?: boolean;
  /** Whether the ids of its new tasks name the suggested partitions. Default: false. */
  readonly followsSuggestions?: boolean;
  /** Whether it says that it can continue tasks with steps. Default: false. */
  readonly readsJournals?: boolean;
  /** The highest replay version of such tasks. Default: 1. */
  readonly replayVersion?: number;
}

/** The simulation, as a client sees it. */
export interface ClientEnvironment {
  readonly clock: Clock;
  readonly random: SeededRandom;
  readonly ledger: Ledger;
  /** Whether the faults have stopped. */
  readonly faultsStopped: boolean;
  /** Whether owners receive the frames of clients without a relay in between. */
  readonly immediate: boolean;
  dial(client: SimClient): SimConnection | undefined;
  /** A new task, or one that was published before. */
  generateTask(): GeneratedTask;
  /** A task to look up or cancel. */
  pick(): TaskHistory | undefined;
  /** Publishes by a unary call. */
  publish(tasks: readonly GeneratedTask[]): void;
  /** Looks a task up by a unary call. */
  lookUp(history: TaskHistory): void;
}

export interface Job {
  readonly delivered: Delivered;
  timer: Timer | undefined;
}

/** Gets the broker's answer for the task at this index of a batch. */
type Answered = (index: number, refusal: Refusal | undefined) => void;

interface Batch {
  readonly part: Buffer;
  readonly op: ClientOp;
}

interface ClientAttachment {
  readonly subscription: Subscription;
  window: number;
}

/** Shared by all clients, which write one after the other. */
const publications = new PublishWriter();
const settlements = new SettleWriter();
const REDIAL_MS = 30;
/** How many unanswered heartbeats make the client treat the connection as lost. */
const MAX_MISSED_HEARTBEATS = 3;
/** The longest absence of a client, in grace periods. */
const MAX_ABSENCE_PERIODS = 4;

/**
 * A client that does what the protocol allows, at random. It resends everything unacknowledged on each new connection
 * and reports its leases. It completes, fails and stalls tasks, and disconnects.
 */
export class SimClient implements ClientEnd {
  readonly name: string;
  readonly held = new Map<string, Job>();
  /** The address that it was redirected to; '' means any. */
  address = '';
  protected readonly behavior: ClientBehavior;
  protected readonly world: ClientEnvironment;
  private readonly attachments = new Map<number, ClientAttachment>();
  private readonly publishes = new Map<
    number,
    Batch & {
      readonly nonces: readonly string[];
      readonly named: boolean;
      readonly answered: Answered | undefined;
    }
  >();
  private readonly settles = new Map<number, Batch & { readonly items: readonly SimSettlement[] }>();
  private readonly cancels = new Map<number, Batch>();
  private readonly writes = new Map<
    number,
    Batch & { readonly answered: (refusal: Refusal | undefined) => void }
  >();
  private readonly taskIds: TaskIds | undefined;
  private connection: SimConnection | undefined;
  private welcomed = false;
  private session = '';
  private incarnation = 0;
  private parts: Batch[] = [];
  private flushScheduled = false;
  /** Whether to wait for the welcome before resending unacknowledged batches. */
  private resendLater = false;
  private numbers = 0;
  private missedHeartbeats = 0;
  private dead = false;
  private heartbeatMs = 0;
  private graceMs = 0;
  /** Settlements of the current tick, which are not sent yet. */
  private open: SimSettlement[] = [];
  private heartbeatTimer: Timer | undefined;
  private dialTimer: Timer | undefined;
  /** Whether it holds the same leases as when it sent the last heartbeat. */
  private unchanged = false;
  /** Heartbeats on this connection that are not answered yet. */
  private unanswered = 0;

  constructor(name: string, behavior: ClientBehavior, world: ClientEnvironment) {
    this.name = name;
    this.behavior = behavior;
    this.world = world;
    if (behavior.followsSuggestions) this.taskIds = new TaskIds(world.random);
    for (const subscription of behavior.subscriptions) {
      this.attachments.set(++this.numbers, { subscription, window: subscription.window });
    }
    this.dial();
    this.actLater();
  }

  /** Whether it is dead, or is connected and idle with nothing unacknowledged. */
  get isIdle(): boolean {
    if (this.dead) return true;
    const open = [this.publishes, this.settles, this.cancels, this.writes, this.held].some(
      ({ size }) => size > 0,
    );
    return this.welcomed && !open && this.open.length === 0 && this.parts.length === 0;
  }

  /** A summary of its unacknowledged state, for error messages. */
  get waiting(): string {
    const { publishes, settles, cancels, writes, open, parts, welcomed } = this;
    return JSON.stringify({
      publishes: publishes.size,
      settles: settles.size,
      cancels: cancels.size,
      writes: writes.size,
      open: open.length,
      parts: parts.length,
      welcomed,
    });
  }

  get alive(): boolean {
    return !this.dead;
  }

  get sessionId(): string {
    return this.session;
  }

  /** Kills the client permanently. The broker notices after `brokerAfterMs`, or never if that is undefined. */
  die(brokerAfterMs?: number): void {
    this.dead = true;
    this.connection?.break(0, brokerAfterMs);
    this.connection = undefined;
  }

  /** Whether it works on this mailbox. */
  serves(mailbox: string): boolean {
    return [...this.attachments.values()].some(
      ({ subscription }) => subscription.mailbox === mailbox && !subscription.listener,
    );
  }

  /** Adds a subscription. */
  attach(subscription: Subscription): void {
    const number = ++this.numbers;
    this.attachments.set(number, { subscription, window: subscription.window });
    this.send(...attachPart(number, subscription, subscription.window));
  }

  /** Works on the tasks that it had stalled. */
  finish(): void {
    for (const [lease, job] of this.held) if (!job.timer) this.work(lease, job);
  }

  // Connection

  private dial(): void {
    if (this.dead) return;
    const { clock, random } = this.world;
    this.hangUp(false);
    this.connection = this.world.dial(this);
    this.address = '';
    this.dialTimer = clock.after(REDIAL_MS * (1 + random.float() * 3), () => {
      if (!this.welcomed) this.dial();
    });
    if (!this.connection) return;
    const settling = [...[...this.settles.values()].flatMap(({ items }) => items), ...this.open];
    const inFlight = this.session === '' ? [] : [...this.held.keys(), ...settling.map(({ lease }) => lease)];
    const hello = {
      sessionId: this.session,
      incarnation: ++this.incarnation,
      client: this.name,
      inFlight: inFlight.map(leaseBytes),
      attachmentsComplete: true,
      settleAcksMayWaitBriefly: this.incarnation % 4 !== 2,
      readsJournals: this.behavior.readsJournals === true,
      replayVersion: this.behavior.replayVersion ?? 0,
    };
    this.parts = [
      {
        part: encodeFrame({ hello }),
        op: { kind: 'hello', sessionId: this.session, incarnation: this.incarnation, inFlight },
      },
    ];
    for (const [number, { subscription, window }] of this.attachments) {
      const [part, op] = attachPart(number, subscription, window);
      this.parts.push({ part, op });
    }
    // Some clients wait for the welcome, some don't.
    this.resendLater = random.chance(0.7);
    if (!this.resendLater) this.resend();
    this.flush();
  }

  private hangUp(quietly: boolean): void {
    this.connection?.abandon(quietly || this.world.random.chance(0.3));
    this.connection = undefined;
    this.welcomed = false;
    for (const [batch, { named }] of this.publishes) if (!named) this.publishes.delete(batch);
    this.heartbeatTimer?.cancel();
    this.dialTimer?.cancel();
    this.unanswered = 0;
    this.parts = [];
  }

  closed(): void {
    if (this.dead) return;
    const { clock, random } = this.world;
    this.hangUp(true);
    this.dialTimer = clock.after(random.float() * REDIAL_MS, () => this.dial());
  }

  /** Resends all unacknowledged batches. */
  private resend(): void {
    this.resendLater = false;
    for (const batches of [this.writes, this.settles, this.publishes, this.cancels]) {
      for (const { part, op } of batches.values()) this.send(part, op);
    }
  }

  private send(part: Buffer, op: ClientOp): void {
    if (!this.connection) return;
    this.parts.push({ part, op });
    this.flushSoon();
  }

  private flushSoon(): void {
    if (this.flushScheduled) return;
    this.flushScheduled = true;
    this.world.clock.soon(() => {
      this.flushScheduled = false;
      this.flush();
    });
  }

  private flush(): void {
    if (this.open.length > 0 && this.welcomed) this.settleOpen();
    if (this.parts.length === 0 || !this.connection) return;
    const { parts } = this;
    this.parts = [];
    this.connection.send({
      bytes: Buffer.concat(parts.map(({ part }) => part)),
      ops: parts.map(({ op }) => op),
    });
  }

  // Incoming frames

  receive(events: readonly Event[]): void {
    if (this.dead) return;
    this.missedHeartbeats = 0;
    for (const event of events) {
      if (event.kind === 'published') this.published(event.ack);
      else if (event.kind === 'settled') this.settled(event.ack);
      else if (event.kind === 'delivery') this.delivered(event.delivered);
      else this.control(event.frame);
    }
  }

  private control(frame: ServerFrame): void {
    if (frame.welcome) this.welcome(frame.welcome);
    for (const { lease } of frame.abort) this.aborted(leaseText(lease));
    // Unlike an SDK, it keeps them after a reconnect, so they may name any partition.
    for (const suggestion of frame.suggestions) this.taskIds?.suggested(suggestion);
    for (const { call } of frame.cancel) this.cancels.delete(Number(call));
    for (const { batch, refused } of frame.writeAck) {
      const write = this.writes.get(Number(batch));
      this.writes.delete(Number(batch));
      write?.answered(refused[0]);
    }
    for (const { attachment, refusal } of frame.attached) {
      if (refusal && refusal.retryAfterMs === 0) this.attachments.delete(attachment);
    }
    if (frame.listInFlight) {
      const leases = [...this.held.keys()];
      this.send(encodeFrame({ inFlight: { leases: leases.map(leaseBytes) } }), { kind: 'inFlight', leases });
    }
    if (
      frame.heartbeat &&
      --this.unanswered === 0 &&
      this.unchanged &&
      this.world.immediate &&
      frame.heartbeat.hash !== this.hash()
    ) {
      const names = [...this.held.keys()].map(leaseName).join(' ');
      throw new InvariantViolation(
        `${this.name} holds ${names}, but the broker counts ${frame.heartbeat.inFlight}`,
      );
    }
    if (frame.goAway) this.goAway(frame.goAway);
  }

  private welcome({ sessionId, resumed, heartbeatMs, graceMs }: Welcome): void {
    if (!resumed) {
      for (const job of this.held.values()) job.timer?.cancel();
      this.held.clear();
    }
    this.session = sessionId;
    this.heartbeatMs = heartbeatMs;
    this.graceMs = graceMs;
    this.welcomed = true;
    this.dialTimer?.cancel();
    if (this.resendLater) this.resend();
    this.flushSoon();
    this.scheduleHeartbeat();
  }

  private goAway({ draining, address }: GoAway): void {
    this.address = address;
    // A client that stays continues its tasks until the broker stops and closes the connection.
    if (!draining) this.closed();
    else if (address !== '' && this.world.random.chance(0.7)) this.closed();
  }

  private scheduleHeartbeat(): void {
    const { clock } = this.world;
    this.heartbeatTimer = clock.after(this.heartbeatMs, () => {
      if (++this.missedHeartbeats > MAX_MISSED_HEARTBEATS) return this.closed();
      if (this.open.length > 0) this.settleOpen();
      // The broker may defer a suspension, and then still counts its lease.
      this.unchanged = ![...this.settles.values()].some(({ items }) =>
        items.some(({ deferred }) => deferred),
      );
      this.unanswered++;
      const heartbeat = { inFlight: this.held.size, hash: this.hash() };
      this.send(encodeFrame({ heartbeat }), { kind: 'other' });
      this.scheduleHeartbeat();
    });
  }

  private hash(): number {
    let hash = 0;
    for (const lease of this.held.keys()) hash ^= leaseHashOf(leaseBytes(lease), 0);
    return hash >>> 0;
  }

  private published({ batch, refused }: PublishAck): void {
    const known = this.publishes.get(Number(batch));
    if (!known) return;
    this.publishes.delete(Number(batch));
    known.nonces.forEach((nonce, index) => {
      const refusal = refused.find((one) => one.index === index);
      this.world.ledger.answered(nonce, refusal);
      known.answered?.(index, refusal);
    });
  }

  private settled({ batch, refused }: SettleAck): void {
    const items = this.settles.get(Number(batch))?.items ?? [];
    this.settles.delete(Number(batch));
    items.forEach(({ accepted, deferred }, index) => {
      const refusal = refused.find((one) => one.index === index);
      if (!refusal) accepted?.();
      else if (refusal.retryAfterMs > 0) deferred?.(refusal.retryAfterMs);
    });
  }

  protected aborted(lease: string): void {
    const job = this.held.get(lease);
    if (!job) return;
    this.unchanged = false;
    this.held.delete(lease);
    const { clock, random } = this.world;
    // Some clients finish the task nevertheless.
    if (random.chance(0.9)) job.timer?.cancel();
    // The SDKs release the lease when the handler has returned, which frees the key.
    if (job.delivered.task?.serialKey && random.chance(0.7))
      clock.after(random.float() * this.behavior.workMs, () => this.settle(lease, 'released', '', 0));
  }

  private delivered(delivered: Delivered): void {
    const { lease } = delivered;
    if (lease === '') return;
    if (this.held.has(lease)) throw new InvariantViolation(`${this.name} got a lease twice`);
    this.unchanged = false;
    const job: Job = { delivered, timer: undefined };
    this.held.set(lease, job);
    const { attachment } = delivered;
    if (!this.attachments.has(attachment)) {
      // The delivery has crossed the detach, or the detach was lost.
      this.settle(lease, 'released', '', 0);
      this.send(encodeFrame({ detach: [{ attachment }] }), { kind: 'detach', attachment });
    } else if (this.world.faultsStopped || !this.world.random.chance(this.behavior.stalls))
      this.work(lease, job);
  }

  // Working on tasks

  protected work(lease: string, job: Job): void {
    const { clock, random, faultsStopped } = this.world;
    const { task } = job.delivered;
    job.timer = clock.after(random.float() * (faultsStopped ? 5 : this.behavior.workMs), () =>
      this.end(lease, job.delivered),
    );
    if (!task || faultsStopped) return;
    if (random.chance(0.1)) {
      const progress = { lease: leaseBytes(lease), percent: random.below(100), message: 'so far' };
      this.send(encodeFrame({ progress: [progress] }), { kind: 'other' });
    }
    if (task.maxRunMs > 0 && random.chance(0.5)) {
      this.send(encodeFrame({ extend: [{ lease: leaseBytes(lease), runMs: random.below(50) }] }), {
        kind: 'extend',
        lease,
      });
    }
  }

  private end(lease: string, { task, attempt }: Delivered): void {
    const { random, faultsStopped } = this.world;
    const { fails, rejects, releases, resultBytes = 0 } = this.behavior;
    const kind = random.float();
    const text = task
      ? `${Buffer.from(task.payload).toString().split(' ', 1)[0]!} by ${this.name} at ${attempt}${'.'.repeat(resultBytes > 0 ? random.below(resultBytes) : 0)}`
      : '';
    if (faultsStopped || kind > fails + rejects + releases) this.settle(lease, 'completed', text, 0);
    else if (kind < fails)
      this.settle(lease, 'failed', 'not this time', random.chance(0.2) ? 1 + random.below(60) : 0);
    else if (kind < fails + rejects) this.settle(lease, 'rejected', 'never', 0);
    else this.settle(lease, 'released', '', random.chance(0.3) ? 1 + random.below(60) : 0);
    // Some clients settle a task twice.
    if (!faultsStopped && random.chance(0.03)) this.open.push(this.open.at(-1)!);
  }

  /** Sends a write, and again on each new connection until the broker answers. */
  protected write(write: SimWrite, answered: (refusal: Refusal | undefined) => void): void {
    const batch = ++this.numbers;
    const { lease, number, chunks, state, slot, journal } = write;
    const fields = {
      lease: leaseBytes(lease),
      number,
      chunks: chunks.map(textContent),
      state: state === undefined ? undefined : textContent(state),
      ...(slot && { slot }),
      ...journal,
    };
    const part = encodeFrame({ write: [{ batch: BigInt(batch), writes: [fields] }] });
    const op: ClientOp = { kind: 'write', batch, write };
    this.writes.set(batch, { part, op, answered });
    this.send(part, op);
  }

  protected settle(
    lease: string,
    verdict: SimSettlement['verdict'],
    text: string,
    retryAfterMs: number,
    more: Pick<SimSettlement, 'suspension' | 'cost' | 'accepted' | 'deferred'> = {},
  ): void {
    this.held.get(lease)?.timer?.cancel();
    this.held.delete(lease);
    this.unchanged = false;
    this.open.push({ lease, verdict, text, retryAfterMs, ...more });
    this.flushSoon();
  }

  /** Holds a lease again whose settlement has to wait. */
  protected keep(lease: string, job: Job): void {
    this.held.set(lease, job);
    this.unchanged = false;
  }

  private settleOpen(): void {
    const batch = ++this.numbers;
    const items = this.open;
    this.open = [];
    const writer = settlements;
    writer.open(batch);
    for (const { lease, verdict, text, retryAfterMs, suspension, cost } of items) {
      const bytes = leaseBytes(lease);
      if (verdict === 'completed') {
        const answer = { payload: Buffer.from(text), contentType: '', headers: undefined };
        writer.completed(bytes, 0, text === '' ? undefined : answer, { cost });
      } else if (suspension) {
        const settlement = settlementOf(bytes, suspension);
        writer.addSerialized(settlement, 0, settlement.length);
      } else if (verdict === 'released') writer.released(bytes, 0, retryAfterMs, false, { cost });
      else writer.failed(bytes, 0, text, verdict === 'failed', retryAfterMs, '', { cost });
    }
    const part = writer.take();
    const op: ClientOp = { kind: 'settle', batch, items };
    this.settles.set(batch, { part, op, items });
    this.send(part, op);
  }

  // Random actions

  private actLater(): void {
    const { clock, random } = this.world;
    if (this.behavior.actMs === Infinity) return;
    clock.after(random.float() * 2 * this.behavior.actMs, () => {
      if (this.dead || this.world.faultsStopped) return;
      if (this.welcomed) this.act();
      this.actLater();
    });
  }

  private act(): void {
    const { random } = this.world;
    const kind = random.float();
    if (kind < 0.67) this.publish();
    else if (kind < 0.72) this.publishUnary();
    else if (kind < 0.75) this.lookUp();
    else if (kind < 0.85) this.cancel();
    else if (kind < 0.9) this.resize();
    else if (kind < 0.93) this.reattach();
    else if (kind < 0.97) this.closed();
    else if (kind < 0.98) this.restartSession();
    else this.sleep();
  }

  private publish(): void {
    const { random, ledger } = this.world;
    const tasks = Array.from({ length: 1 + random.below(5) }, () => {
      const task = this.withSuggestedId(this.world.generateTask());
      ledger.publishing(task.fields, task.nonce);
      return task;
    });
    this.publishBatch(tasks);
  }

  /** Replaces the id of a new task, if the broker has suggested a partition. */
  private withSuggestedId({ fields, nonce }: GeneratedTask): GeneratedTask {
    const isNew = fields.id === `t${nonce.slice(1)}`;
    const id = (isNew && this.taskIds?.next(fields.to)) || '';
    return { fields: namedPartition(id) === undefined ? fields : { ...fields, id }, nonce };
  }

  /** Sends tasks that the ledger knows, and again on each new connection until the broker answers. */
  protected publishBatch(tasks: readonly GeneratedTask[], answered?: Answered): void {
    const batch = ++this.numbers;
    const writer = publications;
    writer.open(batch, 0);
    for (const { fields } of tasks) writer.add(fields);
    const nonces = tasks.map(({ nonce }) => nonce);
    // A task without an id would be accepted again if it were repeated.
    const named = tasks.every(({ fields }) => fields.id !== '');
    const part = this.behavior.checksDuplicates ? withDuplicateChecks(writer.take()) : writer.take();
    const op: ClientOp = { kind: 'publish', batch, nonces };
    this.publishes.set(batch, { part, op, nonces, named, answered });
    this.send(part, op);
  }

  private publishUnary(): void {
    const task = this.world.generateTask();
    this.world.ledger.publishing(task.fields, task.nonce);
    this.world.publish([task]);
  }

  private lookUp(): void {
    const history = this.world.pick();
    if (history && !history.copy && history.fields.to !== '*') this.world.lookUp(history);
  }

  private cancel(): void {
    const history = this.world.pick();
    if (!history || history.copy || history.fields.to === '*') return;
    const call = ++this.numbers;
    const { to, id } = history.fields;
    const part = encodeFrame({
      cancel: [{ call: BigInt(call), mailbox: to, taskId: id, reason: 'changed my mind' }],
    });
    const op: ClientOp = { kind: 'cancel', call, to, id };
    this.cancels.set(call, { part, op });
    this.send(part, op);
  }

  private resize(): void {
    const { random } = this.world;
    const numbers = [...this.attachments.keys()];
    const attachment = numbers[random.below(numbers.length)];
    if (attachment === undefined) return;
    const window = 1 + random.below(6);
    this.attachments.get(attachment)!.window = window;
    this.send(encodeFrame({ window: [{ attachment, window }] }), { kind: 'window', attachment, window });
  }

  /** Detaches, and attaches again with another number. */
  private reattach(): void {
    const { random } = this.world;
    const numbers = [...this.attachments.keys()];
    const attachment = numbers[random.below(numbers.length)];
    if (attachment === undefined) return;
    const { subscription } = this.attachments.get(attachment)!;
    this.attachments.delete(attachment);
    this.send(encodeFrame({ detach: [{ attachment }] }), { kind: 'detach', attachment });
    this.attach(subscription);
  }

  /** Disconnects for so long that the session may expire, and keeps working on its tasks. */
  private sleep(): void {
    this.hangUp(false);
    this.dialTimer = this.world.clock.after(
      this.world.random.float() * MAX_ABSENCE_PERIODS * this.graceMs,
      () => this.dial(),
    );
  }

  /** Ends the session permanently, and begins a new one. */
  private restartSession(): void {
    this.send(encodeFrame({ goodbye: true }), { kind: 'goodbye' });
    this.flush();
    for (const job of this.held.values()) job.timer?.cancel();
    this.held.clear();
    this.session = '';
    this.incarnation = 0;
    this.closed();
  }
}

function withDuplicateChecks(part: Buffer): Buffer {
  const frame = fromBinary(ClientFrameSchema, part);
  for (const publish of frame.publish) publish.checkDuplicates = [...publish.tasks.keys()];
  return encodeFrame(frame);
}

function attachPart(attachment: number, subscription: Subscription, window: number): [Buffer, ClientOp] {
  const { mailbox, types, listener } = subscription;
  const consume = listener && attachment % 2 === 0;
  const filtered = listener && (types.length > 0 || !consume);
  return [
    encodeFrame({ attach: [{ attachment, mailbox, window, types: [...types], listener, consume }] }),
    { kind: 'attach', attachment, mailbox, window, listener, consume, filtered },
  ];
}
