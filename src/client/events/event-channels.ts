import type { Client, ClientReadableStream, Metadata, ServiceError } from '@grpc/grpc-js';
import { HubError, messageOf } from '../../std/errors.ts';
import { Broker } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { Payloads } from '../../wire/gen/agenthub/v1/payload_pb.ts';
import { serviceDefinition } from '../../wire/native/service.ts';
import { errorOf } from '../../wire/native/status.ts';
import type { EventCall, PayloadCalls, UploadCall } from '../connection/link.ts';
import { GrpcUploadCall } from '../transfers/upload-call.ts';

const { readEvents } = serviceDefinition(Broker, ['readEvents']);
const { downloadPayload } = serviceDefinition(Payloads, ['downloadPayload']);

/** The least that servers and proxies should allow (https://www.rfc-editor.org/rfc/rfc9113#section-6.5.2). */
const CALLS_PER_CHANNEL = 100;

type Call = GrpcEventCall | GrpcUploadCall;

interface Channel {
  readonly client: Client;
  readonly calls: Set<Call>;
  /** Whether a call has timed out or the link is closed, so that the channel takes no new calls. */
  isRetired: boolean;
}

/**
 * The gRPC channels for the event readers or the payload transfers of a link, opened as needed.
 *
 * HTTP/2 queues the calls beyond a connection's limit without an error. On the session's own connection, readers would
 * then block each other and every unary call.
 */
export class EventChannels implements PayloadCalls {
  private readonly dial: () => Client;
  private readonly metadata: Metadata;
  private readonly channels = new Set<Channel>();
  private isClosed = false;

  constructor(dial: () => Client, metadata: Metadata) {
    this.dial = dial;
    this.metadata = metadata;
  }

  /** Starts a call with a stream of responses. @throws HubError `unavailable`. */
  start(request: Buffer, method = readEvents): EventCall {
    const channel = this.channelWithRoom();
    const { path, requestSerialize, responseDeserialize } = method;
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

  download(request: Buffer): EventCall {
    return this.start(request, downloadPayload);
  }

  upload(): UploadCall {
    const channel = this.channelWithRoom();
    const call: GrpcUploadCall = new GrpcUploadCall(channel.client, this.metadata, () =>
      this.release(channel, call),
    );
    channel.calls.add(call);
    return call;
  }

  /** Closes each channel as soon as its uploads have ended. All other calls fail with `unavailable`. */
  close(): void {
    this.isClosed = true;
    for (const channel of this.channels) {
      channel.isRetired = true;
      const readers = [...channel.calls].filter((call) => call instanceof GrpcEventCall);
      for (const call of readers) call.fail(connectionLost());
      if (readers.length === channel.calls.size && this.channels.delete(channel)) channel.client.close();
    }
  }

  private channelWithRoom(): Channel {
    if (this.isClosed) throw connectionLost();
    for (const channel of this.channels) {
      if (!channel.isRetired && channel.calls.size < CALLS_PER_CHANNEL) return channel;
    }
    try {
      const channel = { client: this.dial(), calls: new Set<Call>(), isRetired: false };
      this.channels.add(channel);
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
