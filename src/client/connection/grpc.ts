import type { DescMessage, MessageShape } from '@bufbuild/protobuf';
import type { Client, ClientDuplexStream, ServiceError } from '@grpc/grpc-js';
import { Metadata } from '@grpc/grpc-js';
import type { Clock, Timer } from '../../std/clock.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import { Broker } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { READS_PAYLOAD_REFS } from '../../wire/native/tasks/payload-ref.ts';
import { serviceDefinition } from '../../wire/native/service.ts';
import { errorOf } from '../../wire/native/status.ts';
import { callOnce } from './dial.ts';
import type { TlsSource } from './dialer.ts';
import { Dialer } from './dialer.ts';
import { DialHedger } from './dial-hedger.ts';
import { askAbout, checkHealth, checkServing, closing } from './health-check.ts';
import { canLookUp } from './redirect-lookups.ts';
import type { Liveness } from './silence-watch.ts';
import { EventChannels } from './event-channels.ts';
import type { EventCall, Link, LinkEvents, Transport, UnaryMethod } from './link.ts';

/** A bearer token, or a function that returns one. */
export type Token = string | (() => string | Promise<string>);

/** Options of {@link GrpcTransport}. */
export interface GrpcOptions {
  readonly clock: Clock;
  readonly token: Token | undefined;
  /** Default: the namespace that the client belongs to. */
  readonly namespace?: string | undefined;
  readonly tls: TlsSource;
  /** Largest frame to receive, in bytes. */
  readonly maxFrameBytes: number;
}

const { connect } = serviceDefinition(Broker, ['connect']);

/** HTTP/2 flow-control window. The protocol's default of 64 KiB is slow over long distances. */
const FLOW_CONTROL_BYTES = 1024 * 1024;
/** For the readers of events. The broker limits their pages, and one above a limit here would fail all readers. */
const ANY_SIZE = { 'grpc.max_receive_message_length': -1 };

/** Connects over gRPC. Each connection has its own channel, so that reconnecting opens a new socket. */
export class GrpcTransport implements Transport {
  private readonly options: GrpcOptions;
  private readonly dialer: Dialer;
  private readonly hedger: DialHedger;

  constructor(options: GrpcOptions) {
    this.options = options;
    this.hedger = new DialHedger(options.clock);
    this.dialer = new Dialer(options.tls, {
      'grpc.use_local_subchannel_pool': 1,
      // The session does its own reconnecting and resending.
      'grpc.enable_retries': 0,
      'grpc.keepalive_time_ms': 30_000,
      'grpc.keepalive_timeout_ms': 10_000,
      'grpc.initial_reconnect_backoff_ms': 200,
      'grpc.max_reconnect_backoff_ms': 2_000,
      'grpc.max_receive_message_length': options.maxFrameBytes,
      'grpc.max_send_message_length': -1,
      'grpc-node.flow_control_window': FLOW_CONTROL_BYTES,
    });
  }

  open(address: string, events: LinkEvents, isRedirect: boolean): Link {
    const { clock, token, namespace } = this.options;
    return new GrpcLink(this.dialer, address, { token, namespace }, clock, events, this.hedger, isRedirect);
  }

  probe(address: string, timeoutMs: number, done: (isReachable: boolean) => void): Timer {
    const { clock } = this.options;
    const deadline = clock.now() + timeoutMs;
    let isWanted = true;
    const fail = (): void => {
      isWanted = false;
      done(false);
    };
    let pending = clock.after(timeoutMs, fail);
    void canLookUp(address, clock, () => isWanted).then((canResolve) => {
      if (!isWanted) return;
      pending.cancel();
      if (!canResolve) return fail();
      try {
        pending = checkHealth(this.dialer.dial(address), deadline, done);
      } catch {
        fail();
      }
    });
    return {
      cancel() {
        isWanted = false;
        pending.cancel();
      },
    };
  }

  serves(address: string, done: (isServing: boolean) => void): Timer {
    const { clock } = this.options;
    try {
      return checkServing(this.dialer.dial(address), clock, done);
    } catch {
      return clock.after(0, () => done(false));
    }
  }

  askAbout(broker: string, address: string, done: (liveness: Liveness) => void): Timer {
    const { clock } = this.options;
    try {
      const client = this.dialer.dial(address);
      return closing(client, (ended) => askAbout(broker, client, clock, ended), done);
    } catch {
      return clock.after(0, () => done('no answer'));
    }
  }
}

class GrpcLink implements Link {
  /** On their own connections, so that heartbeats and events don't wait behind large payloads. */
  readonly payloads: EventChannels;
  private client: Client;
  private readonly dialer: Dialer;
  private readonly hedger: DialHedger;
  private readonly hedge: Timer | undefined;
  private readonly unaryCalls = new Set<(why: HubError) => void>();
  private broker = '';
  private readonly metadata = new Metadata();
  private readonly eventChannels: EventChannels;
  private readonly clock: Clock;
  private readonly events: LinkEvents;
  /** Undefined until the token is available. */
  private stream: ClientDuplexStream<Buffer, Buffer> | undefined;
  /** The frames that a new stream begins with. Undefined once the broker has responded. */
  private firstFrames: Buffer[] | undefined = [];
  private open = true;

  constructor(
    dialer: Dialer,
    address: string,
    { token, namespace }: Pick<GrpcOptions, 'token' | 'namespace'>,
    clock: Clock,
    events: LinkEvents,
    hedger: DialHedger,
    isRedirect: boolean,
  ) {
    const newClient = (): Client => dialer.dial(address);
    this.client = newClient();
    this.dialer = dialer;
    this.hedger = hedger;
    const channels = {
      dial: newClient,
      renew: (client: Client) => dialer.renew(client),
      metadata: this.metadata,
      clock,
      hedger,
      ifDead: this.ifDead.bind(this),
    };
    this.eventChannels = new EventChannels({
      ...channels,
      dial: () => dialer.dial(address, undefined, ANY_SIZE),
    });
    this.payloads = new EventChannels(channels);
    this.clock = clock;
    this.events = events;
    this.metadata.set(READS_PAYLOAD_REFS, '1');
    if (namespace !== undefined) this.metadata.set('agenthub-namespace', namespace);
    if (isRedirect) {
      // The address is that of one broker, so further connections would only add lookups.
      void this.startAfterLookup(address, token);
      return;
    }
    if (typeof token === 'function') void this.startWith(token);
    else this.start(authorization(token));
    if (this.open) this.hedge = hedger.hedge(this.client, newClient, (spare) => this.replaceClient(spare));
  }

  private replaceClient(spare: Client): void {
    const { client, stream } = this;
    this.client = spare;
    if (stream) this.start(undefined);
    stream?.cancel();
    client.close();
  }

  private clientForCall(): Client {
    return (this.client = this.dialer.renew(this.client));
  }

  /** The session watches its own broker, and that broker knows about the others. */
  private ifDead(broker: string, then: () => void): void {
    if (broker === this.broker) return;
    askAbout(broker, this.clientForCall(), this.clock, (liveness) => {
      if (liveness === 'dead') then();
    });
  }

  welcomed(broker: string): void {
    this.broker = broker;
  }

  abandon(why: HubError): void {
    this.hedger.brokerDied();
    for (const fail of this.unaryCalls) fail(why);
    this.unaryCalls.clear();
    this.payloads.failAll(why);
  }

  private async startAfterLookup(address: string, token: Token | undefined): Promise<void> {
    if (await canLookUp(address, this.clock, () => this.open))
      await this.startWith(typeof token === 'function' ? token : () => token);
    else this.closed(new HubError('unavailable', `can't resolve ${address}`));
  }

  private async startWith(load: () => string | undefined | Promise<string>): Promise<void> {
    let header: string | undefined;
    try {
      header = authorization(await load());
    } catch (cause) {
      const message = `can't get the token: ${toHubError(cause).message}`;
      return this.closed(new HubError('unavailable', message, { cause, field: 'token' }));
    }
    if (this.open) this.start(header);
  }

  private start(header: string | undefined): void {
    const { events } = this;
    if (header !== undefined) this.metadata.set('authorization', header);
    const { path, requestSerialize, responseDeserialize } = connect;
    const stream = this.client.makeBidiStreamRequest(
      path,
      requestSerialize,
      responseDeserialize,
      this.metadata,
    );
    this.stream = stream;
    for (const frame of this.firstFrames ?? []) stream.write(frame);
    stream.on('data', (frame: Buffer) => {
      this.firstFrames = undefined;
      if (this.open) events.frame(frame);
    });
    stream.on('drain', () => {
      if (this.open) events.drained();
    });
    const ended = (error: HubError): void => {
      if (stream === this.stream) this.closed(error);
    };
    stream.on('error', (error: ServiceError) => ended(errorOf(error)));
    stream.on('end', () => ended(new HubError('unavailable', 'the broker has ended the connection')));
  }

  private closed(error: HubError): void {
    if (!this.open) return;
    this.destroy();
    this.events.closed(error);
  }

  write(frame: Buffer): boolean {
    this.firstFrames?.push(frame);
    return this.stream?.write(frame) ?? true;
  }

  end(): void {
    if (this.stream) this.stream.end();
    else this.closed(new HubError('cancelled', 'the connection was cancelled'));
  }

  destroy(): void {
    if (!this.open) return;
    this.open = false;
    this.hedge?.cancel();
    this.stream?.cancel();
    this.closeIfUnused();
    this.eventChannels.close();
    this.payloads.close();
  }

  /** Closing a client would fail the calls that it has not sent yet. */
  private closeIfUnused(): void {
    if (!this.open && this.unaryCalls.size === 0) this.client.close();
  }

  call<I extends DescMessage, O extends DescMessage>(
    method: UnaryMethod<I, O>,
    request: MessageShape<I>,
    timeoutMs: number,
  ): Promise<MessageShape<O>> {
    return callOnce(
      this.clientForCall(),
      method,
      request,
      this.metadata,
      this.clock.now() + timeoutMs,
      this.unaryCalls,
    ).finally(() => this.closeIfUnused());
  }

  readEvents(request: Buffer): EventCall {
    return this.eventChannels.read(request);
  }
}

/** The `authorization` header for a token. Tokens read from a file often end with a line break, which is removed. */
function authorization(token: string | undefined): string | undefined {
  if (token === undefined) return undefined;
  // HTTP/2 drops a header that ends with a space, so an empty token would count as no token.
  const header = `Bearer ${token.trim()}`.trimEnd();
  if (/^[ -~]*$/.test(header)) return header;
  // The message must not contain the token, because errors are logged.
  throw new HubError('invalid', 'the token contains invalid characters', { field: 'token' });
}
