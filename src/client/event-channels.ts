import type { Client, ClientReadableStream, Metadata, ServiceError } from '@grpc/grpc-js';
import { HubError, messageOf } from '../std/errors.ts';
import { Broker } from '../wire/gen/agenthub/v1/broker_pb.ts';
import { serviceDefinition } from '../wire/native/service.ts';
import { errorOf } from '../wire/native/status.ts';
import type { EventCall } from './link.ts';

const { readEvents } = serviceDefinition(Broker, ['readEvents']);

/** The least that servers and proxies should allow (https://www.rfc-editor.org/rfc/rfc9113#section-6.5.2). */
const CALLS_PER_CHANNEL = 100;

interface Channel {
  readonly client: Client;
  readonly calls: Set<GrpcEventCall>;
  /** Whether a call has timed out, so that the channel takes no new calls. */
  isRetired: boolean;
}

/**
 * The gRPC channels for the `ReadEvents` calls of a link, opened as needed.
 *
 * HTTP/2 queues the calls beyond a connection's limit without an error. On the session's own connection, readers would
 * then block each other and every unary call.
 */
export class EventChannels {
  private readonly dial: () => Client;
  private readonly metadata: Metadata;
  private readonly channels = new Set<Channel>();
  private isClosed = false;

  constructor(dial: () => Client, metadata: Metadata) {
    this.dial = dial;
    this.metadata = metadata;
  }

  /** Starts a call. @throws HubError `unavailable`. */
  start(request: Buffer): EventCall {
    if (this.isClosed) throw connectionLost();
    const channel = this.channelWithRoom();
    const { path, requestSerialize, responseDeserialize } = readEvents;
    const stream = channel.client.makeServerStreamRequest(
      path,
      requestSerialize,
      responseDeserialize,
      request,
      this.metadata,
    );
    const call = new GrpcEventCall(stream, () => (channel.isRetired = true));
    channel.calls.add(call);
    stream.on('status', () => this.release(channel, call));
    return call;
  }

  /** Closes all channels. Their calls fail with `unavailable`. */
  close(): void {
    this.isClosed = true;
    for (const { client, calls } of this.channels) {
      for (const call of calls) call.fail(connectionLost());
      client.close();
    }
    this.channels.clear();
  }

  private channelWithRoom(): Channel {
    for (const channel of this.channels) {
      if (!channel.isRetired && channel.calls.size < CALLS_PER_CHANNEL) return channel;
    }
    try {
      const channel = { client: this.dial(), calls: new Set<GrpcEventCall>(), isRetired: false };
      this.channels.add(channel);
      return channel;
    } catch (cause) {
      // The link was opened with the same options, so a certificate rotation is in progress.
      throw new HubError('unavailable', `can't open another connection: ${messageOf(cause)}`, { cause });
    }
  }

  /** The last channel stays open, so that streams in sequence share it. */
  private release(channel: Channel, call: GrpcEventCall): void {
    channel.calls.delete(call);
    if (channel.calls.size > 0 || (this.channels.size === 1 && !channel.isRetired)) return;
    if (this.channels.delete(channel)) channel.client.close();
  }
}

class GrpcEventCall implements EventCall {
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
