import { status } from '@grpc/grpc-js';
import { Outcome } from '../../../../src/core/shard/state.ts';
import { scheduleOf } from '../../../../src/core/cron.ts';
import type { Clock } from '../../../../src/std/clock.ts';
import { TaskState } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { CancelOutcome } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { Refusal, ServerFrame, Welcome } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { Result } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { BusyPolicy } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { Lease, LEASE_BYTES } from '../../../../src/wire/native/frames/lease.ts';
import type { TaskFields } from '../../../../src/wire/native/tasks/task.ts';
import type { Observer, SimConnection } from '../fakes/connection.ts';
import type { Grant } from './grants.ts';
import type { ClientFrame, Delivered, Event, ClientOp, SimSettlement } from '../traffic/frames.ts';
import { leaseBytes, leaseName, leaseText } from '../traffic/frames.ts';

/** A violation of one of the broker's guarantees. */
export class InvariantViolation extends Error {
  override readonly name = 'InvariantViolation';
}

/** What a ledger must know about the cluster between clients and owners. */
export interface ClusterModel {
  /** Whether the lease was granted by an owner that had already been replaced. */
  isVoid(grant: Grant): boolean;
  /** Whether a healthy holder at this broker may have been considered lost since then. */
  mayPresumeLost(gateway: string, shard: number, since: number): boolean;
  /** Whether there has been no fault anywhere since then. */
  wasFaultFree(since: number): boolean;
  /** The maximum delay between clients and owners, in milliseconds. */
  readonly lagMs: number;
  /** The largest difference between the clocks of brokers, in milliseconds. */
  readonly skewMs: number;
}

/** The result of looking up a task; `undefined` if the broker does not know it. */
export type LookupResult = { readonly state: TaskState; readonly result: Result | undefined } | undefined;

/** A single broker, whose clients reach the owner directly. */
export const SINGLE_BROKER: ClusterModel = {
  isVoid: () => false,
  mayPresumeLost: () => false,
  wasFaultFree: () => true,
  lagMs: 0,
  skewMs: 0,
};

/** The operations that still count from a former connection, if its broker does not know of the later one. */
const LATE_OPS = new Set<ClientOp['kind']>(['publish', 'settle', 'cancel']);

export interface LedgerOptions {
  /** Whether the deduplication window is so small that it evicts ids. */
  readonly forgets?: boolean;
  readonly cluster?: ClusterModel;
  readonly clock: Clock;
  readonly maxAttempts: number;
  readonly backoffInitialMs: number;
  readonly backoffMaxMs: number;
  /** Whether a task, result or dead letter may vanish because its retention time is over. */
  readonly shortRetention: boolean;
  /** The `agenthub.v1.Durability` that acks must have. */
  readonly durability: number;
  readonly trace: (line: () => string) => void;
}

/** An observed result of a task. {@link TaskHistory.results} has its name in the log. */
interface SeenResult {
  readonly outcome: number;
  readonly finishedAtMs: bigint;
  received: boolean;
}

/** The externally observable history of a task: the requests to the broker, and its responses. */
export class TaskHistory {
  readonly fields: TaskFields;
  /** Whether it is a broadcast's copy for one mailbox. */
  readonly copy: boolean;
  /** How many batches contained it, and how many of them were refused for certain. */
  tries = 0;
  refusals = 0;
  /** When a broker first received it. */
  receivedAt = Infinity;
  lastReceivedAt = -Infinity;
  /** How often brokers have received it, and how many acks have reported it as new. */
  receipts = 0;
  creations = 0;
  /** For a copy: its broadcast, which may be published again later. */
  broadcast: TaskHistory | undefined;
  /** Where it was received and is not answered yet: broker, session and batch. */
  readonly open = new Set<string>();
  /** Whether its publisher has received an ack, or the broker has written one. */
  acked = false;
  /** When it was first acknowledged. */
  ackedAt = Infinity;
  /** Its name in the log; there must be only one. */
  name = '';
  deliveries = 0;
  /** The number of the last delivery that an owner must know about. */
  lastDelivery = 0;
  /** The failures that the broker has accepted as attempts since the last redrive. */
  failures = 0;
  /** It must not be delivered again before this time. */
  notBefore = 0;
  /** The results that workers have given. */
  readonly workerResults = new Set<string>();
  completed = false;
  rejected = false;
  cancelRequested = false;
  cancelled = false;
  purgeRequested = false;
  /** Whether the failure of this sub-task may be provisional or obsolete, so that only its kept result remains. */
  mayLoseFailure = false;
  /** Whether the rules for its mailbox have changed, so that a repeated publish may have created another task. */
  scattered: boolean;
  redrives = 0;
  redrivenAt = -Infinity;
  /** Whether it comes from the backup of another cluster. */
  isRestored = false;
  /** Whether a listener got a copy, which may have ended the task. */
  copied = false;
  /** For broadcasts: the mailboxes that must get a copy. */
  reaches: readonly string[] = [];
  readonly results = new Map<string, SeenResult>();
  /** The blobs in which it, or its result, was permanently damaged. */
  readonly damagedPacks: Record<'task' | 'result', string[]> = { task: [], result: [] };
  /** For a task that may have steps: checks each valid lease, because such a task has more attempts. */
  checkLease: ((grant: Grant) => void) | undefined;

  constructor(fields: TaskFields, copy: boolean, scattered = false) {
    this.fields = fields;
    this.copy = copy;
    this.scattered = scattered;
  }

  /** Whether this may be its name in the log. */
  hasName(name: string): boolean {
    return this.scattered || this.name === name;
  }

  /** Whether the error text names real damage of the task, or of its result. */
  namesDamage(kind: 'task' | 'result', error: string): boolean {
    return this.damagedPacks[kind].some((blob) =>
      error.includes(`the stored ${kind} is damaged: the blob ${blob} has a checksum mismatch`),
    );
  }

  get id(): string {
    return this.fields.id;
  }

  /** The earliest time at which it may be delivered; 0: at once. A broker counts the delay from when it accepts it. */
  get dueAt(): number {
    const { delayMs, notBeforeMs } = this.fields;
    return delayMs > 0 ? this.receivedAt + delayMs : notBeforeMs;
  }

  /** The range of its possible deadlines, which depend on which publish was accepted. */
  get expiry(): { readonly first: number; readonly last: number } {
    const { ttlMs, deadlineMs } = this.fields;
    const { receivedAt, lastReceivedAt } = this.broadcast ?? this;
    if (ttlMs > 0) return { first: receivedAt + ttlMs, last: lastReceivedAt + ttlMs };
    return { first: deadlineMs || Infinity, last: deadlineMs || Infinity };
  }

  /** Whether every attempt to publish it was refused for certain. */
  get refused(): boolean {
    // After a change of the rules, a full broker may not find a task that another one has accepted.
    const mayBeUndetected = this.scattered && this.acked;
    return this.tries > 0 && this.refusals === this.tries && !mayBeUndetected;
  }
}

/** A lease that a session holds. */
interface HeldLease {
  readonly lease: string;
  readonly session: string;
  readonly mailbox: string;
  /** The attachment whose credit it uses; 0 if that attachment is gone. */
  attachment: number;
  readonly since: number;
  /** The session's connection, as long as the broker has no reason to doubt it. */
  connection: SimConnection | undefined;
  /** When the session last listed it. If the shard was recovering then: when the list reached the next owner. */
  listedAt: number;
}

/** An attachment of a session. */
interface Attached {
  readonly listener: boolean;
  readonly filtered: boolean;
  window: number;
  /** The largest earlier window, which applies until the owner has learned of the change; `Infinity` if adaptive. */
  former: number;
  changedAt: number;
  readonly since: number;
}

/** A session, as far as the broker knows it. */
interface SessionState {
  /** The broker that it was last connected to. */
  broker: string;
  readonly attachments: Map<number, Attached>;
  /** By attachment, including those that are gone. */
  readonly mailboxes: Map<number, string>;
  /** Batches of settlements, and when each was first received. */
  readonly settles: Map<number, { readonly items: readonly SimSettlement[]; readonly at: number }>;
  readonly publishes: Map<number, readonly string[]>;
  readonly cancels: Map<number, { history: TaskHistory; acked: boolean }>;
  listAskedAt: number;
  incarnation: number;
  connection: SimConnection | undefined;
  /** When that connection ended; `Infinity` if it is open. */
  lostAt: number;
}

/**
 * The checker of a simulation: observes all frames between brokers and clients, at the broker's end, and checks them
 * against the guarantees. It does not depend on how a broker works.
 */
export class Ledger implements Observer {
  readonly histories = new Map<string, TaskHistory>();
  private readonly byNonce = new Map<string, TaskHistory>();
  private readonly payloads = new Set<string>();
  private readonly options: LedgerOptions;
  private readonly sessions = new Map<string, SessionState>();
  private readonly hellos = new Map<SimConnection, readonly ClientOp[]>();
  /** The held leases, by the name of the task in the log. */
  private readonly heldLeases = new Map<string, HeldLease>();
  /** Names of tasks and results that were completed. */
  private readonly done = new Set<string>();
  /** The names of the direct results that have not been delivered after a migration, by id. */
  private readonly directResults = new Map<string, string>();
  /** The names that migrated results had as direct results. */
  private readonly formerNames = new Map<string, string>();
  /** Attachments that have received something in the current frame. */
  private readonly crediting = new Set<number>();
  /** All leases that brokers have ever granted. */
  private readonly issued = new Set<string>();
  /** The leases for which a settlement has reached a broker. */
  readonly settledLeases = new Set<string>();
  /** The leases whose handlers have ever released their slots. `SlotChecker` checks their credit. */
  private readonly slotless = new Set<string>();
  /** The nonces of publishes that began after their task was acknowledged. */
  private readonly republished = new Set<string>();
  /** Tasks by their names in the log; for results, the tasks that they belong to. */
  private readonly named = new Map<string, TaskHistory>();
  /**
   * The order of first deliveries, by mailbox and priority: the highest before this moment, and now for each session.
   */
  private readonly firsts = new Map<
    string,
    { before: number; at: number; readonly last: Map<string, number> }
  >();
  /** Mailboxes that have had a consuming listener. A copy to it may end a task and then get lost. */
  private readonly listened = new Set<string>();
  /** Mailboxes in which a task may be overtaken by a later one. */
  readonly unordered = new Set<string>();
  /** Mailboxes that have had a fairness key. There, only tasks with the same key and type keep their order. */
  private readonly fair = new Set<string>();
  /** Mailboxes that have moved since the beginning. */
  private readonly scattered = new Set<string>();
  private backAt = Infinity;
  /** When the log last lost its tail. */
  private lostAt = -Infinity;
  /** The first violation, even if the broker caught the error. */
  violation: Error | undefined;
  readonly counts = new Map<string, number>();
  private readonly cluster: ClusterModel;
  /** Leases granted by a former owner, or whose records the log may have lost. */
  private readonly voids = new Set<string>();

  constructor(options: LedgerOptions) {
    this.options = options;
    this.cluster = options.cluster ?? SINGLE_BROKER;
  }

  /** The largest difference between the clocks of brokers, in milliseconds. */
  get skewMs(): number {
    return this.cluster.skewMs;
  }

  // Publishers

  /** A publisher is about to send this task. */
  publishing(fields: TaskFields, nonce: string): void {
    const key = keyOf(fields.to, fields.id === '' ? `?${nonce}` : fields.id);
    let history = this.histories.get(key);
    // A schedule can start again after it was cancelled.
    const scattered = this.scattered.has(fields.to) || fields.repeat !== undefined;
    if (!history) this.histories.set(key, (history = new TaskHistory(fields, false, scattered)));
    this.byNonce.set(nonce, history);
    this.payloads.add(Buffer.from(fields.payload).toString());
    history.tries++;
    if (fields.fairnessKey) this.fair.add(fields.to);
    if (history.acked) this.republished.add(nonce);
  }

  history(nonce: string): TaskHistory {
    return must(this.byNonce.get(nonce), 'a task that nobody has published');
  }

  /** A task has reached a broker. */
  receivedTask(nonce: string): void {
    const history = this.history(nonce);
    history.receivedAt = Math.min(history.receivedAt, this.now);
    history.lastReceivedAt = this.now;
    history.receipts++;
  }

  /** A publisher has received the answer for this task. */
  answered(nonce: string, refusal: Refusal | undefined): void {
    const history = this.history(nonce);
    if (refusal) {
      // After the end of its parent, a resent sub-task is refused even if only its first acknowledgement was lost.
      const isLateRepeat =
        history.fields.parent &&
        history.receipts > history.tries &&
        refusal.code === Number(status.FAILED_PRECONDITION);
      if (isDefinite(refusal) && !isLateRepeat) history.refusals++;
      if (refusal.code !== Number(status.ALREADY_EXISTS)) return;
      if (refusal.field !== 'task.id') this.checkRejection(history, nonce);
      else if (history.tries < 2) throw new InvariantViolation(`${history.id} conflicts with itself`);
    } else this.acknowledged(history);
  }

  /** Only a new task that asks for it may be refused because of its serial key, and only if another has had the key. */
  private checkRejection(history: TaskHistory, nonce: string): void {
    const { id, ifBusy } = history.fields;
    this.count('rejected');
    if (this.republished.has(nonce) && !history.scattered)
      throw new InvariantViolation(`${id} was acknowledged, and then rejected`);
    const mayBeBusy = [...this.histories.values()].some(
      (other) => other.receipts > 0 && haveSameSerialKey(history, other),
    );
    if (ifBusy !== BusyPolicy.REJECT || !mayBeBusy)
      throw new InvariantViolation(`${id} was rejected without a reason`);
  }

  private created(history: TaskHistory): void {
    this.count('created');
    const mayRecur = history.scattered || this.options.forgets === true || history.receivedAt <= this.lostAt;
    if (++history.creations > 1 && !mayRecur)
      throw new InvariantViolation(`${history.id} was acknowledged as new twice`);
  }

  private duplicate(history: TaskHistory): void {
    this.count('duplicates');
    // A broker repeats the RPC that creates a sub-task if it gets no response, and then finds the sub-task in its tree.
    if (history.receipts < 2 && !history.fields.parent)
      throw new InvariantViolation(`${history.id} was published once, and acknowledged as a duplicate`);
  }

  private acknowledged(history: TaskHistory): void {
    if (!history.acked) history.ackedAt = this.options.clock.now();
    history.acked = true;
    this.count('acked');
  }

  // Frames from clients

  opened(connection: SimConnection): void {
    this.hellos.set(connection, []);
  }

  received(connection: SimConnection, frame: ClientFrame): void {
    this.guard(() => this.onClientFrame(connection, frame));
  }

  sent(connection: SimConnection, events: readonly Event[]): void {
    this.guard(() => this.onBrokerFrame(connection, events));
  }

  /** Brokers catch errors and turn them into responses, so the ledger records the first one itself. */
  private guard(run: () => void): void {
    try {
      run();
    } catch (error) {
      this.violation ??= error as Error;
      throw error;
    }
  }

  private onClientFrame(connection: SimConnection, frame: ClientFrame): void {
    if (connection.abandoned) this.countAbandoned(frame);
    const { trace } = this.options;
    trace(() => `${connection.client} → ${connection.broker}: ${frame.ops.map(describe).join(', ')}`);
    // Counts even if the client never gets an answer.
    for (const op of frame.ops) {
      if (op.kind === 'cancel') this.cancelled(op).cancelRequested = true;
      if (op.kind === 'write' && op.write.slot) this.slotless.add(op.write.lease);
      if (op.kind === 'publish') for (const nonce of op.nonces) this.receivedTask(nonce);
    }
    const first = this.hellos.get(connection);
    if (connection.session === '' && first) {
      // The session is known only with the welcome.
      const ops = [...first, ...frame.ops];
      this.hellos.set(connection, ops);
      this.applyEarly(ops, frame.ops);
      return;
    }
    const sessionState = this.sessions.get(connection.session);
    if (!sessionState) return;
    // Frames from a replaced connection are ignored, except for operations that a lagging broker may still apply.
    if (sessionState.connection !== connection)
      return this.applyLate(connection.session, sessionState, frame.ops);
    for (const op of frame.ops) this.apply(connection.session, sessionState, op);
  }

  private applyLate(session: string, sessionState: SessionState, ops: readonly ClientOp[]): void {
    if (this.cluster.lagMs === 0) return;
    for (const op of ops) if (LATE_OPS.has(op.kind)) this.apply(session, sessionState, op);
  }

  /**
   * A broker handles settlements and cancel calls at once. If the connection breaks before the welcome, it answers on
   * the next one.
   */
  private applyEarly(all: readonly ClientOp[], ops: readonly ClientOp[]): void {
    const hello = all.find((op) => op.kind === 'hello');
    const sessionState = hello && this.sessions.get(hello.sessionId);
    for (const op of ops) {
      if (sessionState && (op.kind === 'settle' || op.kind === 'cancel'))
        this.apply(hello.sessionId, sessionState, op);
      // A new session may complete what a former one of the same client was given.
      else if (op.kind === 'settle') for (const item of op.items) this.settling(item);
    }
  }

  /** The publisher has resent these tasks since, and may have seen them refused. */
  private countAbandoned({ ops }: ClientFrame): void {
    for (const op of ops) {
      if (op.kind !== 'publish') continue;
      for (const nonce of op.nonces) this.history(nonce).tries++;
    }
  }

  private apply(session: string, sessionState: SessionState, op: ClientOp): void {
    switch (op.kind) {
      case 'attach': {
        const { attachment, mailbox, window, listener, filtered } = op;
        sessionState.mailboxes.set(attachment, mailbox);
        if (op.consume) this.listened.add(mailbox);
        if (sessionState.attachments.has(attachment)) {
          this.resized(sessionState, attachment, window);
          return;
        }
        sessionState.attachments.set(attachment, {
          listener,
          filtered,
          window,
          former: window,
          changedAt: 0,
          since: this.now,
        });
        for (const heldLease of listener ? [] : this.heldLeases.values()) {
          if (heldLease.session === session && heldLease.attachment === 0 && heldLease.mailbox === mailbox)
            heldLease.attachment = attachment;
        }
        return;
      }
      case 'detach':
        sessionState.attachments.delete(op.attachment);
        for (const heldLease of this.heldLeases.values()) {
          if (heldLease.session === session && heldLease.attachment === op.attachment)
            heldLease.attachment = 0;
        }
        return;
      case 'window':
        this.resized(sessionState, op.attachment, op.window);
        return;
      case 'publish':
        sessionState.publishes.set(op.batch, op.nonces);
        for (const nonce of op.nonces) {
          const history = this.history(nonce);
          history.open.add(`${sessionState.broker} ${session} ${op.batch}`);
        }
        return;
      case 'settle':
        if (!sessionState.settles.has(op.batch))
          sessionState.settles.set(op.batch, { items: op.items, at: this.now });
        for (const item of op.items) this.settling(item);
        return;
      case 'cancel': {
        const history = this.cancelled(op);
        sessionState.cancels.set(op.call, {
          history,
          acked: this.now - history.ackedAt >= this.cluster.lagMs,
        });
        return;
      }
      case 'inFlight': {
        const listed = new Set(op.leases);
        for (const [name, { session: holder, lease, since }] of this.heldLeases) {
          if (holder === session && since < sessionState.listAskedAt && !listed.has(lease))
            this.heldLeases.delete(name);
        }
        return;
      }
      case 'goodbye':
        sessionState.attachments.clear();
        for (const [name, heldLease] of this.heldLeases)
          if (heldLease.session === session) this.heldLeases.delete(name);
        return;
      default:
    }
  }

  private cancelled({ to, id }: { readonly to: string; readonly id: string }): TaskHistory {
    return must(this.histories.get(keyOf(to, id)), 'cancelled tasks are known');
  }

  private resized(sessionState: SessionState, number: number, window: number): void {
    const attachment = sessionState.attachments.get(number);
    if (!attachment || attachment.window === window) return;
    const before = attachment.window || Infinity;
    const recent = this.now - attachment.changedAt <= this.cluster.lagMs;
    attachment.former = recent ? Math.max(before, attachment.former) : before;
    attachment.window = window;
    attachment.changedAt = this.now;
  }

  private settling({ lease, verdict, text }: SimSettlement): void {
    this.settledLeases.add(lease);
    const name = leaseName(lease);
    const history = this.named.get(name);
    if (history?.hasName(name) && verdict === 'completed') history.workerResults.add(text);
    if (history?.hasName(name) && verdict === 'rejected') history.rejected = true;
    const heldLease = this.heldLeases.get(name);
    if (heldLease && (heldLease.lease === lease || verdict === 'completed')) this.heldLeases.delete(name);
  }

  // Frames from brokers

  private onBrokerFrame(connection: SimConnection, events: readonly Event[]): void {
    this.options.trace(
      () => `${connection.client} ← ${connection.broker}: ${events.map(describeEvent).join(', ')}`,
    );
    for (const event of events) {
      if (event.kind === 'control') this.control(connection, event.frame);
      else if (connection.session === '')
        throw new InvariantViolation('the broker sent a frame before the welcome');
      else if (event.kind === 'delivery') this.delivered(connection, event.delivered);
      else if (event.kind === 'published') {
        const { batch, refused, durability } = event.ack;
        if (Number(durability) !== this.options.durability)
          throw new InvariantViolation(`an ack of durability ${durability}`);
        refuseInternal(refused);
        const nonces = this.sessionState(connection).publishes.get(Number(batch));
        if (!nonces) throw new InvariantViolation(`an ack for batch ${batch}, which was not published`);
        nonces.forEach((nonce, index) => {
          const history = this.history(nonce);
          history.open.delete(`${connection.broker} ${connection.session} ${batch}`);
          if (!refused.some((refusal) => refusal.index === index)) this.accepted(history);
          // The task may still be accepted from another connection.
          else if (history.open.size > 0) history.tries++;
        });
        // A task may be new, and yet be refused because its serial key is busy.
        const created = event.ack.created.filter((index) => !refused.some((one) => one.index === index));
        for (const index of created) this.created(this.history(nonces[index]!));
        for (const index of event.ack.duplicates) this.duplicate(this.history(nonces[index]!));
      } else {
        const { batch, refused } = event.ack;
        refuseInternal(refused);
        const settle = this.sessionState(connection).settles.get(Number(batch));
        if (!settle) throw new InvariantViolation(`an ack for settlement batch ${batch}, which was not sent`);
        settle.items.forEach((item, index) => {
          if (!refused.some((refusal) => refusal.index === index)) this.settled(item, settle.at);
        });
      }
    }
    this.checkCredits(connection);
  }

  private accepted(history: TaskHistory): void {
    // A repeated broadcast reaches those that it reached the first time.
    const since = history.receivedAt - this.cluster.lagMs;
    if (history.fields.to === '*' && !history.acked && this.cluster.wasFaultFree(since))
      history.reaches = this.attachedAgents(since);
    this.acknowledged(history);
  }

  /** Mailboxes of agents that, since before this time, have an attachment that gets every broadcast. */
  attachedAgents(before: number): string[] {
    const names = new Set<string>();
    for (const { attachments, mailboxes, connection } of this.sessions.values()) {
      if (!connection?.open) continue;
      for (const [number, { since, filtered }] of attachments) {
        const mailbox = mailboxes.get(number)!;
        if (since < before && !filtered && !mailbox.includes(':')) names.add(mailbox);
      }
    }
    return [...names];
  }

  private control(connection: SimConnection, frame: ServerFrame): void {
    const { now } = this;
    if (frame.welcome) this.welcomed(connection, frame.welcome);
    const sessionState = this.sessionState(connection);
    for (const { lease } of frame.abort) this.aborted(connection, leaseText(lease));
    for (const { call, outcome } of frame.cancel) {
      const cancel = must(
        sessionState.cancels.get(Number(call)),
        'an answer to a cancel call that was not made',
      );
      this.cancelAnswered(cancel, outcome);
    }
    for (const { attachment, refusal } of frame.attached)
      if (refusal) sessionState.attachments.delete(attachment);
    if (frame.listInFlight) sessionState.listAskedAt = now;
  }

  private welcomed(connection: SimConnection, welcome: Welcome): void {
    const ops = must(this.hellos.get(connection), 'welcome is said once');
    this.hellos.delete(connection);
    const hello = must(
      ops.find((op) => op.kind === 'hello'),
      'welcome answers hello',
    );
    connection.session = welcome.sessionId;
    if (welcome.resumed && welcome.sessionId !== hello.sessionId)
      throw new InvariantViolation('another session was resumed');
    let sessionState = this.sessions.get(welcome.sessionId);
    if (!sessionState) {
      sessionState = {
        attachments: new Map(),
        mailboxes: new Map(),
        settles: new Map(),
        publishes: new Map(),
        cancels: new Map(),
        listAskedAt: 0,
        incarnation: 0,
        connection,
        lostAt: Infinity,
        broker: connection.broker,
      };
      this.sessions.set(welcome.sessionId, sessionState);
    }
    if (hello.incarnation <= sessionState.incarnation) {
      // Another broker may not have seen the later incarnation yet.
      if (connection.broker !== sessionState.broker)
        return this.applyLate(welcome.sessionId, sessionState, ops);
      throw new InvariantViolation('an incarnation that was replaced is accepted');
    }
    // A session that has expired meanwhile has no attachments any more.
    const isLate = this.now - sessionState.lostAt >= welcome.graceMs;
    if (isLate || connection.broker !== sessionState.broker)
      this.clearAttachments(welcome.sessionId, sessionState);
    sessionState.broker = connection.broker;
    sessionState.lostAt = Infinity;
    sessionState.incarnation = hello.incarnation;
    sessionState.connection = connection;
    const listed = new Set(hello.inFlight);
    for (const [name, heldLease] of this.heldLeases) {
      if (heldLease.session !== welcome.sessionId) continue;
      if (welcome.resumed && listed.has(heldLease.lease)) {
        heldLease.connection = connection;
        heldLease.listedAt = this.now;
      } else this.heldLeases.delete(name);
    }
    for (const op of ops) this.apply(welcome.sessionId, sessionState, op);
  }

  /** A broker that is new to the session, or was restarted, does not know its attachments. */
  private clearAttachments(session: string, { attachments }: SessionState): void {
    attachments.clear();
    for (const heldLease of this.heldLeases.values())
      if (heldLease.session === session) heldLease.attachment = 0;
  }

  private delivered(connection: SimConnection, delivered: Delivered): void {
    this.count(delivered.result ? 'results' : 'tasks');
    const sessionState = this.sessionState(connection);
    const attachment = sessionState.attachments.get(delivered.attachment);
    const mailbox = must(sessionState.mailboxes.get(delivered.attachment), 'deliveries name an attachment');
    const { task, result, lease, name } = delivered;
    if (task) this.checkPayload(task.payload);
    this.issued.add(lease);
    if (lease === '') {
      if (attachment && !attachment.listener)
        throw new InvariantViolation('a worker got a copy without a lease');
      if (task) this.historyOf(task, mailbox).copied = true;
      if (result) this.resultSeen(result, `copy ${result.finishedAtMs}`).received = true;
      return;
    }
    if (task) {
      const { to, id } = this.historyOf(task, mailbox).fields;
      if (mailbox !== to) throw new InvariantViolation(`${to} ${id} (${name}) is delivered to ${mailbox}`);
    }
    if (result) {
      if (mailbox !== `reply:${result.requester}`)
        throw new InvariantViolation('a result was delivered to the wrong requester');
      this.named.set(name, this.historyOfResult(result));
      this.resultSeen(result, this.formerNames.get(name) ?? name).received = true;
    }
    // The session has moved to another connection, or the lease came from a former owner.
    if (sessionState.connection !== connection || this.voids.has(lease)) return;
    const formerName = this.formerNames.get(name) ?? '';
    const heldLease = this.heldLeases.get(name) ?? this.heldLeases.get(formerName);
    // The broker may have voided a lease that was just reported. And a task that has run for too long may go to another
    // worker before its holder, at another broker, is notified.
    const late = this.cluster.lagMs > 0 && (task?.maxRunMs ?? 0) > 0;
    if (
      heldLease &&
      !late &&
      this.isHolderHealthy(heldLease) &&
      !this.mayPresumeLost(heldLease, shardOfLease(heldLease.lease))
    ) {
      throw new InvariantViolation(
        `${name} is delivered to ${connection.session} while the healthy ${heldLease.session} holds it`,
      );
    }
    if (task?.serialKey) this.checkSerialKey(this.historyOf(task, mailbox), delivered.shard);
    this.heldLeases.set(name, {
      lease,
      session: connection.session,
      // Results in a reply queue count for no attachment once theirs is removed.
      mailbox: result ? '' : mailbox,
      attachment: delivered.attachment,
      since: this.now,
      connection,
      listedAt: 0,
    });
    this.crediting.add(delivered.attachment);
  }

  /** Checks that a task with exactly this payload was published. */
  checkPayload(payload: TaskFields['payload']): void {
    const text = Buffer.from(payload).toString();
    if (!this.payloads.has(text))
      throw new InvariantViolation(`the payload "${text.slice(0, 20)}" has changed`);
  }

  /** Whether this is the failure that replaces a damaged result. @throws InvariantViolation if there is no such damage */
  isDamagedResult(result: Result): boolean {
    const { taskId, outcome, error } = result;
    if (!error.startsWith('the stored result is damaged')) return false;
    if (outcome === Number(Outcome.failed) && this.historyOfResult(result).namesDamage('result', error))
      return true;
    throw (this.violation ??= new InvariantViolation(
      `the result of ${taskId} reports false damage: ${error}`,
    ));
  }

  /** No healthy session may hold another task with the serial key of a task that is being delivered. */
  private checkSerialKey(history: TaskHistory, shard: number): void {
    for (const [name, heldLease] of history.scattered ? [] : this.heldLeases) {
      const other = this.named.get(name);
      if (other?.name !== name || other.scattered || !haveSameSerialKey(history, other)) continue;
      // In a cluster, an abort may take longer than its grace time to reach the holder.
      const mayBeAborted = other.cancelRequested || other.fields.maxRunMs > 0 || other.workerResults.size > 0;
      if (this.cluster.lagMs > 0 && mayBeAborted) continue;
      if (this.isHolderHealthy(heldLease) && !this.mayPresumeLost(heldLease, shard))
        throw new InvariantViolation(
          `${history.id} is delivered while ${other.id} is held by the healthy ${heldLease.session}, with the same serial key`,
        );
    }
  }

  /** Whether the broker has no reason to doubt the holder, and has no frame pending for it. */
  private isHolderHealthy({ connection, listedAt }: HeldLease): boolean {
    return connection?.open === true && !connection.congested && this.now - listedAt > this.cluster.lagMs;
  }

  private mayPresumeLost({ connection, since }: HeldLease, shard: number): boolean {
    return this.cluster.mayPresumeLost(connection!.broker, shard, since);
  }

  /** Checks a lease that an owner has granted. */
  granted(grant: Grant): void {
    this.guard(() => {
      const { name, task, mailbox } = grant;
      this.issued.add(grant.lease);
      this.trackResult(grant);
      if (this.cluster.isVoid(grant)) {
        this.voids.add(grant.lease);
        this.count('void');
        if (this.done.has(name)) this.count('void, and done');
        if (task) {
          const history = this.historyOf(task, mailbox);
          history.deliveries++;
          // The receiver may complete the task: any token that was ever issued is valid.
          if (history.name === '') history.name = name;
          this.named.set(name, history);
        }
        return;
      }
      if (this.done.has(name) || this.done.has(this.formerNames.get(name) ?? ''))
        throw new InvariantViolation(`${name} was done, and is delivered again`);
      if (task) this.checkGrant(this.historyOf(task, mailbox), grant);
    });
  }

  /** A direct result may migrate once, and is the same result under its new name. */
  private trackResult({ name, result }: Grant): void {
    if (!result) return;
    const formerName = this.directResults.get(result.id);
    if (result.isDirect) {
      this.count('direct results');
      this.directResults.set(result.id, name);
    } else if (formerName !== undefined && !this.formerNames.has(name)) {
      this.count('direct results that migrated after a delivery');
      this.directResults.delete(result.id);
      this.formerNames.set(name, formerName);
    }
  }

  private checkGrant(history: TaskHistory, grant: Grant): void {
    const { now } = this;
    const { maxAttempts } = this.options;
    const { fields, redrives, deliveries, scattered } = history;
    const { name, attempt, delivery, mailbox, session, order } = grant;
    const what = `${fields.to} ${fields.id} (${name})`;
    const first = history.name === '';
    if (!scattered) this.checkHistory(history, grant, what);
    if (history.refused) throw new InvariantViolation(`${what} was refused, and is delivered`);
    const redriven = redrives > 0;
    const { skewMs } = this.cluster;
    const { last } = history.expiry;
    if (last + skewMs <= now && !redriven)
      throw new InvariantViolation(`${what} is delivered ${now - last} ms after its deadline`);
    if (history.dueAt > now + skewMs && !redriven)
      throw new InvariantViolation(`${what} is delivered ${history.dueAt - now} ms before its time`);
    if (fields.repeat) throw new InvariantViolation(`${what} is a schedule, and is delivered itself`);
    const attemptLimit = history.copy ? 1 : fields.maxAttempts || maxAttempts;
    if (history.checkLease) history.checkLease(grant);
    else if (attempt > attemptLimit)
      throw new InvariantViolation(`${what} is delivered as attempt ${attempt} of ${attemptLimit}`);
    if (attempt > deliveries + 1)
      throw new InvariantViolation(
        `${what} was delivered ${deliveries} times, and is delivered as attempt ${attempt}`,
      );
    history.name = name;
    this.named.set(name, history);
    history.lastDelivery = delivery;
    history.deliveries++;
    if (!first || delivery > 1 || redriven || history.dueAt > 0 || this.unordered.has(mailbox)) return;
    // The runs of a schedule share an implicit serial key.
    if (fields.serialKey || scheduleOf(history.id) !== history.id || grant.isOvertaking) return;
    const lane = this.fair.has(fields.to) ? `${fields.fairnessKey ?? ''} ${fields.type}` : '';
    this.inOrder(what, `${mailbox} ${fields.priority || 2} ${lane}`, session, order);
  }

  /** Checks that hold only while a task can't have been accepted twice. */
  private checkHistory(history: TaskHistory, { name, attempt, delivery }: Grant, what: string): void {
    const { cancelled, notBefore, failures, lastDelivery } = history;
    if (history.name !== '' && history.name !== name)
      throw new InvariantViolation(`${what} was accepted twice: it was ${history.name} before`);
    if (cancelled) throw new InvariantViolation(`${what} was cancelled, and is delivered`);
    if (notBefore > this.now + 1 + this.cluster.skewMs)
      throw new InvariantViolation(
        `${what} is delivered ${notBefore - this.now} ms before its back-off is over`,
      );
    if (attempt <= failures)
      throw new InvariantViolation(
        `${what} has failed ${failures} times, and is delivered as attempt ${attempt}`,
      );
    if (delivery <= lastDelivery)
      throw new InvariantViolation(`${what} is delivered as number ${delivery}, which was given before`);
  }

  /** First deliveries are in order. Those at the same instant are ordered only within each session. */
  private inOrder(what: string, queue: string, session: string, order: number): void {
    const { now } = this;
    let firsts = this.firsts.get(queue);
    if (!firsts) this.firsts.set(queue, (firsts = { before: -1, at: now, last: new Map() }));
    if (firsts.at < now) {
      firsts.before = Math.max(firsts.before, ...firsts.last.values());
      firsts.last.clear();
      firsts.at = now;
    }
    if (order < firsts.before || order < (firsts.last.get(session) ?? -1)) {
      throw new InvariantViolation(`${what} is delivered after one that was accepted later`);
    }
    firsts.last.set(session, order);
  }

  /** An attachment that has just received something must not hold more than its window. */
  private checkCredits({ session }: SimConnection): void {
    for (const attachment of this.crediting) {
      const sessionState = this.sessions.get(session);
      const attached = sessionState?.attachments.get(attachment);
      // After a change of the rules, the leases of the former partitions take no credit.
      const hasMoved = this.scattered.has(sessionState?.mailboxes.get(attachment) ?? '');
      if (attached && !hasMoved) this.checkCredit(session, attachment, attached);
    }
    this.crediting.clear();
  }

  private checkCredit(session: string, attachment: number, attached: Attached): void {
    const window =
      this.now - attached.changedAt <= this.cluster.lagMs
        ? Math.max(attached.window, attached.former)
        : attached.window;
    if (window === 0) return;
    let held = 0;
    for (const heldLease of this.heldLeases.values()) {
      if (this.slotless.has(heldLease.lease)) continue;
      if (heldLease.session === session && heldLease.attachment === attachment && heldLease.connection?.open)
        held++;
    }
    if (held > window)
      throw new InvariantViolation(
        `attachment ${attachment} of ${session} holds ${held} tasks with a window of ${window}`,
      );
  }

  private aborted(connection: SimConnection, lease: string): void {
    const name = leaseName(lease);
    const heldLease = this.heldLeases.get(name);
    const history = this.named.get(name);
    if (!this.issued.has(lease))
      throw new InvariantViolation(`an abort of a lease that nobody was given (${name})`);
    if (heldLease?.session !== connection.session || this.sessionState(connection).connection !== connection)
      return;
    this.heldLeases.delete(name);
    const reason =
      !heldLease.connection?.open ||
      this.now - heldLease.listedAt <= this.cluster.lagMs ||
      this.mayPresumeLost(heldLease, shardOfLease(lease)) ||
      history?.name !== name ||
      history.scattered ||
      history.cancelRequested ||
      history.fields.maxRunMs > 0 ||
      history.workerResults.size > 0 ||
      heldLease.lease !== lease;
    if (!reason)
      throw new InvariantViolation(
        `the lease of ${name} was taken from ${connection.session} without a reason`,
      );
  }

  private settled({ lease, verdict, retryAfterMs }: SimSettlement, receivedAt: number): void {
    const { backoffInitialMs, backoffMaxMs } = this.options;
    const name = leaseName(lease);
    const history = this.named.get(name);
    if (receivedAt <= this.lostAt) return;
    if (verdict === 'completed') {
      if (this.done.has(name)) throw new InvariantViolation(`${name} was completed twice`);
      this.done.add(name);
      this.count('completed');
    }
    if (!history || history.scattered || history.name !== name) return;
    if (verdict === 'completed') {
      history.completed = true;
      if (history.cancelled) throw new InvariantViolation(`${name} was cancelled, and then completed`);
    } else if (verdict === 'failed' && history.redrivenAt < receivedAt) {
      history.failures++;
      const minBackoff = Math.min(history.fields.backoffMs || backoffInitialMs, backoffMaxMs) / 2;
      history.notBefore = receivedAt + (retryAfterMs || minBackoff);
    } else if (verdict === 'released' && history.redrivenAt < receivedAt)
      history.notBefore = receivedAt + retryAfterMs;
  }

  private cancelAnswered(
    { history, acked }: { history: TaskHistory; acked: boolean },
    outcome: CancelOutcome,
  ): void {
    const { fields, name } = history;
    const what = `${fields.to} ${fields.id} (${name})`;
    if (history.scattered) return;
    if (outcome === CancelOutcome.CANCELLED) {
      this.count('cancelled');
      if (history.completed) throw new InvariantViolation(`${what} was completed, and then cancelled`);
      history.cancelled = true;
      const heldLease = this.heldLeases.get(name);
      if (heldLease && this.isHolderHealthy(heldLease) && this.cluster.lagMs === 0) {
        throw new InvariantViolation(
          `${what} was cancelled, but its holder ${heldLease.session} was not notified`,
        );
      }
    } else if (outcome === CancelOutcome.TOO_LATE) {
      if (!this.mayHaveEnded(history))
        throw new InvariantViolation(`${what} can't be cancelled, and nothing has ended it`);
    } else if (
      outcome === CancelOutcome.NOT_FOUND &&
      acked &&
      // A suspended owner may respond before it learns that it was replaced.
      this.cluster.wasFaultFree(this.now - this.cluster.lagMs) &&
      !this.options.shortRetention &&
      !history.purgeRequested
    ) {
      throw new InvariantViolation(`${what} was acknowledged, and is not known`);
    }
  }

  /** Whether anything has happened that can end the task, or make it a dead letter. */
  private mayHaveEnded(history: TaskHistory): boolean {
    const { workerResults, cancelRequested, purgeRequested, fields } = history;
    const wasRequested = workerResults.size > 0 || cancelRequested || purgeRequested;
    return wasRequested || this.listened.has(fields.to) || this.mayBeDeadLettered(history);
  }

  private mayBeForgotten(history: TaskHistory): boolean {
    if (history.fields.repeat) return history.cancelRequested;
    return this.options.forgets === true && this.mayHaveEnded(history);
  }

  /** Whether the broker may have dead-lettered the task. */
  private mayBeDeadLettered({
    fields,
    rejected,
    deliveries,
    copy,
    expiry,
    damagedPacks,
  }: TaskHistory): boolean {
    const { maxAttempts, shortRetention } = this.options;
    return (
      shortRetention ||
      rejected ||
      damagedPacks.task.length > 0 ||
      expiry.first - this.cluster.skewMs <= this.now ||
      deliveries >= (copy ? 1 : fields.maxAttempts || maxAttempts)
    );
  }

  private resultSeen(result: Result, name: string): SeenResult {
    const history = this.historyOfResult(result);
    const { fields, results } = history;
    const what = `the result of ${fields.to} ${fields.id}`;
    const { outcome, finishedAtMs, payload } = result;
    let seen = results.get(name);
    const isDamaged = this.isDamagedResult(result);
    const mayDiffer = history.damagedPacks.result.length > 0;
    const same = (mayDiffer || seen?.outcome === Number(outcome)) && seen?.finishedAtMs === finishedAtMs;
    // If there are two such tasks, copies of their results may look the same but for the outcome.
    if (seen && !same && !history.scattered) throw new InvariantViolation(`${what} has changed`);
    if (!seen) results.set(name, (seen = { outcome, finishedAtMs, received: false }));
    const finished = new Set([...results.values()].map((each) => each.finishedAtMs));
    const distinct = [...results.keys()].filter((key) => !key.startsWith('copy')).length;
    if (Math.max(distinct, finished.size) > 1 + history.redrives && !history.scattered)
      throw new InvariantViolation(`${what} was sent ${results.size} times`);
    if (history.refused) throw new InvariantViolation(`${what} has come, and the task was refused`);
    if (isDamaged) return seen;
    if (outcome === Number(Outcome.succeeded)) {
      const text = Buffer.from(payload).toString();
      if (!history.workerResults.has(text))
        throw new InvariantViolation(`${what} is "${text}", which no worker has returned`);
      if (history.scattered) return seen;
      if (history.cancelled)
        throw new InvariantViolation(`${what} says that it succeeded, and it was cancelled`);
    } else if (history.completed && !history.scattered) {
      if (outcome === Number(Outcome.cancelled) || history.redrives === 0) {
        throw new InvariantViolation(`${what} says ${outcome}, and its completion was accepted`);
      }
    } else if (outcome === Number(Outcome.cancelled)) {
      if (!history.cancelRequested)
        throw new InvariantViolation(`${what} says that it was cancelled, which nobody asked for`);
    } else if (outcome === Number(Outcome.delivered)) {
      if (!this.listened.has(fields.to))
        throw new InvariantViolation(`${what} says that a listener has consumed it, and none has asked to`);
    } else if (!this.mayBeDeadLettered(history))
      throw new InvariantViolation(`${what} has outcome ${outcome} without a reason for dead-lettering`);
    return seen;
  }

  // Connections, lookups and faults

  ended(connection: SimConnection): void {
    this.options.trace(() => `${connection.client} ⊣ ${connection.broker}`);
    this.hellos.delete(connection);
    const sessionState = this.sessions.get(connection.session);
    if (sessionState?.connection === connection) sessionState.lostAt = this.now;
    for (const heldLease of this.heldLeases.values())
      if (heldLease.connection === connection) heldLease.connection = undefined;
  }

  /** Checks the result of looking up a task. */
  checkLookup(history: TaskHistory, lookup: LookupResult): void {
    const { fields, acked, purgeRequested } = history;
    const what = `${fields.to} ${fields.id} (${history.name})`;
    const state = lookup?.state;
    if (this.isKept(history) && !(lookup?.result && this.isDamagedResult(lookup.result))) {
      this.count('kept');
      const answer = lookup?.result && Buffer.from(lookup.result.payload).toString();
      const isExpected = history.cancelled
        ? lookup?.result?.outcome === Number(Outcome.cancelled)
        : history.workerResults.has(answer ?? '');
      if (!isExpected) throw new InvariantViolation(`the kept result of ${what} is ${answer ?? 'gone'}`);
    }
    if (state === undefined) {
      if (acked && !purgeRequested && !this.mayBeForgotten(history))
        throw new InvariantViolation(`${what} was acknowledged, and is not known`);
    } else if (history.refused) throw new InvariantViolation(`${what} was refused, and is there`);
    else if (!this.mayBe(history, state))
      throw new InvariantViolation(`${what} is ${nameOf(state)}, and nothing has led to it`);
    else if ((state === TaskState.FAILED || state === TaskState.EXPIRED) && this.keepsDeadLetter(history))
      throw new InvariantViolation(`${what} is ${nameOf(state)}, and its dead letter is gone`);
  }

  /** Whether the task must be a dead letter if it has failed or expired. */
  private keepsDeadLetter({ fields, purgeRequested, scattered, copy }: TaskHistory): boolean {
    const mayLeaveNone = copy || Boolean(fields.parent) || this.listened.has(fields.to);
    return !mayLeaveNone && !purgeRequested && !scattered && !this.options.shortRetention;
  }

  /** Whether the task has certainly ended, and its kept result must still be available. */
  private isKept({ fields, completed, cancelled, purgeRequested, scattered, copy }: TaskHistory): boolean {
    // Near a limit, a broker deletes the result of a sub-task that its parent no longer needs.
    const wanted = fields.keepResult && fields.requester !== '' && !copy && !fields.parent;
    return (
      wanted && (completed || cancelled) && !purgeRequested && !scattered && !this.options.shortRetention
    );
  }

  /** Whether the task can be in this state, after what has happened. */
  private mayBe(history: TaskHistory, state: TaskState): boolean {
    const { completed, cancelled, workerResults, cancelRequested, purgeRequested, copy, fields } = history;
    if (history.scattered) return true;
    switch (state) {
      case TaskState.QUEUED:
      case TaskState.DELAYED:
      case TaskState.RUNNING:
      case TaskState.SUSPENDED:
        return !completed && !cancelled;
      case TaskState.DEAD:
        return !completed && !cancelled && this.mayBeDeadLettered(history);
      case TaskState.SUCCEEDED:
        return !cancelled && workerResults.size > 0;
      case TaskState.CANCELLED:
        // Purged tasks are reported as cancelled, too.
        return !completed && (cancelRequested || purgeRequested || this.options.shortRetention);
      case TaskState.EXPIRED:
      case TaskState.FAILED:
        return !completed && !cancelled && (copy || this.mayBeDeadLettered(history));
      case TaskState.DELIVERED:
        return !completed && !cancelled && this.listened.has(fields.to);
      default:
        return this.mayHaveEnded(history);
    }
  }

  find(mailbox: string, id: string): TaskHistory {
    const history = this.histories.get(keyOf(mailbox, id));
    if (history) return history;
    const schedule = this.histories.get(keyOf(mailbox, scheduleOf(id)));
    if (schedule) return this.runOf(schedule, id);
    return this.copyOf(
      must(this.histories.get(keyOf('*', id)), `${mailbox} ${id} was not published`),
      mailbox,
    );
  }

  /** A broadcast must have reached every agent that was attached when it was acknowledged. */
  closeBroadcast({ id, expiry, reaches }: TaskHistory): void {
    if (expiry.first < Infinity || this.options.shortRetention) return;
    for (const mailbox of reaches) {
      const copy = this.histories.get(keyOf(mailbox, id));
      if (copy?.copied || copy?.name) continue;
      throw new InvariantViolation(`the broadcast ${id} was acknowledged, and has not reached ${mailbox}`);
    }
  }

  /** Checks all guarantees for a task after the simulation has converged. */
  close(history: TaskHistory, lookup: LookupResult): void {
    const { fields, results } = history;
    const what = `${fields.to} ${fields.id} (${history.name})`;
    this.checkLookup(history, lookup);
    const state = lookup?.state;
    if (state === undefined) {
      if (history.name !== '' && !history.purgeRequested && !this.mayBeForgotten(history))
        throw new InvariantViolation(`${what} was delivered, and is not known`);
      return;
    }
    if (fields.requester === '' || this.options.shortRetention || history.purgeRequested) return;
    // A result may have been copied to a listener that is gone.
    const copied = this.listened.has(`reply:${fields.requester}`);
    if (!copied && !history.mayLoseFailure && results.size === 0)
      throw new InvariantViolation(`${what} is ${nameOf(state)}, but its requester got no result`);
  }

  /**
   * Call when all recipients of earlier broadcasts have had time to reconnect. These are sent until {@link fannedOut}.
   */
  sessionsBack(): void {
    this.backAt = this.now;
    this.reachOnly(this.now);
  }

  /** Call when the broadcasts of a former process have reached all agents that stayed attached. */
  fannedOut(): void {
    if (this.backAt < Infinity) this.reachOnly(this.backAt);
    this.backAt = Infinity;
  }

  private reachOnly(since: number): void {
    const attached = new Set(this.attachedAgents(since));
    for (const history of this.histories.values()) {
      history.reaches = history.reaches.filter((mailbox) => attached.has(mailbox));
    }
  }

  /** The broker was restarted, and knows no attachments. */
  restarted(): void {
    this.fannedOut();
    for (const { attachments } of this.sessions.values()) attachments.clear();
    for (const heldLease of this.heldLeases.values()) heldLease.attachment = 0;
    // Deliveries whose leases were not written yet are unknown to the next owner.
    this.ownerChanged();
    for (const { open } of this.histories.values()) open.clear();
  }

  /** Call when a broker of a cluster has stopped. The others may still receive what it has sent. */
  left(broker: string): void {
    for (const [session, sessionState] of this.sessions)
      if (sessionState.broker === broker) this.clearAttachments(session, sessionState);
    for (const history of this.histories.values()) {
      for (const open of history.open) {
        if (!open.startsWith(`${broker} `)) continue;
        history.open.delete(open);
        history.tries++;
      }
    }
  }

  /** A shard has a new owner, which may not know all leases of the former one. */
  ownerChanged(): void {
    this.firsts.clear();
    // The results that a former owner has delivered count in no window.
    for (const heldLease of this.heldLeases.values()) if (heldLease.mailbox === '') heldLease.attachment = 0;
    for (const history of this.histories.values()) history.lastDelivery = 0;
  }

  /** Call when a shard is served again. Its owner only now gets the leases that were listed since the failure. */
  ownerRecovered(shard: number, failedAt: number): void {
    for (const heldLease of this.heldLeases.values())
      if (shardOfLease(heldLease.lease) === shard && heldLease.listedAt >= failedAt)
        heldLease.listedAt = this.now;
  }

  /** Call when the attached agents, and so the required recipients of broadcasts, are no longer known. */
  forgetRecipients(): void {
    for (const history of this.histories.values()) history.reaches = [];
  }

  /** These mailboxes have partitions, between which there is no order. */
  split(mailboxes: readonly string[]): void {
    for (const mailbox of mailboxes) this.unordered.add(mailbox);
  }

  /** These mailboxes move. Brokers learn of it one after the other. */
  scatter(mailboxes: readonly string[]): void {
    this.split(mailboxes);
    for (const mailbox of mailboxes) this.scattered.add(mailbox);
    for (const history of this.histories.values())
      history.scattered ||= this.scattered.has(history.fields.to);
  }

  /** Call when the log has lost acknowledged records, which voids the guarantees for everything so far. */
  lost(): void {
    this.ownerChanged();
    this.done.clear();
    this.lostAt = this.now;
    for (const lease of this.issued) this.voids.add(lease);
    for (const history of this.histories.values()) history.scattered = history.purgeRequested = true;
  }

  /**
   * Call before a backup is restored here. Whatever `source` has seen of a task may explain the task's state. Nothing
   * is required of a task before the caller marks it as acknowledged.
   */
  restoring(source: Ledger): void {
    const restored = new Map<TaskHistory, TaskHistory>();
    for (const mailbox of source.listened) this.listened.add(mailbox);
    for (const [key, history] of source.histories) {
      const { fields, copy, scattered, broadcast, deliveries, redrives, cancelRequested, damagedPacks } =
        history;
      const { receivedAt, lastReceivedAt } = broadcast ?? history;
      const known = Object.assign(new TaskHistory(fields, copy, scattered), {
        ...{ deliveries, redrives, cancelRequested, damagedPacks, isRestored: true, purgeRequested: true },
        // An export rounds times down to milliseconds.
        receivedAt: receivedAt - source.skewMs - 1,
        lastReceivedAt: lastReceivedAt + source.skewMs,
        rejected: source.mayBeDeadLettered(history),
        workerResults: new Set(history.workerResults),
      });
      this.histories.set(key, known);
      restored.set(history, known);
    }
    for (const [nonce, history] of source.byNonce) this.byNonce.set(nonce, restored.get(history)!);
    for (const payload of source.payloads) this.payloads.add(payload);
    for (const mailbox of source.fair) this.fair.add(mailbox);
  }

  /** Call when a dead letter is redriven. */
  redriving(history: TaskHistory): void {
    history.redrives++;
    history.redrivenAt = this.now;
    history.failures = 0;
    history.notBefore = 0;
    history.lastDelivery = 0;
  }

  /**
   * The tasks held by sessions that the broker has no reason to doubt, except those of dead clients that can't be
   * notified that their leases have ended.
   */
  *trustedLeases(): Generator<string> {
    for (const [name, { connection }] of this.heldLeases)
      if (connection?.open && !connection.isBlocked) yield name;
  }

  /** Valid leases that sessions hold. */
  *held(): Generator<{ readonly lease: Lease; readonly session: string }> {
    for (const { lease: text, session } of this.heldLeases.values()) {
      if (this.voids.has(text)) continue;
      const lease = new Lease();
      lease.read(leaseBytes(text), 0, LEASE_BYTES);
      yield { lease, session };
    }
  }

  // Helpers

  private get now(): number {
    return this.options.clock.now();
  }

  private sessionState(connection: SimConnection): SessionState {
    return must(this.sessions.get(connection.session), 'the broker says welcome first');
  }

  /** The history of a task that a broker holds in this mailbox. */
  historyOf(task: TaskFields, mailbox: string): TaskHistory {
    const nonce = Buffer.from(task.payload).toString().split(' ', 1)[0]!;
    const history = this.history(nonce);
    if (history.fields.repeat) return this.find(history.fields.to, task.id);
    if (history.fields.to !== '*') return history;
    return this.copyOf(history, mailbox);
  }

  private runOf({ fields, purgeRequested }: TaskHistory, id: string): TaskHistory {
    const run = new TaskHistory({ ...fields, id, repeat: undefined }, false, this.scattered.has(fields.to));
    run.purgeRequested = purgeRequested;
    run.tries = 1;
    this.histories.set(keyOf(fields.to, id), run);
    return run;
  }

  private copyOf(history: TaskHistory, mailbox: string): TaskHistory {
    const key = keyOf(mailbox, history.id);
    let copy = this.histories.get(key);
    if (!copy) {
      copy = new TaskHistory({ ...history.fields, to: mailbox }, true, history.scattered);
      copy.purgeRequested = history.purgeRequested;
      copy.receivedAt = history.receivedAt;
      // A backup may have the result of a copy that expired at its source, where no client saw the copy or the result.
      copy.rejected = history.isRestored && history.rejected;
      copy.broadcast = history;
      this.histories.set(key, copy);
    }
    return copy;
  }

  private historyOfResult({ to, taskId }: Result): TaskHistory {
    return this.find(to, taskId);
  }

  private count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }
}

function haveSameSerialKey(one: TaskHistory, other: TaskHistory): boolean {
  return (
    one !== other && one.fields.to === other.fields.to && one.fields.serialKey === other.fields.serialKey
  );
}

function shardOfLease(lease: string): number {
  return Number(leaseName(lease).split('/', 1)[0]);
}

function nameOf(state: TaskState): string {
  return Object.entries(TaskState).find(([, value]) => value === state)?.[0] ?? String(state);
}

function keyOf(to: string, id: string): string {
  return `${to}\n${id}`;
}

/** Returns `value`. @throws InvariantViolation if it is undefined. */
export function must<T>(value: T | undefined, invariant: string): T {
  if (value === undefined) throw new InvariantViolation(invariant);
  return value;
}

/** Whether the task was certainly not accepted. After UNAVAILABLE the outcome is unknown. */
function isDefinite({ code }: Refusal): boolean {
  return code !== 14;
}

/** INTERNAL means a bug in the broker. */
function refuseInternal(refused: readonly Refusal[]): void {
  for (const { code, message } of refused)
    if (code === 13) throw new InvariantViolation(`the broker fails: ${message}`);
}

function describe(op: ClientOp): string {
  switch (op.kind) {
    case 'hello':
      return `hello ${op.sessionId} [${op.inFlight.map(leaseName).join(' ')}]`;
    case 'attach':
      return `attach ${op.attachment} ${op.mailbox}${op.listener ? ' as listener' : ''} (${op.window})`;
    case 'publish':
      return `publish ${op.batch} [${op.nonces.join(' ')}]`;
    case 'settle':
      return `settle ${op.batch} [${op.items.map(({ lease, verdict }) => `${verdict} ${leaseName(lease)}`).join(', ')}]`;
    case 'write':
      return `write ${op.batch} ${leaseName(op.write.lease)} #${op.write.number} [${op.write.chunks.join()}] ${op.write.state ?? ''}${op.write.slot ? ` slot ${op.write.slot}` : ''}`;
    case 'cancel':
      return `cancel ${op.call} ${op.to} ${op.id}`;
    case 'inFlight':
      return `in flight [${op.leases.map(leaseName).join(' ')}]`;
    default:
      return op.kind;
  }
}

function describeEvent(event: Event): string {
  switch (event.kind) {
    case 'published':
      return `published ${event.ack.batch}${event.ack.refused.map(({ index, code, limit }) => ` -${index}:${code}${limit && ` (${limit})`}`).join('')}`;
    case 'settled':
      return `settled ${event.ack.batch}${event.ack.refused.map(({ index, code }) => ` -${index}:${code}`).join('')}`;
    case 'delivery': {
      const { name, delivery, attempt, task, result, attachment } = event.delivered;
      const what = task
        ? `${task.to} ${task.id} ${Buffer.from(task.payload).toString().split(' ', 1)[0]!}`
        : `result of ${result!.to} ${result!.taskId} (${result!.outcome})`;
      return `deliver ${what} to ${attachment}: ${name} delivery ${delivery} attempt ${attempt}`;
    }
    case 'control': {
      const { frame } = event;
      const parts: string[] = [];
      if (frame.welcome)
        parts.push(`welcome ${frame.welcome.sessionId}${frame.welcome.resumed ? ' again' : ''}`);
      for (const { lease, reason } of frame.abort)
        parts.push(`abort ${leaseName(leaseText(lease))}: ${reason}`);
      for (const { call, outcome } of frame.cancel) parts.push(`cancel ${call}: ${outcome}`);
      for (const { batch, refused } of frame.writeAck)
        parts.push(`written ${batch}${refused.map(({ code }) => ` -${code}`).join('')}`);
      if (frame.heartbeat) parts.push(`heartbeat ${frame.heartbeat.inFlight}`);
      if (frame.listInFlight) parts.push('list');
      if (frame.goAway) parts.push('go away');
      if (frame.attached.length > 0)
        parts.push(
          `attached ${frame.attached.map(({ attachment, refusal }) => `${attachment}${refusal ? '!' : ''}`).join(' ')}`,
        );
      return parts.join(' & ');
    }
  }
}
