import { Outcome } from '../../../src/core/shard/state.ts';
import { scheduleOf } from '../../../src/core/cron.ts';
import type { Clock } from '../../../src/std/clock.ts';
import { TaskState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { CancelOutcome } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { Refusal, ServerFrame, Welcome } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { Result } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { Lease, LEASE_BYTES } from '../../../src/wire/native/lease.ts';
import type { TaskFields } from '../../../src/wire/native/task.ts';
import type { Observer, SimConnection } from './connection.ts';
import type { Decision } from './decisions.ts';
import type { ClientFrame, Delivered, Event, Saying, Settling } from './frames.ts';
import { leaseBytes, leaseName, leaseText } from './frames.ts';

/** A violation of one of the broker's guarantees. */
export class Broken extends Error {
  override readonly name = 'InvariantViolation';
}

/** What a ledger must know about the cluster between clients and owners. */
export interface Between {
  /** Whether the lease was granted by an owner that had already been replaced. */
  isVoid(decision: Decision): boolean;
  /** Whether a healthy holder at this broker may have been considered lost since then. */
  mayDoubt(edge: string, shard: number, since: number): boolean;
  /** Whether there has been no fault anywhere since then. */
  wasCalm(since: number): boolean;
  /** The maximum delay between clients and owners, in milliseconds. */
  readonly lagMs: number;
  /** The largest difference between the clocks of brokers, in milliseconds. */
  readonly skewMs: number;
}

/** The result of looking up a task; `undefined` if the broker does not know it. */
export type Look = { readonly state: TaskState; readonly result: Result | undefined } | undefined;

/** A single broker, whose clients reach the owner directly. */
export const NOTHING_BETWEEN: Between = {
  isVoid: () => false,
  mayDoubt: () => false,
  wasCalm: () => true,
  lagMs: 0,
  skewMs: 0,
};

/** The operations that still count from a former connection, if its broker does not know of the later one. */
const COUNTS = new Set<Saying['kind']>(['publish', 'settle', 'cancel']);

export interface LedgerOptions {
  /** Whether the deduplication window is so small that it evicts ids. */
  readonly forgets?: boolean;
  readonly between?: Between;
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
export class Story {
  readonly fields: TaskFields;
  /** Whether it is a broadcast's copy for one mailbox. */
  readonly copy: boolean;
  /** How many batches contained it, and how many of them were refused for certain. */
  tries = 0;
  refusals = 0;
  /** When a broker first received it. */
  heardAt = Infinity;
  heardLastAt = -Infinity;
  /** How often brokers have received it, and how many acks have reported it as new. */
  receipts = 0;
  creations = 0;
  /** For a copy: its broadcast, which may be published again later. */
  broadcast: Story | undefined;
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
  readonly answers = new Set<string>();
  completed = false;
  rejected = false;
  cancelAsked = false;
  cancelled = false;
  purgeAsked = false;
  /** Whether the rules for its mailbox have changed, so that a repeated publish may have created another task. */
  scattered: boolean;
  revivals = 0;
  revivedAt = -Infinity;
  /** Whether a listener got a copy, which may have ended the task. */
  copied = false;
  /** For broadcasts: the mailboxes that must get a copy. */
  reaches: readonly string[] = [];
  readonly results = new Map<string, SeenResult>();

  constructor(fields: TaskFields, copy: boolean, scattered = false) {
    this.fields = fields;
    this.copy = copy;
    this.scattered = scattered;
  }

  /** Whether this may be its name in the log. */
  isCalled(name: string): boolean {
    return this.scattered || this.name === name;
  }

  get id(): string {
    return this.fields.id;
  }

  /** The earliest time at which it may be delivered; 0: at once. A broker counts the delay from when it accepts it. */
  get dueAt(): number {
    const { delayMs, notBeforeMs } = this.fields;
    return delayMs > 0 ? this.heardAt + delayMs : notBeforeMs;
  }

  /** The range of its possible deadlines, which depend on which publish was accepted. */
  get expiry(): { readonly first: number; readonly last: number } {
    const { ttlMs, deadlineMs } = this.fields;
    const { heardAt, heardLastAt } = this.broadcast ?? this;
    if (ttlMs > 0) return { first: heardAt + ttlMs, last: heardLastAt + ttlMs };
    return { first: deadlineMs || Infinity, last: deadlineMs || Infinity };
  }

  /** Whether every attempt to publish it was refused for certain. */
  get refused(): boolean {
    // After a change of the rules, a full broker may not find a task that another one has accepted.
    const unfound = this.scattered && this.acked;
    return this.tries > 0 && this.refusals === this.tries && !unfound;
  }
}

/** A lease that a session holds. */
interface Holding {
  readonly lease: string;
  readonly session: string;
  readonly mailbox: string;
  /** The attachment whose credit it uses; 0 if that attachment is gone. */
  attachment: number;
  readonly since: number;
  /** The session's connection, as long as the broker has no reason to doubt it. */
  connection: SimConnection | undefined;
  /** When the session last listed it. */
  listedAt: number;
}

/** An attachment of a session. */
interface Attached {
  readonly listener: boolean;
  readonly picky: boolean;
  window: number;
  /** The largest earlier window, which applies until the owner has learned of the change; `Infinity` if adaptive. */
  former: number;
  changedAt: number;
  readonly since: number;
}

/** A session, as far as the broker knows it. */
interface Known {
  /** The broker that it was last connected to. */
  broker: string;
  readonly attachments: Map<number, Attached>;
  /** By attachment, including those that are gone. */
  readonly mailboxes: Map<number, string>;
  /** Batches of settlements, and when each was first received. */
  readonly settles: Map<number, { readonly items: readonly Settling[]; readonly at: number }>;
  readonly publishes: Map<number, readonly string[]>;
  readonly cancels: Map<number, { story: Story; acked: boolean }>;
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
  readonly stories = new Map<string, Story>();
  private readonly byNonce = new Map<string, Story>();
  private readonly options: LedgerOptions;
  private readonly sessions = new Map<string, Known>();
  private readonly hellos = new Map<SimConnection, readonly Saying[]>();
  /** Who holds which task, by the name of the task in the log. */
  private readonly holdings = new Map<string, Holding>();
  /** Names of tasks and results that were completed. */
  private readonly done = new Set<string>();
  /** Attachments that have received something in the current frame. */
  private readonly crediting = new Set<number>();
  /** All leases that brokers have ever granted. */
  private readonly issued = new Set<string>();
  /** Tasks by their names in the log; for results, the tasks that they belong to. */
  private readonly named = new Map<string, Story>();
  /**
   * The order of first deliveries, by mailbox and priority: the highest before this moment, and now for each session.
   */
  private readonly firsts = new Map<
    string,
    { before: number; at: number; readonly last: Map<string, number> }
  >();
  /** Mailboxes that have had a listener. A copy to a listener may end a task and then get lost. */
  private readonly listened = new Set<string>();
  /** Mailboxes in which a task may be overtaken by a later one. */
  readonly unordered = new Set<string>();
  /** Mailboxes that have moved since the beginning. */
  private readonly scattered = new Set<string>();
  private backAt = Infinity;
  /** When the log last lost its tail. */
  private lostAt = -Infinity;
  /** The first violation, even if the broker caught the error. */
  broken: Error | undefined;
  readonly counts = new Map<string, number>();
  private readonly between: Between;
  /** Leases granted by a former owner, or whose records the log may have lost. */
  private readonly voids = new Set<string>();

  constructor(options: LedgerOptions) {
    this.options = options;
    this.between = options.between ?? NOTHING_BETWEEN;
  }

  // Publishers

  /** A publisher is about to send this task. */
  tries(fields: TaskFields, nonce: string): void {
    const key = keyOf(fields.to, fields.id === '' ? `?${nonce}` : fields.id);
    let story = this.stories.get(key);
    // What repeats can begin again after it was cancelled.
    const scattered = this.scattered.has(fields.to) || fields.repeat !== undefined;
    if (!story) this.stories.set(key, (story = new Story(fields, false, scattered)));
    this.byNonce.set(nonce, story);
    story.tries++;
  }

  story(nonce: string): Story {
    return must(this.byNonce.get(nonce), 'a task that nobody has published');
  }

  /** A task has reached a broker. */
  got(nonce: string): void {
    const story = this.story(nonce);
    story.heardAt = Math.min(story.heardAt, this.now);
    story.heardLastAt = this.now;
    story.receipts++;
  }

  /** A publisher has received the answer for this task. */
  answered(nonce: string, refusal: Refusal | undefined): void {
    const story = this.story(nonce);
    if (refusal) {
      if (isDefinite(refusal)) story.refusals++;
    } else this.acknowledged(story);
  }

  private created(story: Story): void {
    this.count('created');
    const mayRecur = story.scattered || this.options.forgets === true || story.heardAt <= this.lostAt;
    if (++story.creations > 1 && !mayRecur) throw new Broken(`${story.id} was acknowledged as new twice`);
  }

  private duplicate(story: Story): void {
    this.count('duplicates');
    if (story.receipts < 2)
      throw new Broken(`${story.id} was published once, and acknowledged as a duplicate`);
  }

  private acknowledged(story: Story): void {
    if (!story.acked) story.ackedAt = this.options.clock.now();
    story.acked = true;
    this.count('acked');
  }

  // Frames from clients

  opened(connection: SimConnection): void {
    this.hellos.set(connection, []);
  }

  heard(connection: SimConnection, frame: ClientFrame): void {
    this.guard(() => this.hear(connection, frame));
  }

  said(connection: SimConnection, events: readonly Event[]): void {
    this.guard(() => this.say(connection, events));
  }

  /** Brokers catch errors and turn them into responses, so the ledger records the first one itself. */
  private guard(run: () => void): void {
    try {
      run();
    } catch (error) {
      this.broken ??= error as Error;
      throw error;
    }
  }

  private hear(connection: SimConnection, frame: ClientFrame): void {
    if (connection.abandoned) this.belated(frame);
    const { trace } = this.options;
    trace(() => `${connection.client} → ${connection.broker}: ${frame.says.map(describe).join(', ')}`);
    // Counts even if the client never gets an answer.
    for (const saying of frame.says) {
      if (saying.kind === 'cancel') this.cancelled(saying).cancelAsked = true;
      if (saying.kind === 'publish') for (const nonce of saying.nonces) this.got(nonce);
    }
    const first = this.hellos.get(connection);
    if (connection.session === '' && first) {
      // The session is known only with the welcome.
      const says = [...first, ...frame.says];
      this.hellos.set(connection, says);
      this.takeEarly(says, frame.says);
      return;
    }
    const known = this.sessions.get(connection.session);
    if (!known) return;
    // What comes over a former connection is void.
    if (known.connection !== connection) return this.takeLate(connection.session, known, frame.says);
    for (const saying of frame.says) this.take(connection.session, known, saying);
  }

  private takeLate(session: string, known: Known, says: readonly Saying[]): void {
    if (this.between.lagMs === 0) return;
    for (const saying of says) if (COUNTS.has(saying.kind)) this.take(session, known, saying);
  }

  /**
   * A broker handles settlements and cancel calls at once. If the connection breaks before the welcome, it answers on
   * the next one.
   */
  private takeEarly(all: readonly Saying[], says: readonly Saying[]): void {
    const hello = all.find((saying) => saying.kind === 'hello');
    const known = hello && this.sessions.get(hello.sessionId);
    for (const saying of says) {
      if (known && (saying.kind === 'settle' || saying.kind === 'cancel'))
        this.take(hello.sessionId, known, saying);
      // A new session may complete what a former one of the same client was given.
      else if (saying.kind === 'settle') for (const item of saying.items) this.settling(item);
    }
  }

  /** The publisher has resent these tasks since, and may have seen them refused. */
  private belated({ says }: ClientFrame): void {
    for (const saying of says) {
      if (saying.kind !== 'publish') continue;
      for (const nonce of saying.nonces) this.story(nonce).tries++;
    }
  }

  private take(session: string, known: Known, saying: Saying): void {
    switch (saying.kind) {
      case 'attach': {
        const { attachment, mailbox, window, listener, picky } = saying;
        known.mailboxes.set(attachment, mailbox);
        if (listener) this.listened.add(mailbox);
        if (known.attachments.has(attachment)) {
          this.resized(known, attachment, window);
          return;
        }
        known.attachments.set(attachment, {
          listener,
          picky,
          window,
          former: window,
          changedAt: 0,
          since: this.now,
        });
        for (const holding of listener ? [] : this.holdings.values()) {
          if (holding.session === session && holding.attachment === 0 && holding.mailbox === mailbox)
            holding.attachment = attachment;
        }
        return;
      }
      case 'detach':
        known.attachments.delete(saying.attachment);
        for (const holding of this.holdings.values()) {
          if (holding.session === session && holding.attachment === saying.attachment) holding.attachment = 0;
        }
        return;
      case 'window':
        this.resized(known, saying.attachment, saying.window);
        return;
      case 'publish':
        known.publishes.set(saying.batch, saying.nonces);
        for (const nonce of saying.nonces) {
          const story = this.story(nonce);
          story.open.add(`${known.broker} ${session} ${saying.batch}`);
        }
        return;
      case 'settle':
        if (!known.settles.has(saying.batch))
          known.settles.set(saying.batch, { items: saying.items, at: this.now });
        for (const item of saying.items) this.settling(item);
        return;
      case 'cancel': {
        const story = this.cancelled(saying);
        known.cancels.set(saying.call, { story, acked: this.now - story.ackedAt >= this.between.lagMs });
        return;
      }
      case 'inFlight': {
        const listed = new Set(saying.leases);
        for (const [name, { session: holder, lease, since }] of this.holdings) {
          if (holder === session && since < known.listAskedAt && !listed.has(lease))
            this.holdings.delete(name);
        }
        return;
      }
      case 'goodbye':
        known.attachments.clear();
        for (const [name, holding] of this.holdings)
          if (holding.session === session) this.holdings.delete(name);
        return;
      default:
    }
  }

  private cancelled({ to, id }: { readonly to: string; readonly id: string }): Story {
    return must(this.stories.get(keyOf(to, id)), 'cancelled tasks are known');
  }

  private resized(known: Known, number: number, window: number): void {
    const attachment = known.attachments.get(number);
    if (!attachment || attachment.window === window) return;
    const before = attachment.window || Infinity;
    const recent = this.now - attachment.changedAt <= this.between.lagMs;
    attachment.former = recent ? Math.max(before, attachment.former) : before;
    attachment.window = window;
    attachment.changedAt = this.now;
  }

  private settling({ lease, verdict, text }: Settling): void {
    const name = leaseName(lease);
    const story = this.named.get(name);
    if (story?.isCalled(name) && verdict === 'completed') story.answers.add(text);
    if (story?.isCalled(name) && verdict === 'rejected') story.rejected = true;
    const holding = this.holdings.get(name);
    if (holding && (holding.lease === lease || verdict === 'completed')) this.holdings.delete(name);
  }

  // Frames from brokers

  private say(connection: SimConnection, events: readonly Event[]): void {
    this.options.trace(
      () => `${connection.client} ← ${connection.broker}: ${events.map(describeEvent).join(', ')}`,
    );
    for (const event of events) {
      if (event.kind === 'control') this.control(connection, event.frame);
      else if (connection.session === '') throw new Broken('the broker sent a frame before the welcome');
      else if (event.kind === 'delivery') this.delivered(connection, event.delivered);
      else if (event.kind === 'published') {
        const { batch, refused, durability } = event.ack;
        if (Number(durability) !== this.options.durability)
          throw new Broken(`an ack of durability ${durability}`);
        refuseInternal(refused);
        const nonces = this.known(connection).publishes.get(Number(batch));
        if (!nonces) throw new Broken(`an ack for batch ${batch}, which was not published`);
        nonces.forEach((nonce, index) => {
          const story = this.story(nonce);
          story.open.delete(`${connection.broker} ${connection.session} ${batch}`);
          if (!refused.some((refusal) => refusal.index === index)) this.accepted(story);
          // The task may still be accepted from another connection.
          else if (story.open.size > 0) story.tries++;
        });
        for (const index of event.ack.created) this.created(this.story(nonces[index]!));
        for (const index of event.ack.duplicates) this.duplicate(this.story(nonces[index]!));
      } else {
        const { batch, refused } = event.ack;
        refuseInternal(refused);
        const settle = this.known(connection).settles.get(Number(batch));
        if (!settle) throw new Broken(`an ack for settlement batch ${batch}, which was not sent`);
        settle.items.forEach((item, index) => {
          if (!refused.some((refusal) => refusal.index === index)) this.settled(item, settle.at);
        });
      }
    }
    this.checkCredits(connection);
  }

  private accepted(story: Story): void {
    // A repeated broadcast reaches those that it reached the first time.
    const since = story.heardAt - this.between.lagMs;
    if (story.fields.to === '*' && !story.acked && this.between.wasCalm(since))
      story.reaches = this.attachedAgents(since);
    this.acknowledged(story);
  }

  /** Mailboxes of agents that, since before this time, have an attachment that gets every broadcast. */
  attachedAgents(before: number): string[] {
    const names = new Set<string>();
    for (const { attachments, mailboxes, connection } of this.sessions.values()) {
      if (!connection?.open) continue;
      for (const [number, { since, picky }] of attachments) {
        const mailbox = mailboxes.get(number)!;
        if (since < before && !picky && !mailbox.includes(':')) names.add(mailbox);
      }
    }
    return [...names];
  }

  private control(connection: SimConnection, frame: ServerFrame): void {
    const { now } = this;
    if (frame.welcome) this.welcomed(connection, frame.welcome);
    const known = this.known(connection);
    for (const { lease } of frame.abort) this.aborted(connection, leaseText(lease));
    for (const { call, outcome } of frame.cancel) {
      const cancel = must(known.cancels.get(Number(call)), 'an answer to a cancel call that was not made');
      this.cancelAnswered(cancel, outcome);
    }
    for (const { attachment, refusal } of frame.attached) if (refusal) known.attachments.delete(attachment);
    if (frame.listInFlight) known.listAskedAt = now;
  }

  private welcomed(connection: SimConnection, welcome: Welcome): void {
    const says = must(this.hellos.get(connection), 'welcome is said once');
    this.hellos.delete(connection);
    const hello = must(
      says.find((saying) => saying.kind === 'hello'),
      'welcome answers hello',
    );
    connection.session = welcome.sessionId;
    if (welcome.resumed && welcome.sessionId !== hello.sessionId)
      throw new Broken('another session was resumed');
    let known = this.sessions.get(welcome.sessionId);
    if (!known) {
      known = {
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
      this.sessions.set(welcome.sessionId, known);
    }
    if (hello.incarnation <= known.incarnation) {
      // Another broker may not have heard of the later incarnation yet.
      if (connection.broker !== known.broker) return this.takeLate(welcome.sessionId, known, says);
      throw new Broken('an incarnation that was replaced is accepted');
    }
    // A session that has expired meanwhile has no attachments any more.
    const isLate = this.now - known.lostAt >= welcome.graceMs;
    if (isLate || connection.broker !== known.broker) this.unseat(welcome.sessionId, known);
    known.broker = connection.broker;
    known.lostAt = Infinity;
    known.incarnation = hello.incarnation;
    known.connection = connection;
    const listed = new Set(hello.inFlight);
    for (const [name, holding] of this.holdings) {
      if (holding.session !== welcome.sessionId) continue;
      if (welcome.resumed && listed.has(holding.lease)) {
        holding.connection = connection;
        holding.listedAt = this.now;
      } else this.holdings.delete(name);
    }
    for (const saying of says) this.take(welcome.sessionId, known, saying);
  }

  /** A broker that is new to the session, or was restarted, does not know its attachments. */
  private unseat(session: string, { attachments }: Known): void {
    attachments.clear();
    for (const holding of this.holdings.values()) if (holding.session === session) holding.attachment = 0;
  }

  private delivered(connection: SimConnection, delivered: Delivered): void {
    this.count(delivered.result ? 'results' : 'tasks');
    const known = this.known(connection);
    const attachment = known.attachments.get(delivered.attachment);
    const mailbox = must(known.mailboxes.get(delivered.attachment), 'deliveries name an attachment');
    const { task, result, lease, name } = delivered;
    this.issued.add(lease);
    if (lease === '') {
      if (attachment && !attachment.listener) throw new Broken('a worker got a copy without a lease');
      if (task) this.storyOf(task, mailbox).copied = true;
      if (result) this.resultSeen(result, `copy ${result.finishedAtMs}`).received = true;
      return;
    }
    if (task) {
      const { to, id } = this.storyOf(task, mailbox).fields;
      if (mailbox !== to) throw new Broken(`${to} ${id} (${name}) is delivered to ${mailbox}`);
    }
    if (result) {
      if (mailbox !== `reply:${result.requester}`)
        throw new Broken('a result was delivered to the wrong requester');
      this.named.set(name, this.storyOfResult(result));
      this.resultSeen(result, name).received = true;
    }
    // The session has moved to another connection, or the lease came from a former owner.
    if (known.connection !== connection || this.voids.has(lease)) return;
    const holding = this.holdings.get(name);
    // The broker may have voided a lease that was just reported. And a task that has run for too long may go to another
    // worker before its holder, at another broker, is notified.
    const late = this.between.lagMs > 0 && (task?.maxRunMs ?? 0) > 0;
    if (holding && !late && this.isSure(holding) && !this.mayDoubt(holding, delivered.shard)) {
      throw new Broken(
        `${name} is delivered to ${connection.session} while the healthy ${holding.session} holds it`,
      );
    }
    this.holdings.set(name, {
      lease,
      session: connection.session,
      // Results in a reply queue count for no attachment once theirs is removed.
      mailbox: result ? '' : mailbox,
      // When a link is renewed, the owner does not learn by which attachment they were delivered.
      attachment: result && this.between.lagMs > 0 ? 0 : delivered.attachment,
      since: this.now,
      connection,
      listedAt: 0,
    });
    this.crediting.add(delivered.attachment);
  }

  /** Whether the broker has no reason to doubt the holder, and has no frame pending for it. */
  private isSure({ connection, listedAt }: Holding): boolean {
    return connection?.open === true && !connection.congested && this.now - listedAt > this.between.lagMs;
  }

  private mayDoubt({ connection, since }: Holding, shard: number): boolean {
    return this.between.mayDoubt(connection!.broker, shard, since);
  }

  /** Checks a lease that an owner has granted. */
  gave(decision: Decision): void {
    this.guard(() => {
      const { name, task, mailbox } = decision;
      this.issued.add(decision.lease);
      if (this.between.isVoid(decision)) {
        this.voids.add(decision.lease);
        this.count('void');
        if (this.done.has(name)) this.count('void, and done');
        if (task) {
          const story = this.storyOf(task, mailbox);
          story.deliveries++;
          // The receiver may complete the task: any token that was ever issued is valid.
          if (story.name === '') story.name = name;
          this.named.set(name, story);
        }
        return;
      }
      if (this.done.has(name)) throw new Broken(`${name} was done, and is delivered again`);
      if (task) this.taskGiven(this.storyOf(task, mailbox), decision);
    });
  }

  private taskGiven(story: Story, decision: Decision): void {
    const { now } = this;
    const { maxAttempts } = this.options;
    const { fields, revivals, deliveries, scattered } = story;
    const { name, attempt, delivery, mailbox, session, order } = decision;
    const what = `${fields.to} ${fields.id} (${name})`;
    const first = story.name === '';
    if (!scattered) this.checkHistory(story, decision, what);
    if (story.refused) throw new Broken(`${what} was refused, and is delivered`);
    const revived = revivals > 0;
    const { skewMs } = this.between;
    const { last } = story.expiry;
    if (last + skewMs <= now && !revived)
      throw new Broken(`${what} is delivered ${now - last} ms after its deadline`);
    if (story.dueAt > now + skewMs && !revived) throw new Broken(`${what} is delivered before its time`);
    if (fields.repeat) throw new Broken(`${what} is a schedule, and is delivered itself`);
    const most = story.copy ? 1 : fields.maxAttempts || maxAttempts;
    if (attempt > most) throw new Broken(`${what} is delivered as attempt ${attempt} of ${most}`);
    if (attempt > deliveries + 1)
      throw new Broken(`${what} was delivered ${deliveries} times, and is delivered as attempt ${attempt}`);
    story.name = name;
    this.named.set(name, story);
    story.lastDelivery = delivery;
    story.deliveries++;
    if (!first || delivery > 1 || revived || story.dueAt > 0 || this.unordered.has(mailbox)) return;
    this.inOrder(what, `${mailbox} ${fields.priority || 2}`, session, order);
  }

  /** Checks that hold only while a task can't have been accepted twice. */
  private checkHistory(story: Story, { name, attempt, delivery }: Decision, what: string): void {
    const { cancelled, notBefore, failures, lastDelivery } = story;
    if (story.name !== '' && story.name !== name)
      throw new Broken(`${what} was accepted twice: it was ${story.name} before`);
    if (cancelled) throw new Broken(`${what} was cancelled, and is delivered`);
    if (notBefore > this.now + 1 + this.between.skewMs)
      throw new Broken(`${what} is delivered ${notBefore - this.now} ms before its back-off is over`);
    if (attempt <= failures)
      throw new Broken(`${what} has failed ${failures} times, and is delivered as attempt ${attempt}`);
    if (delivery <= lastDelivery)
      throw new Broken(`${what} is delivered as number ${delivery}, which was given before`);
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
      throw new Broken(`${what} is delivered after one that was accepted later`);
    }
    firsts.last.set(session, order);
  }

  /** An attachment that has just received something must not hold more than its window. */
  private checkCredits({ session }: SimConnection): void {
    for (const attachment of this.crediting) {
      const known = this.sessions.get(session);
      const attached = known?.attachments.get(attachment);
      // Each partition gets at least one task, whatever the window.
      const parted = this.scattered.has(known?.mailboxes.get(attachment) ?? '');
      if (attached && !parted) this.checkCredit(session, attachment, attached);
    }
    this.crediting.clear();
  }

  private checkCredit(session: string, attachment: number, attached: Attached): void {
    const window =
      this.now - attached.changedAt <= this.between.lagMs
        ? Math.max(attached.window, attached.former)
        : attached.window;
    if (window === 0) return;
    let held = 0;
    for (const holding of this.holdings.values()) {
      if (holding.session === session && holding.attachment === attachment && holding.connection?.open)
        held++;
    }
    if (held > window)
      throw new Broken(
        `attachment ${attachment} of ${session} holds ${held} tasks with a window of ${window}`,
      );
  }

  private aborted(connection: SimConnection, lease: string): void {
    const name = leaseName(lease);
    const holding = this.holdings.get(name);
    const story = this.named.get(name);
    if (!this.issued.has(lease)) throw new Broken(`an abort of a lease that nobody was given (${name})`);
    if (holding?.session !== connection.session || this.known(connection).connection !== connection) return;
    this.holdings.delete(name);
    const reason =
      !holding.connection?.open ||
      this.now - holding.listedAt <= this.between.lagMs ||
      this.mayDoubt(holding, shardOfLease(lease)) ||
      story?.name !== name ||
      story.scattered ||
      story.cancelAsked ||
      story.fields.maxRunMs > 0 ||
      story.answers.size > 0 ||
      holding.lease !== lease;
    if (!reason)
      throw new Broken(`the lease of ${name} was taken from ${connection.session} without a reason`);
  }

  private settled({ lease, verdict, retryAfterMs }: Settling, heardAt: number): void {
    const { backoffInitialMs, backoffMaxMs } = this.options;
    const name = leaseName(lease);
    const story = this.named.get(name);
    if (heardAt <= this.lostAt) return;
    if (verdict === 'completed') {
      if (this.done.has(name)) throw new Broken(`${name} was completed twice`);
      this.done.add(name);
      this.count('completed');
    }
    if (!story || story.scattered || story.name !== name) return;
    if (verdict === 'completed') {
      story.completed = true;
      if (story.cancelled) throw new Broken(`${name} was cancelled, and then completed`);
    } else if (verdict === 'failed' && story.revivedAt < heardAt) {
      story.failures++;
      const least = Math.min(story.fields.backoffMs || backoffInitialMs, backoffMaxMs) / 2;
      story.notBefore = heardAt + (retryAfterMs || least);
    } else if (verdict === 'released' && story.revivedAt < heardAt) story.notBefore = heardAt + retryAfterMs;
  }

  private cancelAnswered({ story, acked }: { story: Story; acked: boolean }, outcome: CancelOutcome): void {
    const { fields, name } = story;
    const what = `${fields.to} ${fields.id} (${name})`;
    if (story.scattered) return;
    if (outcome === CancelOutcome.CANCELLED) {
      this.count('cancelled');
      if (story.completed) throw new Broken(`${what} was completed, and then cancelled`);
      story.cancelled = true;
      const holding = this.holdings.get(name);
      if (holding && this.isSure(holding) && this.between.lagMs === 0) {
        throw new Broken(`${what} was cancelled, but its holder ${holding.session} was not notified`);
      }
    } else if (outcome === CancelOutcome.TOO_LATE) {
      if (!this.mayHaveEnded(story)) throw new Broken(`${what} can't be cancelled, and nothing has ended it`);
    } else if (
      outcome === CancelOutcome.NOT_FOUND &&
      acked &&
      // A suspended owner may respond before it learns that it was replaced.
      this.between.wasCalm(this.now - this.between.lagMs) &&
      !this.options.shortRetention &&
      !story.purgeAsked
    ) {
      throw new Broken(`${what} was acknowledged, and is not known`);
    }
  }

  /** Whether anything has happened that can end the task, or make it a dead letter. */
  private mayHaveEnded(story: Story): boolean {
    const { answers, cancelAsked, purgeAsked, fields } = story;
    const asked = answers.size > 0 || cancelAsked || purgeAsked;
    return asked || this.listened.has(fields.to) || this.mayHaveDied(story);
  }

  private mayBeForgotten(story: Story): boolean {
    if (story.fields.repeat) return story.cancelAsked;
    return this.options.forgets === true && this.mayHaveEnded(story);
  }

  /** Whether the broker may have dead-lettered the task. */
  private mayHaveDied({ fields, rejected, deliveries, copy, expiry }: Story): boolean {
    const { maxAttempts, shortRetention } = this.options;
    return (
      shortRetention ||
      rejected ||
      expiry.first - this.between.skewMs <= this.now ||
      deliveries >= (copy ? 1 : fields.maxAttempts || maxAttempts)
    );
  }

  private resultSeen(result: Result, name: string): SeenResult {
    const story = this.storyOfResult(result);
    const { fields, results } = story;
    const what = `the result of ${fields.to} ${fields.id}`;
    const { outcome, finishedAtMs, payload } = result;
    let seen = results.get(name);
    const same = seen?.outcome === Number(outcome) && seen.finishedAtMs === finishedAtMs;
    // If there are two such tasks, copies of their results may look the same but for the outcome.
    if (seen && !same && !story.scattered) throw new Broken(`${what} has changed`);
    if (!seen) results.set(name, (seen = { outcome, finishedAtMs, received: false }));
    const finished = new Set([...results.values()].map((each) => each.finishedAtMs));
    const distinct = [...results.keys()].filter((key) => !key.startsWith('copy')).length;
    if (Math.max(distinct, finished.size) > 1 + story.revivals && !story.scattered)
      throw new Broken(`${what} was sent ${results.size} times`);
    if (story.refused) throw new Broken(`${what} has come, and the task was refused`);
    if (outcome === Number(Outcome.succeeded)) {
      const text = Buffer.from(payload).toString();
      if (!story.answers.has(text)) throw new Broken(`${what} is "${text}", which no worker has returned`);
      if (story.scattered) return seen;
      if (story.cancelled) throw new Broken(`${what} says that it succeeded, and it was cancelled`);
    } else if (story.completed && !story.scattered) {
      if (outcome === Number(Outcome.cancelled) || story.revivals === 0) {
        throw new Broken(`${what} says ${outcome}, and its completion was accepted`);
      }
    } else if (outcome === Number(Outcome.cancelled)) {
      if (!story.cancelAsked) throw new Broken(`${what} says that it was cancelled, which nobody asked for`);
    } else if (!this.mayHaveDied(story))
      throw new Broken(`${what} has outcome ${outcome} without a reason for dead-lettering`);
    return seen;
  }

  // Connections, lookups and faults

  ended(connection: SimConnection): void {
    this.options.trace(() => `${connection.client} ⊣ ${connection.broker}`);
    this.hellos.delete(connection);
    const known = this.sessions.get(connection.session);
    if (known?.connection === connection) known.lostAt = this.now;
    for (const holding of this.holdings.values())
      if (holding.connection === connection) holding.connection = undefined;
  }

  /** Checks the result of looking up a task. */
  looked(story: Story, look: Look): void {
    const { fields, acked, purgeAsked } = story;
    const what = `${fields.to} ${fields.id} (${story.name})`;
    const state = look?.state;
    if (this.isKept(story)) {
      this.count('kept');
      const answer = look?.result && Buffer.from(look.result.payload).toString();
      const isRight = story.cancelled
        ? look?.result?.outcome === Number(Outcome.cancelled)
        : story.answers.has(answer ?? '');
      if (!isRight) throw new Broken(`the kept result of ${what} is ${answer ?? 'gone'}`);
    }
    if (state === undefined) {
      if (acked && !purgeAsked && !this.mayBeForgotten(story))
        throw new Broken(`${what} was acknowledged, and is not known`);
    } else if (story.refused) throw new Broken(`${what} was refused, and is there`);
    else if (!this.mayBe(story, state))
      throw new Broken(`${what} is ${nameOf(state)}, and nothing has led to it`);
  }

  /** Whether the task has certainly ended, and its kept result must still be available. */
  private isKept({ fields, completed, cancelled, purgeAsked, scattered, copy }: Story): boolean {
    const wanted = fields.keepResult && fields.requester !== '' && !copy;
    return wanted && (completed || cancelled) && !purgeAsked && !scattered && !this.options.shortRetention;
  }

  /** Whether the task can be in this state, after what has happened. */
  private mayBe(story: Story, state: TaskState): boolean {
    const { completed, cancelled, answers, cancelAsked, purgeAsked, copy, fields } = story;
    if (story.scattered) return true;
    switch (state) {
      case TaskState.QUEUED:
      case TaskState.DELAYED:
      case TaskState.RUNNING:
        return !completed && !cancelled;
      case TaskState.DEAD:
        return !completed && !cancelled && this.mayHaveDied(story);
      case TaskState.SUCCEEDED:
        return !cancelled && answers.size > 0;
      case TaskState.CANCELLED:
        // Purged tasks are reported as cancelled, too.
        return !completed && (cancelAsked || purgeAsked || this.options.shortRetention);
      case TaskState.EXPIRED:
      case TaskState.FAILED:
        return !completed && !cancelled && (copy || this.mayHaveDied(story));
      case TaskState.DELIVERED:
        return !completed && !cancelled && this.listened.has(fields.to);
      default:
        return this.mayHaveEnded(story);
    }
  }

  find(mailbox: string, id: string): Story {
    const story = this.stories.get(keyOf(mailbox, id));
    if (story) return story;
    const schedule = this.stories.get(keyOf(mailbox, scheduleOf(id)));
    if (schedule) return this.runOf(schedule, id);
    return this.copyOf(must(this.stories.get(keyOf('*', id)), `${mailbox} ${id} was not published`), mailbox);
  }

  /** A broadcast must have reached everybody who was attached when it was acknowledged. */
  closeBroadcast({ id, expiry, reaches }: Story): void {
    if (expiry.first < Infinity || this.options.shortRetention) return;
    for (const mailbox of reaches) {
      const copy = this.stories.get(keyOf(mailbox, id));
      if (copy?.copied || copy?.name) continue;
      throw new Broken(`the broadcast ${id} was acknowledged, and has not reached ${mailbox}`);
    }
  }

  /** Checks all guarantees for a task after the simulation has converged. */
  close(story: Story, look: Look): void {
    const { fields, results } = story;
    const what = `${fields.to} ${fields.id} (${story.name})`;
    this.looked(story, look);
    const state = look?.state;
    if (state === undefined) {
      if (story.name !== '' && !story.purgeAsked && !this.mayBeForgotten(story))
        throw new Broken(`${what} was delivered, and is not known`);
      return;
    }
    if (fields.requester === '' || this.options.shortRetention || story.purgeAsked) return;
    // A broker may forget how a task ended, and a result may have been copied to a listener that is gone.
    const copied =
      this.listened.has(`reply:${fields.requester}`) ||
      state === TaskState.DELIVERED ||
      (state === TaskState.FINISHED && this.listened.has(fields.to));
    if (!copied && results.size === 0)
      throw new Broken(`${what} is ${nameOf(state)}, but its requester got no result`);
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
    for (const story of this.stories.values()) {
      story.reaches = story.reaches.filter((mailbox) => attached.has(mailbox));
    }
  }

  /** The broker was restarted, and knows no attachments. */
  restarted(): void {
    this.fannedOut();
    for (const { attachments } of this.sessions.values()) attachments.clear();
    for (const holding of this.holdings.values()) holding.attachment = 0;
    // Nobody knows about deliveries whose leases were not written yet.
    this.forgot();
    for (const { open } of this.stories.values()) open.clear();
  }

  /** Call when a broker of a cluster has stopped. The others may still receive what it has sent. */
  left(broker: string): void {
    for (const [session, known] of this.sessions) if (known.broker === broker) this.unseat(session, known);
    for (const story of this.stories.values()) {
      for (const open of story.open) {
        if (!open.startsWith(`${broker} `)) continue;
        story.open.delete(open);
        story.tries++;
      }
    }
  }

  /** A shard has a new owner, which may not know all leases of the former one. */
  forgot(): void {
    this.firsts.clear();
    for (const story of this.stories.values()) story.lastDelivery = 0;
  }

  /** Call when it is no longer known who was attached, and so whom broadcasts must reach. */
  unsettled(): void {
    for (const story of this.stories.values()) story.reaches = [];
  }

  /** These mailboxes move. Brokers learn of it one after the other. */
  scatter(mailboxes: readonly string[]): void {
    for (const mailbox of mailboxes) {
      this.scattered.add(mailbox);
      this.unordered.add(mailbox);
    }
    for (const story of this.stories.values()) story.scattered ||= this.scattered.has(story.fields.to);
  }

  /** Call when the log has lost acknowledged records, which voids the guarantees for everything so far. */
  lost(): void {
    this.forgot();
    this.done.clear();
    this.lostAt = this.now;
    for (const lease of this.issued) this.voids.add(lease);
    for (const story of this.stories.values()) story.scattered = story.purgeAsked = true;
  }

  /** Call when a dead letter is redriven. */
  reviving(story: Story): void {
    story.revivals++;
    story.revivedAt = this.now;
    story.failures = 0;
    story.notBefore = 0;
    story.lastDelivery = 0;
  }

  /**
   * The tasks held by sessions that the broker has no reason to doubt, except those of dead clients that can't be
   * notified that their leases have ended.
   */
  *sound(): Generator<string> {
    for (const [name, { connection }] of this.holdings)
      if (connection?.open && !connection.clogged) yield name;
  }

  /** Valid leases that sessions hold. */
  *held(): Generator<{ readonly lease: Lease; readonly session: string }> {
    for (const { lease: text, session } of this.holdings.values()) {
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

  private known(connection: SimConnection): Known {
    return must(this.sessions.get(connection.session), 'the broker says welcome first');
  }

  private storyOf(task: TaskFields, mailbox: string): Story {
    const nonce = Buffer.from(task.payload).toString().split(' ', 1)[0]!;
    const story = this.story(nonce);
    if (story.fields.repeat) return this.find(story.fields.to, task.id);
    if (story.fields.to !== '*') return story;
    return this.copyOf(story, mailbox);
  }

  private runOf({ fields, purgeAsked }: Story, id: string): Story {
    const run = new Story({ ...fields, id, repeat: undefined }, false, this.scattered.has(fields.to));
    run.purgeAsked = purgeAsked;
    run.tries = 1;
    this.stories.set(keyOf(fields.to, id), run);
    return run;
  }

  private copyOf(story: Story, mailbox: string): Story {
    const key = keyOf(mailbox, story.id);
    let copy = this.stories.get(key);
    if (!copy) {
      copy = new Story({ ...story.fields, to: mailbox }, true, story.scattered);
      copy.purgeAsked = story.purgeAsked;
      copy.heardAt = story.heardAt;
      copy.broadcast = story;
      this.stories.set(key, copy);
    }
    return copy;
  }

  private storyOfResult({ to, taskId }: Result): Story {
    return this.find(to, taskId);
  }

  private count(what: string): void {
    this.counts.set(what, (this.counts.get(what) ?? 0) + 1);
  }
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
export function must<T>(value: T | undefined, promise: string): T {
  if (value === undefined) throw new Broken(promise);
  return value;
}

/** Whether the task was certainly not accepted. After UNAVAILABLE the outcome is unknown. */
function isDefinite({ code }: Refusal): boolean {
  return code !== 14;
}

/** INTERNAL means a bug in the broker. */
function refuseInternal(refused: readonly Refusal[]): void {
  for (const { code, message } of refused) if (code === 13) throw new Broken(`the broker fails: ${message}`);
}

function describe(saying: Saying): string {
  switch (saying.kind) {
    case 'hello':
      return `hello ${saying.sessionId} [${saying.inFlight.map(leaseName).join(' ')}]`;
    case 'attach':
      return `attach ${saying.attachment} ${saying.mailbox}${saying.listener ? ' as listener' : ''} (${saying.window})`;
    case 'publish':
      return `publish ${saying.batch} [${saying.nonces.join(' ')}]`;
    case 'settle':
      return `settle ${saying.batch} [${saying.items.map(({ lease, verdict }) => `${verdict} ${leaseName(lease)}`).join(', ')}]`;
    case 'cancel':
      return `cancel ${saying.call} ${saying.to} ${saying.id}`;
    case 'inFlight':
      return `in flight [${saying.leases.map(leaseName).join(' ')}]`;
    default:
      return saying.kind;
  }
}

function describeEvent(event: Event): string {
  switch (event.kind) {
    case 'published':
      return `published ${event.ack.batch}${event.ack.refused.map(({ index, code }) => ` -${index}:${code}`).join('')}`;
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
