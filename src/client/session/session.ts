import type { DescMessage, MessageShape } from '@bufbuild/protobuf';
import { HubError, toHubError } from '../../std/errors.ts';
import { CONVERTED_REPLAY_VERSION } from '../../wire/feature-level.ts';
import type { Welcome } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Progress } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { encodeFrame } from '../../wire/native/frames/client-frame.ts';
import { Attachments } from '../connection/attachments.ts';
import type { ConnectorOptions, SessionState } from '../connection/connector.ts';
import { Connector } from '../connection/connector.ts';
import { Leases } from '../connection/delivery.ts';
import type { Link, Transport, UnaryMethod } from '../connection/link.ts';
import { ProxyCutDetector } from '../connection/proxy-cuts.ts';
import { SendBuffer } from '../connection/send-buffer.ts';
import { Transfers } from '../transfers/transfers.ts';
import { CancelCalls } from './cancel-calls.ts';
import { IncomingFrames } from './incoming-frames.ts';
import { LeaseUpdates } from './lease-updates.ts';
import { Pacer } from './pacer.ts';
import type { PublisherLimits } from './publisher.ts';
import { Publisher } from './publisher.ts';
import { Settler } from './settler.ts';
import { TaskIds } from './task-ids.ts';
import { WriteSender } from './write-sender.ts';

/** Options of a {@link Session}. */
export interface SessionOptions extends ConnectorOptions {
  /** Name and version of the client, shown to operators. */
  readonly client: string;
  readonly publisher: PublisherLimits;
  /** Whether the session's workers may get tasks that have steps. Default: true. */
  readonly readsJournals?: boolean;
  readonly onProgress: (progress: Progress) => void;
}

const DEFAULT_WINDOW = 1_000;
const DEFAULT_BATCH = 1_000;

/**
 * A session, which outlives its connections. After each reconnect it resumes with a higher incarnation and a list of
 * its leases, and resends everything unacknowledged in order.
 *
 * Only its {@link Connector} opens and closes connections; the other components decide what to send.
 */
export class Session {
  readonly leases = new Leases();
  readonly publisher: Publisher;
  readonly taskIds: TaskIds;
  readonly settler: Settler;
  readonly attachments: Attachments;
  readonly cancelCalls: CancelCalls;
  readonly leaseUpdates: LeaseUpdates;
  readonly writes: WriteSender;
  readonly transfers: Transfers;
  readonly pacer: Pacer;
  readonly proxyCuts: ProxyCutDetector;
  /** The id that the broker has given the session; empty before that. */
  id = '';
  /** The feature level of the most recently connected broker. */
  featureLevel = 0;
  /** The namespace of the session; empty for the default one. */
  namespace = '';
  /** The requester that the policy gives this caller, or empty. */
  ownRequester = '';
  private readonly transport: Transport;
  private readonly options: SessionOptions;
  private readonly sendBuffer: SendBuffer;
  private readonly connector: Connector;
  private readonly incoming: IncomingFrames;
  private incarnation = 0;
  private isHeartbeatDue = false;

  constructor(transport: Transport, options: SessionOptions) {
    const { clock, random, logger } = options;
    this.transport = transport;
    this.options = options;
    this.sendBuffer = new SendBuffer(clock, () => this.collectOutgoing());
    this.proxyCuts = new ProxyCutDetector(clock, logger);
    this.publisher = new Publisher(this.sendBuffer, this.proxyCuts, clock, random, options.publisher, logger);
    this.taskIds = new TaskIds(random);
    this.leaseUpdates = new LeaseUpdates(this.sendBuffer, logger);
    this.settler = new Settler(this.sendBuffer, this.leases, this.leaseUpdates, clock, logger);
    this.writes = new WriteSender(this.sendBuffer, this.leases, clock);
    this.attachments = new Attachments(this.sendBuffer, clock, logger);
    this.cancelCalls = new CancelCalls(this.sendBuffer, clock, random);
    this.transfers = new Transfers({
      clock,
      random,
      retryMs: options.publisher.timeoutMs,
      currentLink: (timeoutMs) => this.currentLink(timeoutMs),
      renewCredentials: (link, error) => this.renewCredentials(link, error),
    });
    this.pacer = new Pacer(clock, () => this.sendBuffer.flush());
    this.connector = new Connector(transport, options, {
      hello: (link) => this.hello(link),
      receive: (bytes) => this.incoming.receive(bytes),
      drained: () => this.sendBuffer.drained(),
      welcomed: (link, welcome) => this.welcomed(link, welcome),
      sendHeartbeat: () => this.sendHeartbeat(),
      sendGoodbye: (link) => this.sendGoodbye(link),
      pause: () => this.publisher.pause(),
      isIdle: () => this.leases.count === 0 && this.settler.idle,
      interrupted: (why) => this.proxyCuts.disconnected(why, this.sendBuffer.sentBytes),
      disconnected: () => this.disconnected(),
      dropIdIfTaken: (why) => this.dropIdIfTaken(why),
      ended: (why) => this.end(why),
    });
    this.incoming = new IncomingFrames({
      connector: this.connector,
      leases: this.leases,
      attachments: this.attachments,
      publisher: this.publisher,
      settler: this.settler,
      writes: this.writes,
      taskIds: this.taskIds,
      cancelCalls: this.cancelCalls,
      onProgress: options.onProgress,
      listInFlight: () => this.sendBuffer.add(encodeFrame({ inFlight: { leases: this.inFlightLeases() } })),
    });
  }

  get state(): SessionState {
    return this.connector.state;
  }

  /** Why the session has ended; undefined while it is open. */
  get ended(): HubError | undefined {
    return this.sendBuffer.ended;
  }

  /** The largest window that the broker grants to an attachment. */
  get maxWindow(): number {
    return this.connector.welcome?.limits?.window || DEFAULT_WINDOW;
  }

  /** Connects for the first time. Rejects after `connectMs`, or at once if the error is not retryable. */
  open(): Promise<void> {
    return this.connector.open();
  }

  /** Makes a unary call, as soon as there is a connection. Rejects with HubError. */
  async call<I extends DescMessage, O extends DescMessage>(
    method: UnaryMethod<I, O>,
    request: MessageShape<I>,
    timeoutMs: number,
  ): Promise<MessageShape<O>> {
    for (let isRepeat = false; ;) {
      const link = await this.connector.connected(timeoutMs);
      if (link !== this.connector.link) continue;
      try {
        return await link.call(method, request, timeoutMs);
      } catch (error) {
        if (isRepeat || toHubError(error).code !== 'unauthenticated') throw error;
        isRepeat = true;
        this.renewCredentials(link, toHubError(error));
      }
    }
  }

  /** Called when the token of `link` has expired. Reconnects with a new one, as the broker is about to request. */
  renewCredentials(link: Link, { message }: HubError): void {
    if (link === this.connector.link) this.connector.reconnect(new HubError('unavailable', message));
  }

  /** The usable connection, as soon as there is one. Rejects with HubError. */
  async currentLink(timeoutMs: number): Promise<Link> {
    let link: Link;
    // One frame can deliver a task whose handler makes a call, and also end the connection.
    do link = await this.connector.connected(timeoutMs);
    while (link !== this.connector.link);
    return link;
  }

  /** Ends the session permanently. The broker redelivers its tasks to other workers. */
  close(): Promise<void> {
    return this.connector.close();
  }

  private hello(link: Link): Buffer {
    const hello = {
      sessionId: this.id,
      incarnation: ++this.incarnation,
      client: this.options.client,
      inFlight: this.inFlightLeases(),
      attachmentsComplete: true,
      readsPayloadRefs: link.payloads !== undefined,
      readsJournals: this.options.readsJournals ?? true,
      replayVersion: CONVERTED_REPLAY_VERSION,
      failsOverQuickly: this.transport.askAbout !== undefined,
      settleAcksMayWaitBriefly: this.settler.acksMayWait,
    };
    return Buffer.concat([encodeFrame({ hello }), this.attachments.helloPart()]);
  }

  /** All held leases, and those whose settlement is not yet acknowledged. */
  private inFlightLeases(): Uint8Array[] {
    return [...this.leases.list(), ...this.settler.pending()];
  }

  private welcomed(link: Link, welcome: Welcome): void {
    const { resumed, sessionId, limits } = welcome;
    if (!resumed) this.dropLeases('the session has expired at the broker');
    this.proxyCuts.connected(welcome.broker, resumed);
    this.id = sessionId;
    this.featureLevel = welcome.level;
    this.namespace = welcome.namespace;
    this.ownRequester = welcome.ownRequester;
    this.publisher.taskBytes = limits?.taskBytes || Infinity;
    this.settler.taskBytes = this.publisher.taskBytes;
    this.leaseUpdates.taskBytes = this.publisher.taskBytes;
    this.publisher.batchTasks = limits?.batchTasks || DEFAULT_BATCH;
    this.settler.limit = Math.min(DEFAULT_BATCH, this.publisher.batchTasks);
    this.sendBuffer.open(link, limits);
    this.attachments.onConnected();
    this.settler.onConnected();
    this.writes.onConnected(welcome);
    this.transfers.onConnected(welcome);
    this.publisher.onConnected();
    this.cancelCalls.onConnected();
  }

  private sendHeartbeat(): void {
    this.isHeartbeatDue = true;
    this.sendBuffer.scheduleFlush();
  }

  /** Heartbeats come after settlements, so that both sides count the same leases. */
  private collectOutgoing(): void {
    this.settler.flush();
    this.publisher.flush();
    this.leaseUpdates.flush();
    this.writes.flush();
    if (!this.isHeartbeatDue) return;
    this.isHeartbeatDue = false;
    this.sendBuffer.add(
      encodeFrame({ heartbeat: { inFlight: this.leases.count, hash: this.leases.hash() } }),
    );
  }

  private sendGoodbye(link: Link): void {
    this.sendBuffer.flush();
    // Drop the backlog of a congested connection, so that the goodbye does not wait behind it.
    this.sendBuffer.close();
    link.write(encodeFrame({ goodbye: true }));
  }

  private disconnected(): void {
    this.incoming.disconnected();
    this.sendBuffer.close();
    this.attachments.disconnected();
    this.taskIds.forgetSuggestions();
  }

  /** The other client is a clone of this machine or, after a broker restart, another principal. */
  private dropIdIfTaken({ code, field }: HubError): boolean {
    if (this.id === '' || (code !== 'aborted' && field !== 'hello.session_id')) return false;
    this.id = '';
    // A clone of this process generates the same ids, so the broker would drop our tasks as duplicates.
    this.taskIds.renewToken();
    return true;
  }

  private end(why: HubError): void {
    this.sendBuffer.ended = why;
    this.options.onStateChange('closed', why);
    this.dropLeases(why.message);
    this.publisher.onSessionEnd(why);
    this.settler.onSessionEnd();
    this.writes.onSessionEnd();
    this.transfers.onSessionEnd(why);
    this.cancelCalls.onSessionEnd(why);
    this.attachments.onSessionEnd(why);
    this.pacer.onSessionEnd();
  }

  private dropLeases(reason: string): void {
    for (const delivery of this.leases.takeAll()) delivery.receiver?.aborted(delivery, reason);
  }
}
