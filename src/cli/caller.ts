import type {
  DescMessage,
  DescMethodClientStreaming,
  MessageInitShape,
  MessageShape,
} from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import type { Client } from '@grpc/grpc-js';
import { connectivityState, Metadata } from '@grpc/grpc-js';
import { brokerRefusal } from '../client/connection/broker-check.ts';
import type { TlsOptions } from '../client/connection/dial.ts';
import { callOnce } from '../client/connection/dial.ts';
import { Dialer } from '../client/connection/dialer.ts';
import type { UnaryMethod } from '../client/connection/link.ts';
import { READS_PAYLOAD_REFS } from '../wire/native/tasks/payload-ref.ts';
import { unreachable } from '../client/connection/unreachable.ts';
import type { Clock } from '../std/clock.ts';
import type { HubError } from '../std/errors.ts';
import { toHubError } from '../std/errors.ts';
import { firstFrame } from './first-frame.ts';
import { sendStream } from './transfer/send-stream.ts';

/** Addresses of the brokers of one cluster, and credentials for them. */
export interface Target {
  /** One gRPC target, or several separated by commas. */
  readonly address: string;
  readonly token: string | undefined;
  readonly namespace?: string | undefined;
  readonly tls: TlsOptions | undefined;
}

const TIMEOUT_MS = 30_000;
/** How long to try one of several addresses, in milliseconds. */
const CONNECT_MS = 3_000;

/**
 * Makes unary calls without a session, so it also works while the broker starts or drains and refuses sessions. Of
 * several brokers it calls the first reachable one, and keeps using that broker while it stays reachable.
 */
export class Caller implements Disposable {
  private target: Target;
  private readonly clock: Clock;
  private readonly dialer: Dialer;
  private clients: readonly Client[];
  private current: Client;
  private hasCalled = false;
  private checked: Promise<void> | undefined;
  private token: string | undefined;
  private readonly reload: () => Target;

  /** `reload` reads the token and the certificates again, which may have been rotated since the command began. */
  constructor(target: Target, clock: Clock, reload = () => target) {
    const { address, token, tls } = target;
    this.token = token;
    this.reload = reload;
    this.target = target;
    this.clock = clock;
    this.dialer = new Dialer(tls && (() => this.reloaded().tls ?? tls), {
      'grpc.max_receive_message_length': -1,
      'grpc.max_reconnect_backoff_ms': 2000,
    });
    this.clients = address.split(',').map((one) => this.dialer.dial(one, tls));
    this.current = this.clients[0]!;
  }

  /** Omits the check that the broker is new enough, for a command that shows the versions. */
  acceptAnyVersion(): void {
    this.checked = Promise.resolve();
  }

  /** @throws HubError of the broker; `unavailable` if there is none, or no response; `precondition` if it is too old. */
  async call<I extends DescMessage, O extends DescMessage>(
    method: UnaryMethod<I, O>,
    request: MessageInitShape<I>,
  ): Promise<MessageShape<O>> {
    await this.selectClient();
    await (this.checked ??= this.checkBroker());
    const deadline = this.clock.now() + TIMEOUT_MS;
    const message = create(method.input, request);
    const { token } = this;
    try {
      return await callOnce(this.current, method, message, this.metadata(), deadline);
    } catch (error) {
      const failure = toHubError(error);
      if (failure.code !== 'unauthenticated') throw this.explain(failure);
      this.token = this.reloaded().token || token;
      if (this.token === token) throw failure;
      return this.call(method, request);
    }
  }

  /** Makes a call with a streaming request. Rejects like {@link call}, or with the error of `requests`. */
  async stream<I extends DescMessage>(
    method: DescMethodClientStreaming<I>,
    requests: AsyncIterable<MessageInitShape<I>>,
  ): Promise<void> {
    await this.selectClient();
    await (this.checked ??= this.checkBroker());
    const failure = await sendStream(this.current, method, requests, this.metadata(), this.clock);
    if (failure) throw this.explain(failure);
  }

  [Symbol.dispose](): void {
    for (const client of this.clients) client.close();
  }

  /** A broker that is too old would ignore parts of a request. If no session opens, the call itself decides. */
  private async checkBroker(): Promise<void> {
    const frame = await firstFrame(this.current, this.metadata(), this.clock.now() + CONNECT_MS);
    const refusal = frame && brokerRefusal(frame);
    if (refusal) throw refusal;
  }

  /** The previous target if a file can't be read, as during a rotation. */
  private reloaded(): Target {
    try {
      return (this.target = this.reload());
    } catch {
      return this.target;
    }
  }

  private metadata(): Metadata {
    const { namespace } = this.target;
    const metadata = new Metadata();
    // HTTP/2 servers drop a header that ends with a space, so an empty token would count as no token.
    if (this.token !== undefined) metadata.set('authorization', `Bearer ${this.token}`.trimEnd());
    if (namespace !== undefined) metadata.set('agenthub-namespace', namespace);
    metadata.set(READS_PAYLOAD_REFS, '1');
    return metadata;
  }

  /** Connects before the call, because a failed call may have taken effect, and can't be retried on another broker. */
  private async selectClient(): Promise<void> {
    const index = this.clients.indexOf(this.current);
    // The files were just read, and a second read of a named pipe would block.
    if (this.hasCalled) this.clients = this.clients.map((client) => this.dialer.renew(client));
    this.hasCalled = true;
    this.current = this.clients[index]!;
    if (this.clients.length === 1) return;
    for (const client of new Set([this.current, ...this.clients])) {
      // A concurrent call may have replaced the client.
      if (!(await connects(client, this.clock.now() + CONNECT_MS)) || !this.clients.includes(client))
        continue;
      this.current = client;
      return;
    }
  }

  private explain(error: HubError): HubError {
    const reached =
      !/^(No connection established|Name resolution failed|Deadline exceeded|Connection dropped|read ECONNRESET|a proxy has)/.test(
        error.message,
      );
    return reached ? error : unreachable(this.target.address, error);
  }
}

/** Whether the client is connected by the deadline. Unlike `waitForReady`, this gives up at the first failure. */
async function connects(client: Client, deadline: number): Promise<boolean> {
  const channel = client.getChannel();
  for (;;) {
    const state = channel.getConnectivityState(true);
    if (state === connectivityState.READY) return true;
    if (state === connectivityState.TRANSIENT_FAILURE || state === connectivityState.SHUTDOWN) return false;
    const timeout = await new Promise((resolve) => channel.watchConnectivityState(state, deadline, resolve));
    if (timeout !== undefined) return false;
  }
}
