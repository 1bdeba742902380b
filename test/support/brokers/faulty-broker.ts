import type { DescMessage, MessageInitShape, MessageShape } from '@bufbuild/protobuf';
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import type { Link, LinkEvents } from '../../../src/client/connection/link.ts';
import type { ErrorCode } from '../../../src/std/errors.ts';
import { ERRORS, HubError, retryable } from '../../../src/std/errors.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-level.ts';
import { TaskState } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { Attach, ClientFrame, Hello, Settlement } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import {
  CancelOutcome,
  Durability,
  RefusalSchema,
  ServerFrameSchema,
} from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { Task } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { Outcome } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { errorOfRefusal } from '../../../src/wire/native/status.ts';
import { FakeBroker, FakeLink, leaseNo } from './fake-broker.ts';
import { SeededRandom } from '../random.ts';

type ServerFrameInit = MessageInitShape<typeof ServerFrameSchema>;

interface Rejection {
  readonly code: number;
  readonly message: string;
  readonly retryAfterMs?: number;
}

const CODES = Object.keys(ERRORS) as ErrorCode[];
const GRACE_MS = 10_000;
/** The window of an adaptive attachment. */
const ADAPTIVE = 20;

/** A task, or the result of one. */
interface Item {
  readonly mailbox: string;
  readonly body: Task;
  readonly isResult: boolean;
  /** The outcome; undefined while it is unfinished. */
  outcome: Outcome | undefined;
  /** For a result: the outcome and the payload. */
  ended: Outcome;
  answer: Uint8Array<ArrayBuffer>;
  attempts: number;
  notBefore: number;
  finishedAtMs: number;
  lease: string | undefined;
}

interface Session {
  readonly id: string;
  readonly attachments: Map<number, Attach>;
  /** The held items by lease, each with its attachment. */
  readonly leases: Map<string, { readonly item: Item; readonly attachment: number }>;
  link: FaultyLink;
  welcomedAt: number;
  mismatches: number;
}

/** A connection with latency, which delivers nothing once it is broken. */
class FaultyLink extends FakeLink {
  readonly latency: number;
  readonly broker: FaultyBroker;
  broken = false;
  /** Whether the connection is open but drops all frames. */
  silent = false;
  private readonly buffered: ServerFrameInit[] = [];

  constructor(address: string, events: LinkEvents, broker: FaultyBroker) {
    super(address, events, (frame) => {
      broker.checkFrame(frame);
      this.later(() => broker.handleFrame(frame, this));
    });
    this.broker = broker;
    this.latency = broker.random.chance(0.5) ? 1 : broker.random.below(300);
  }

  get isClosed(): boolean {
    return this.destroyed || this.broken;
  }

  later(run: () => void): void {
    this.broker.clock.after(this.latency, () => {
      if (!this.isClosed && !this.silent) run();
    });
  }

  /** Sends all responses of one tick as one frame. */
  respond(frame: ServerFrameInit): void {
    this.buffered.push(frame);
    if (this.buffered.length > 1) return;
    this.broker.clock.soon(() => {
      const parts = this.buffered
        .splice(0)
        .map((one) => toBinary(ServerFrameSchema, create(ServerFrameSchema, one)));
      // Concatenated protobuf messages parse as one.
      const frame = fromBinary(ServerFrameSchema, Buffer.concat(parts));
      this.later(() => this.send(frame));
    });
  }

  override break(error: HubError): void {
    if (this.isClosed) return;
    this.broken = true;
    super.break(error);
  }

  override call<I extends DescMessage, O extends DescMessage>(
    method: { readonly name: string; readonly output: O },
    request: MessageShape<I>,
    timeoutMs = 0,
  ): Promise<MessageShape<O>> {
    if (this.destroyed) return super.call(method, request);
    return new Promise((resolve, reject) => {
      const late = this.broker.clock.after(timeoutMs, () => reject(new HubError('deadline', 'no answer')));
      this.later(() => {
        late.cancel();
        const no = this.broker.refusal();
        if (no) return reject(errorOfRefusal(create(RefusalSchema, no)));
        const answer = this.broker.handleCall(method.name, request as { taskId?: string });
        if (answer === undefined) reject(new HubError('not_found', 'no such task'));
        else resolve(create(method.output, answer as MessageInitShape<O>));
      });
    });
  }
}

/**
 * A broker model with random faults: it refuses, delays, goes silent, redirects clients, and forgets sessions. It
 * records protocol violations by the client.
 */
export class FaultyBroker extends FakeBroker {
  readonly random: SeededRandom;
  readonly faults: string[] = [];
  /** The probability of a fault, from 0 to 1. */
  faultProbability = 0;
  private readonly items: Item[] = [];
  private readonly sessions = new Map<string, Session>();
  private readonly known = new Map<string, Item>();
  /** The batch in which the client has settled each lease. */
  private readonly settledBy = new Map<string, bigint>();
  /** Leases whose settlement was refused, so that another one may follow. */
  private readonly refused = new Set<string>();
  /** Leases that the client knows to be lost. */
  private readonly lost = new Set<string>();
  private leaseCount = 0;
  private sessionCount = 0;

  constructor(seed: number) {
    super();
    this.random = new SeededRandom(seed);
  }

  override open(address: string, events: LinkEvents): Link {
    const link = new FaultyLink(address, events, this);
    this.links.push(link);
    if (this.shouldFail() || (address !== 'broker:1' && this.random.chance(0.5)))
      link.later(() => link.break(new HubError('unavailable', 'nobody listens here')));
    return link;
  }

  /** Injects one random broker or network fault. */
  injectFault(): void {
    const { random } = this;
    const link = this.links.at(-1) as FaultyLink | undefined;
    if (link === undefined || link.isClosed) return;
    const what = random.below(9);
    if (what < 2) link.break(new HubError('unavailable', 'cut'));
    else if (what === 2) {
      link.writable = false;
      this.clock.after(random.below(12_000), () => {
        if (!link.isClosed) link.drain();
      });
    } else if (what === 3) {
      for (const { id } of this.sessions.values()) this.forget(id);
      link.break(new HubError('unavailable', 'the broker was restarted'));
    } else if (what === 4) link.break(new HubError('aborted', 'resumed by a later connection'));
    else if (what === 5) link.respond({ listInFlight: true });
    else if (what === 6) link.silent = true;
    else {
      const draining = random.chance(0.5);
      const address = random.chance(0.5) ? '' : `broker:${1 + random.below(3)}`;
      const deadlineMs = random.below(10_000);
      link.respond({ goAway: { reason: 'a mood', address, deadlineMs, draining } });
      if (deadlineMs > 0)
        this.clock.after(deadlineMs, () => link.break(new HubError('unavailable', 'stopped')));
    }
  }

  refusal(): Rejection | undefined {
    if (!this.shouldFail()) return undefined;
    const { random } = this;
    const code = CODES[random.below(CODES.length)]!;
    const retryAfterMs = random.chance(0.5) ? 0 : 1 + random.below(3_000);
    return { code: ERRORS[code].grpc, message: `a mood: ${code}`, retryAfterMs };
  }

  handleCall(method: string, { taskId = '' }: { taskId?: string }): object | undefined {
    if (method === 'ListTasks') return {};
    const item = this.known.get(taskId);
    if (method === 'CancelTask') return { outcome: this.cancel(item) };
    if (item === undefined) return undefined;
    const state = item.outcome === undefined ? TaskState.QUEUED : TaskState.FINISHED;
    return { task: { id: taskId, mailbox: item.mailbox, state } };
  }

  /** Checks a frame as it leaves the client. */
  checkFrame({ settle }: ClientFrame): void {
    for (const { batch, settlements } of settle) {
      for (const { lease, verdict } of settlements) {
        const key = keyOf(lease);
        const before = this.settledBy.get(key);
        this.settledBy.set(key, batch);
        if (before === batch || this.refused.has(key)) continue;
        if (before !== undefined) this.faults.push(`${verdict.case}, though it was settled before`);
        // A task's first completion counts, whichever session holds the lease. A plain release reports that work
        // stopped.
        const isDelayed = verdict.case === 'released' && verdict.value.afterMs > 0;
        if (this.lost.has(key) && (verdict.case === 'failed' || isDelayed))
          this.faults.push(`${verdict.case}, though its lease was lost`);
      }
    }
  }

  handleFrame(frame: ClientFrame, link: FaultyLink): void {
    if (link.silent) return;
    if (frame.hello) this.welcomed(frame.hello, frame.attach, link);
    const session = [...this.sessions.values()].find((one) => one.link === link);
    if (session === undefined) return;
    for (const attach of frame.attach) this.attached(session, attach, link);
    for (const { attachment } of frame.detach) session.attachments.delete(attachment);
    for (const { batch, tasks } of frame.publish) {
      const refused = tasks.flatMap((task, index) => {
        const no = this.refusal();
        if (no) return [{ ...no, index }];
        this.accept(task);
        return [];
      });
      const ack = { publishAck: [{ batch, durability: Durability.SYNCED, refused }] };
      this.clock.after(this.shouldFail() ? this.random.below(40_000) : 0, () => link.respond(ack));
    }
    for (const { batch, settlements } of frame.settle) {
      const refused = settlements.flatMap((settlement, index) => {
        const no = this.settled(session, settlement);
        return no ? [{ ...no, index }] : [];
      });
      link.respond({ settleAck: [{ batch, refused }] });
    }
    for (const { lease, percent } of frame.progress) {
      const item = session.leases.get(keyOf(lease))?.item;
      if (item === undefined) continue;
      const { id: taskId, requester } = item.body;
      link.respond({ progress: [{ taskId, to: item.mailbox, requester, percent }] });
    }
    for (const { call, taskId } of frame.cancel) {
      const refusal = this.refusal();
      if (refusal) link.respond({ cancel: [{ call, refusal }] });
      else link.respond({ cancel: [{ call, outcome: this.cancel(this.known.get(taskId)) }] });
    }
    for (const { attachment, window } of frame.window) {
      const attach = session.attachments.get(attachment);
      if (attach) attach.window = window;
    }
    if (frame.heartbeat) {
      const { inFlight } = frame.heartbeat;
      session.mismatches = inFlight === session.leases.size ? 0 : session.mismatches + 1;
      link.respond({ heartbeat: frame.heartbeat, listInFlight: session.mismatches >= 2 });
    }
    if (frame.inFlight) this.compare(session, frame.inFlight.leases, link);
    if (frame.goodbye) {
      this.forget(session.id);
      link.later(() => link.break(new HubError('unavailable', 'goodbye')));
    }
    this.deliver();
  }

  /** Delivers waiting tasks and results to attachments with free credit. */
  deliver(): void {
    const now = this.clock.now();
    for (const { id, link, welcomedAt } of this.sessions.values())
      if (link.isClosed && welcomedAt + GRACE_MS < now) this.forget(id);
    for (const item of this.items) {
      if (item.lease !== undefined || item.outcome !== undefined || item.notBefore > now) continue;
      const bindings = [...this.sessions.values()].flatMap((session) =>
        [...session.attachments.values()]
          .filter(({ mailbox, listener }) => mailbox === item.mailbox && !listener)
          .filter(({ attachment, window }) => held(session, attachment) < (window || ADAPTIVE))
          .map(({ attachment }) => ({ session, attachment })),
      );
      const binding = bindings[this.random.below(bindings.length)];
      if (binding === undefined || binding.session.link.isClosed) continue;
      const { attachment, session } = binding;
      const { link } = session;
      const lease = leaseNo(++this.leaseCount);
      item.lease = keyOf(lease);
      item.attempts++;
      session.leases.set(item.lease, { item, attachment });
      const { attempts: attempt, body, mailbox } = item;
      const content = item.isResult
        ? {
            result: {
              taskId: body.id,
              to: body.to,
              requester: body.requester,
              outcome: item.ended,
              payload: item.answer,
              finishedAtMs: BigInt(item.finishedAtMs),
            },
          }
        : { task: body };
      link.respond({ delivery: [{ attachment, lease, attempt, ...content }] });
      for (const [number, { listener, mailbox: attachedMailbox }] of session.attachments)
        if (listener && attachedMailbox === mailbox)
          link.respond({ delivery: [{ attachment: number, ...content }] });
    }
  }

  /** The leases that a session holds, as this broker knows them. */
  get inFlight(): number {
    return [...this.sessions.values()].reduce((sum, { leases }) => sum + leases.size, 0);
  }

  hasTask(taskId: string): boolean {
    return this.known.has(taskId);
  }

  hasSucceeded(taskId: string): boolean {
    return this.known.get(taskId)?.outcome === Outcome.SUCCEEDED;
  }

  private shouldFail(): boolean {
    return this.faultProbability > 0 && this.random.chance(this.faultProbability);
  }

  private welcomed(hello: Hello, attaches: readonly Attach[], link: FaultyLink): void {
    const former = this.sessions.get(hello.sessionId);
    const session: Session = former ?? {
      id: `s${++this.sessionCount}`,
      attachments: new Map(),
      leases: new Map(),
      link,
      welcomedAt: 0,
      mismatches: 0,
    };
    session.link = link;
    session.welcomedAt = this.clock.now();
    this.sessions.set(session.id, session);
    const listed = new Set(attaches.map(({ attachment }) => attachment));
    for (const number of session.attachments.keys())
      if (!listed.has(number)) session.attachments.delete(number);
    const welcome = {
      sessionId: session.id,
      resumed: former !== undefined,
      heartbeatMs: 3000,
      graceMs: GRACE_MS,
      level: FEATURE_LEVEL,
    };
    link.respond({ welcome: { ...welcome, limits: this.limits } });
    if (former) this.compare(session, hello.inFlight, link);
  }

  /** Reconciles leases: requeues those that the client does not list, and aborts those that it has lost. */
  private compare(session: Session, leases: readonly Uint8Array[], link: FaultyLink): void {
    const listed = new Set(leases.map(keyOf));
    for (const [lease, { item }] of session.leases) {
      if (listed.has(lease)) continue;
      session.leases.delete(lease);
      item.lease = undefined;
    }
    for (const lease of leases) if (!session.leases.has(keyOf(lease))) this.abort(lease, link);
  }

  private abort(lease: Uint8Array, link: FaultyLink): void {
    link.respond({ abort: [{ lease, reason: 'a mood' }] });
    // Buffered responses may still be sent.
    this.clock.soon(() =>
      link.later(() => {
        if (link.writable) this.clock.soon(() => this.lost.add(keyOf(lease)));
      }),
    );
  }

  private attached(session: Session, attach: Attach, link: FaultyLink): void {
    const { attachment } = attach;
    const refusal = this.refusal();
    if (refusal) session.attachments.delete(attachment);
    else session.attachments.set(attachment, attach);
    link.respond({ attached: [refusal ? { attachment, refusal } : { attachment }] });
  }

  private accept(task: Task): void {
    if (this.known.has(task.id)) return;
    const item = this.add(task.to, task, false);
    this.known.set(task.id, item);
  }

  private add(mailbox: string, body: Task, isResult: boolean): Item {
    const item: Item = {
      mailbox,
      body,
      isResult,
      outcome: undefined,
      ended: Outcome.UNSPECIFIED,
      answer: new Uint8Array(),
      attempts: 0,
      notBefore: 0,
      finishedAtMs: 0,
      lease: undefined,
    };
    this.items.push(item);
    return item;
  }

  private settled(session: Session, { lease, verdict }: Settlement): Rejection | undefined {
    const key = keyOf(lease);
    const held = session.leases.get(key);
    if (held === undefined) return { code: ERRORS.precondition.grpc, message: 'too late' };
    const no = this.refusal();
    const { item } = held;
    if (no) {
      this.refused.add(key);
      // Only these leave the lease as it is, and the client tries again.
      if (retryable(errorOfRefusal(create(RefusalSchema, no)))) return no;
      session.leases.delete(key);
      item.lease = undefined;
      return no;
    }
    session.leases.delete(key);
    item.lease = undefined;
    if (verdict.case === 'released') item.notBefore = this.clock.now() + verdict.value.afterMs;
    else if (verdict.case === 'failed' && verdict.value.retryable && (item.isResult || item.attempts < 5))
      item.notBefore = this.clock.now() + verdict.value.retryAfterMs;
    else if (verdict.case === 'failed') this.end(item, Outcome.FAILED);
    else this.end(item, Outcome.SUCCEEDED, verdict.value?.payload);
    return undefined;
  }

  private cancel(item: Item | undefined): CancelOutcome {
    if (item === undefined) return CancelOutcome.NOT_FOUND;
    if (item.outcome !== undefined) return CancelOutcome.TOO_LATE;
    for (const { leases, link } of this.sessions.values()) {
      if (item.lease === undefined || !leases.delete(item.lease)) continue;
      if (!link.isClosed) this.abort(Buffer.from(item.lease, 'latin1'), link);
    }
    this.end(item, Outcome.CANCELLED);
    return CancelOutcome.CANCELLED;
  }

  private end(item: Item, outcome: Outcome, answer: Uint8Array = new Uint8Array()): void {
    item.outcome = outcome;
    item.lease = undefined;
    const { body } = item;
    if (item.isResult || body.requester === '') return;
    const result = this.add(`reply:${body.requester}`, body, true);
    result.ended = outcome;
    result.answer = Buffer.from(answer);
    result.finishedAtMs = Math.floor(this.clock.now());
  }

  private forget(id: string): void {
    for (const { item } of this.sessions.get(id)?.leases.values() ?? []) item.lease = undefined;
    this.sessions.delete(id);
  }
}

function held({ leases }: Session, attachment: number): number {
  return [...leases.values()].filter((one) => one.attachment === attachment).length;
}

function keyOf(lease: Uint8Array): string {
  return Buffer.from(lease).toString('latin1');
}
