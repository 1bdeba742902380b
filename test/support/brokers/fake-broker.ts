import type { DescMessage, MessageInitShape, MessageShape } from '@bufbuild/protobuf';
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { Hub } from '../../../src/client/hub/hub.ts';
import type { HubOptions } from '../../../src/client/hub/hub.ts';
import type { EventCall, Link, LinkEvents, Transport } from '../../../src/client/connection/link.ts';
import type { SessionState } from '../../../src/client/connection/connector.ts';
import { HubError } from '../../../src/std/errors.ts';
import { silent } from '../../../src/std/logger.ts';
import { FEATURE_LEVEL } from '../../../src/wire/feature-level.ts';
import type { ReadEventsRequest } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import {
  ReadEventsRequestSchema,
  ReadEventsResponseSchema,
} from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { StreamEventSchema } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type {
  Attach,
  ClientFrame,
  Hello,
  Publish,
  Settle,
  Settlement,
  WriteBatch,
} from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import {
  ClientFrameSchema,
  Durability,
  ServerFrameSchema,
} from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { ResultSchema, TaskSchema } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { LEASE_BYTES } from '../../../src/wire/native/frames/lease.ts';
import { VirtualClock } from '../clock.ts';
import { SeededRandom } from '../random.ts';

/** Which frames the broker answers automatically. A test turns off those that it answers itself. */
export interface AutoReplies {
  welcome: boolean;
  resumed: boolean;
  attached: boolean;
  published: boolean;
  settled: boolean;
  heartbeat: boolean;
}

/** The broker's end of a `ReadEvents` call, controlled by a test. */
class FakeEventCall implements EventCall {
  readonly request: ReadEventsRequest;
  /** What the client has done with the call. */
  state: 'open' | 'finished' | 'cancelled' | 'timed out' = 'open';
  private readonly outcomes: (Buffer | HubError | undefined)[] = [];
  private wake = (): void => {};

  constructor(request: Buffer) {
    this.request = fromBinary(ReadEventsRequestSchema, request);
  }

  async next(): Promise<Buffer | undefined> {
    if (this.outcomes.length === 0) await new Promise<void>((resolve) => (this.wake = resolve));
    const outcome = this.outcomes.shift();
    if (outcome instanceof HubError) throw outcome;
    return outcome;
  }

  finish(): void {
    this.state = 'finished';
  }

  cancel(): void {
    this.state = 'cancelled';
    this.end(new HubError('cancelled', 'Cancelled on client'));
  }

  timeOut(): void {
    this.state = 'timed out';
    this.end(new HubError('unavailable', 'silent'));
  }

  /** Sends a response to the client. */
  send(firstNumber: number, ...events: MessageInitShape<typeof StreamEventSchema>[]): void {
    this.sendPage({ firstNumber, events });
  }

  sendPage(page: MessageInitShape<typeof ReadEventsResponseSchema>): void {
    const response = create(ReadEventsResponseSchema, page);
    this.outcomes.push(Buffer.from(toBinary(ReadEventsResponseSchema, response)));
    this.wake();
  }

  /** Ends the call; without an error, with OK. */
  end(error?: HubError): void {
    this.outcomes.push(error);
    this.wake();
  }
}

/** The broker's end of a connection, controlled by a test. */
export class FakeLink implements Link {
  readonly address: string;
  /** The frames that the client has sent. */
  readonly frames: ClientFrame[] = [];
  /** What `write` returns. */
  writable = true;
  ended = false;
  destroyed = false;
  /** The answer to all unary calls; an error refuses them. */
  answer: object = {};
  /** The requests of the unary calls. */
  readonly calls: object[] = [];
  readonly eventCalls: FakeEventCall[] = [];
  private readonly events: LinkEvents;
  private readonly onFrame: (frame: ClientFrame, link: FakeLink) => void;

  constructor(address: string, events: LinkEvents, onFrame: (frame: ClientFrame, link: FakeLink) => void) {
    this.address = address;
    this.events = events;
    this.onFrame = onFrame;
  }

  write(bytes: Buffer): boolean {
    const frame = fromBinary(ClientFrameSchema, bytes);
    this.frames.push(frame);
    this.onFrame(frame, this);
    return this.writable;
  }

  end(): void {
    this.ended = true;
  }

  destroy(): void {
    this.destroyed = true;
    for (const call of this.eventCalls) call.end(new HubError('unavailable', 'the link is closed'));
  }

  call<I extends DescMessage, O extends DescMessage>(
    method: { readonly output: O },
    request: MessageShape<I>,
  ): Promise<MessageShape<O>> {
    this.calls.push(request);
    // As grpc-js does.
    if (this.destroyed) return Promise.reject(new Error('Channel has been shut down'));
    if (this.answer instanceof HubError) return Promise.reject(this.answer);
    return Promise.resolve(create(method.output, this.answer as MessageInitShape<O>));
  }

  readEvents(request: Buffer): EventCall {
    this.eventCalls.push(new FakeEventCall(request));
    return this.eventCalls.at(-1)!;
  }

  /** Sends a frame to the client. */
  send(frame: MessageInitShape<typeof ServerFrameSchema>): void {
    this.events.frame(Buffer.from(toBinary(ServerFrameSchema, create(ServerFrameSchema, frame))));
  }

  raw(bytes: Buffer): void {
    this.events.frame(bytes);
  }

  drain(): void {
    this.writable = true;
    this.events.drained();
  }

  /** Breaks the connection. */
  break(error: HubError): void {
    this.events.closed(error);
  }

  get hello(): Hello {
    return this.frames[0]!.hello!;
  }

  get attaches(): Attach[] {
    return this.frames.flatMap((frame) => frame.attach);
  }

  get publishes(): Publish[] {
    return this.frames.flatMap((frame) => frame.publish);
  }

  get settles(): Settle[] {
    return this.frames.flatMap((frame) => frame.settle);
  }

  get settlements(): Settlement[] {
    return this.settles.flatMap((settle) => settle.settlements);
  }

  get writeBatches(): WriteBatch[] {
    return this.frames.flatMap((frame) => frame.write);
  }

  deliver(
    attachment: number,
    lease: Uint8Array,
    task: MessageInitShape<typeof TaskSchema>,
    attempt = 1,
  ): void {
    this.send({ delivery: [{ attachment, lease, attempt, acceptedAtMs: 7n, task }] });
  }

  deliverResult(attachment: number, lease: Uint8Array, result: MessageInitShape<typeof ResultSchema>): void {
    this.send({ delivery: [{ attachment, lease, attempt: 1, acceptedAtMs: 7n, result }] });
  }
}

/** A broker that a test controls, with clients that run on virtual time. */
export class FakeBroker implements Transport {
  readonly clock = new VirtualClock();
  readonly links: FakeLink[] = [];
  readonly states: SessionState[] = [];
  /** The addresses whose probes time out, and all that were probed. */
  readonly unreachable = new Set<string>();
  readonly probed: string[] = [];
  readonly autoReplies: AutoReplies = {
    welcome: true,
    resumed: true,
    attached: true,
    published: true,
    settled: true,
    heartbeat: true,
  };
  limits = { taskBytes: 1024 * 1024, batchTasks: 1000, frameBytes: 8 * 1024 * 1024, window: 4096 };
  /** The feature level and the largest chunk that new connections are told. */
  level = FEATURE_LEVEL;
  chunkBytes = 256 * 1024;

  open(address: string, events: LinkEvents): Link {
    const link = new FakeLink(address, events, (frame, on) => this.answer(frame, on));
    this.links.push(link);
    return link;
  }

  probe(address: string, timeoutMs: number, done: (isReachable: boolean) => void) {
    const isReachable = !this.unreachable.has(address);
    this.probed.push(address);
    return this.clock.after(isReachable ? 1 : timeoutMs, () => done(isReachable));
  }

  /** The newest connection. */
  get link(): FakeLink {
    return this.links.at(-1)!;
  }

  client(options: Partial<HubOptions> = {}): Hub {
    const { clock } = this;
    return new Hub(this, {
      address: 'broker:1',
      agent: 'planner',
      client: 'test',
      dialMs: 5_000,
      connectMs: 10_000,
      callMs: 5_000,
      publisher: { unacknowledgedBytes: 1_000_000, timeoutMs: 30_000 },
      clock,
      random: new SeededRandom(1),
      logger: silent,
      onStateChange: (state) => this.states.push(state),
      ...options,
    });
  }

  /** A client that has connected. */
  async connected(options: Partial<HubOptions> = {}): Promise<Hub> {
    const hub = this.client(options);
    const open = hub.open();
    await this.settle();
    await open;
    return hub;
  }

  /** Closes a client. */
  async close(hub: Hub): Promise<void> {
    const closed = hub.close();
    await this.settle();
    await closed;
  }

  /** Runs all due callbacks and their consequences, without advancing the clock. */
  async settle(): Promise<void> {
    for (let round = 0; round < 20; round++) {
      while (this.clock.tick());
      for (let turn = 0; turn < 10; turn++) await Promise.resolve();
    }
  }

  /** Lets time pass in steps, so that promises keep up with timers. */
  async pass(ms: number): Promise<void> {
    const until = this.clock.now() + ms;
    await this.settle();
    while (this.clock.nextTimer <= until) {
      this.clock.advance(this.clock.nextTimer - this.clock.now());
      await this.settle();
    }
    this.clock.advance(until - this.clock.now());
    await this.settle();
  }

  private answer(frame: ClientFrame, link: FakeLink): void {
    const { autoReplies } = this;
    const { hello } = frame;
    this.clock.soon(() => {
      if (link.destroyed) return;
      if (hello && autoReplies.welcome) {
        const sessionId =
          hello.sessionId === '' || !autoReplies.resumed ? `s${this.links.length}` : hello.sessionId;
        const resumed = hello.sessionId !== '' && autoReplies.resumed;
        link.send({
          welcome: {
            sessionId,
            resumed,
            heartbeatMs: 3000,
            graceMs: 10_000,
            level: this.level,
            limits: { ...this.limits, chunkBytes: this.chunkBytes },
          },
        });
      }
      if (autoReplies.attached && frame.attach.length > 0)
        link.send({ attached: frame.attach.map(({ attachment }) => ({ attachment })) });
      if (autoReplies.published && frame.publish.length > 0) {
        link.send({
          publishAck: frame.publish.map(({ batch }) => ({ batch, durability: Durability.SYNCED })),
        });
      }
      if (autoReplies.settled && frame.settle.length > 0)
        link.send({ settleAck: frame.settle.map(({ batch }) => ({ batch })) });
      if (autoReplies.heartbeat && frame.heartbeat) link.send({ heartbeat: frame.heartbeat });
      if (frame.goodbye) link.break(new HubError('unavailable', 'goodbye'));
    });
  }
}

/** A distinct lease for each number. */
export function leaseNo(number: number): Uint8Array {
  const lease = new Uint8Array(LEASE_BYTES);
  new DataView(lease.buffer).setUint32(4, number, true);
  return lease;
}
