import type { Client, ClientReadableStream, Metadata, ServiceError } from '@grpc/grpc-js';
import type { Clock, Timer } from '../../std/clock.ts';
import { HubError, messageOf } from '../../std/errors.ts';
import { Broker } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { Payloads } from '../../wire/gen/agenthub/v1/payload_pb.ts';
import { BROKER_HEADER } from '../../wire/native/broker-liveness.ts';
import { serviceDefinition } from '../../wire/native/service.ts';
import { errorOf } from '../../wire/native/status.ts';
import type { DialHedger } from './dial-hedger.ts';
import type { EventCall, PayloadCalls, UploadCall } from './link.ts';
import { GrpcUploadCall } from './upload-call.ts';
import { SharedCall } from './shared-call.ts';

const { readEventStreams } = serviceDefinition(Broker, ['readEventStreams']);
const { downloadPayload } = serviceDefinition(Payloads, ['downloadPayload']);

/** The least that servers and proxies should allow (https://www.rfc-editor.org/rfc/rfc9113#section-6.5.2). */
const CALLS_PER_CHANNEL = 100;
/** How often the brokers of the channels are checked, in milliseconds. */
const CHECK_MS = 2000;

type Call = SharedCall | DownloadCall | GrpcUploadCall;

interface Channel {
  client: Client;
  readonly calls: Set<Call>;
  /** Whether a call has timed out or the link is closed, so that the channel takes no new calls. */
  isRetired: boolean;
  /** The brokers that have served its calls. Behind a load balancer, they may differ from the broker of the session. */
  readonly brokers: Set<string>;
}

/** Options of {@link EventChannels}. */
export interface EventChannelsOptions {
  readonly dial: () => Client;
  /** Replaces a client that would reconnect with outdated certificates. */
  readonly renew: (client: Client) => Client;
  readonly metadata: Metadata;
  readonly clock: Clock;
  readonly hedger: DialHedger;
  /** Calls `then` if the cluster counts the broker as dead. */
  readonly ifDead: (broker: string, then: () => void) => void;
}

/**
 * The gRPC channels for the event readers or the payload transfers of a link, opened as needed.
 *
 * All readers share one call, and each transfer has its own. HTTP/2 queues the calls beyond a connection's limit without an
 * error, so they would block the unary calls on the session's connection.
 */
export class EventChannels implements PayloadCalls {
  private readonly options: EventChannelsOptions;
  private nextCheck: Timer | undefined;
  private readonly channels = new Set<Channel>();
  private isClosed = false;
  private shared: { readonly call: SharedCall; readonly channel: Channel } | undefined;

  constructor(options: EventChannelsOptions) {
    this.options = options;
  }

  /** Starts a reader with a serialized `agenthub.v1.ReadEventsRequest`. @throws HubError `unavailable`. */
  read(request: Buffer): EventCall {
    if (!this.shared?.call.isOpen || this.shared.channel.isRetired) this.shared = this.startShared();
    return this.shared.call.add(request);
  }

  private startShared(): { call: SharedCall; channel: Channel } {
    const { metadata, clock } = this.options;
    const channel = this.channelWithRoom();
    const { path, requestSerialize, responseDeserialize } = readEventStreams;
    const stream = channel.client.makeBidiStreamRequest(
      path,
      requestSerialize,
      responseDeserialize,
      metadata,
    );
    const call = new SharedCall(stream, clock, () => (channel.isRetired = true));
    this.track(channel, call, stream);
    return { call, channel };
  }

  download(request: Buffer): EventCall {
    const channel = this.channelWithRoom();
    const { path, requestSerialize, responseDeserialize } = downloadPayload;
    const stream = channel.client.makeServerStreamRequest(
      path,
      requestSerialize,
      responseDeserialize,
      request,
      this.options.metadata,
    );
    const call = new DownloadCall(stream, () => (channel.isRetired = true));
    this.track(channel, call, stream);
    return call;
  }

  private track(channel: Channel, call: Call, stream: ClientReadableStream<Buffer>): void {
    channel.calls.add(call);
    stream.on('metadata', (headers: Metadata) => {
      for (const broker of headers.get(BROKER_HEADER)) channel.brokers.add(broker.toString());
    });
    stream.on('status', () => this.release(channel, call));
  }

  upload(): UploadCall {
    const channel = this.channelWithRoom();
    const call: GrpcUploadCall = new GrpcUploadCall(channel.client, this.options.metadata, () =>
      this.release(channel, call),
    );
    channel.calls.add(call);
    return call;
  }

  /** Closes each channel as soon as its uploads have ended. All other calls fail with `unavailable`. */
  close(): void {
    this.isClosed = true;
    this.nextCheck?.cancel();
    for (const channel of this.channels) {
      channel.isRetired = true;
      const readers = [...channel.calls].filter((call) => !(call instanceof GrpcUploadCall));
      for (const call of readers) call.fail(connectionLost());
      if (readers.length === channel.calls.size && this.channels.delete(channel)) channel.client.close();
    }
  }

  /** Fails all calls, including uploads. */
  failAll(why: HubError): void {
    for (const channel of this.channels) this.abandon(channel, why);
  }

  private abandon(channel: Channel, why: HubError): void {
    if (!this.channels.delete(channel)) return;
    for (const call of channel.calls) call.fail(why);
    channel.client.close();
  }

  private checkBrokers(): void {
    const { clock, hedger, ifDead } = this.options;
    const used = [...this.channels].filter(({ calls }) => calls.size > 0);
    this.nextCheck = used.length > 0 ? clock.after(CHECK_MS, () => this.checkBrokers()) : undefined;
    for (const broker of new Set(used.flatMap(({ brokers }) => [...brokers]))) {
      ifDead(broker, () => {
        hedger.brokerDied();
        for (const channel of this.channels) if (channel.brokers.delete(broker)) this.retire(channel);
      });
    }
  }

  private add(client: Client): Channel {
    const channel = { client, calls: new Set<Call>(), isRetired: false, brokers: new Set<string>() };
    this.channels.add(channel);
    return channel;
  }

  /** The readers of a channel that has not connected resume on the spare. */
  private replace(channel: Channel, spare: Client): void {
    if (this.isClosed) return spare.close();
    this.add(spare);
    this.retire(channel);
  }

  /** Makes the readers resume elsewhere. An upload stays: it may be at a healthy broker, and may not be repeatable. */
  private retire(channel: Channel): void {
    channel.isRetired = true;
    if (channel.calls.size === 0) this.abandon(channel, connectionLost());
    for (const call of channel.calls) if (!(call instanceof GrpcUploadCall)) call.fail(connectionLost());
  }

  private channelWithRoom(): Channel {
    if (this.isClosed) throw connectionLost();
    const { clock, dial, renew, hedger } = this.options;
    this.nextCheck ??= clock.after(CHECK_MS, () => this.checkBrokers());
    for (const channel of this.channels) {
      if (channel.isRetired || channel.calls.size >= CALLS_PER_CHANNEL) continue;
      channel.client = renew(channel.client);
      return channel;
    }
    try {
      const channel = this.add(dial());
      hedger.hedge(channel.client, dial, (spare) => this.replace(channel, spare));
      return channel;
    } catch (cause) {
      // The link was opened with the same options, so a certificate rotation is in progress.
      throw new HubError('unavailable', `can't open another connection: ${messageOf(cause)}`, { cause });
    }
  }

  /** The last channel stays open, so that streams in sequence share it. */
  private release(channel: Channel, call: Call): void {
    channel.calls.delete(call);
    if (channel.calls.size > 0 || (this.channels.size === 1 && !channel.isRetired)) return;
    if (this.channels.delete(channel)) channel.client.close();
  }
}

class DownloadCall implements EventCall {
  private readonly stream: ClientReadableStream<Buffer>;
  private readonly responses: AsyncIterator<Buffer, undefined>;
  private readonly onTimeout: () => void;
  private error: HubError | undefined;

  constructor(stream: ClientReadableStream<Buffer>, onTimeout: () => void) {
    this.stream = stream;
    this.responses = stream[Symbol.asyncIterator]() as AsyncIterator<Buffer, undefined>;
    this.onTimeout = onTimeout;
    stream.on('error', (error: ServiceError) => (this.error ??= errorOf(error)));
  }

  async next(): Promise<Buffer | undefined> {
    // The listener above has recorded the error of a rejection.
    const result = await this.responses.next().catch(() => undefined);
    if (result?.value === undefined && this.error !== undefined) throw this.error;
    return result?.value;
  }

  /** Node.js closes a connection on which too many calls are cancelled, so the call is read to its end instead. */
  finish(): void {
    this.next().catch(() => {});
  }

  cancel(): void {
    this.stream.cancel();
  }

  timeOut(): void {
    this.onTimeout();
    this.fail(new HubError('unavailable', 'the broker has stopped responding'));
  }

  fail(error: HubError): void {
    this.error ??= error;
    this.stream.cancel();
  }
}

function connectionLost(): HubError {
  return new HubError('unavailable', 'the connection to the broker was closed');
}
