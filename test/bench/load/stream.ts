import type { ClientDuplexStream } from '@grpc/grpc-js';
import { Client, credentials, Metadata } from '@grpc/grpc-js';
import { encodeFrame } from '../../../src/wire/native/frames/client-frame.ts';
import type { ServerFrame } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { DeliveryScan } from '../../../src/wire/native/frames/server-frame.ts';
import { ServerFrameReader } from '../../../src/wire/native/frames/server-frame.ts';
import { serviceDefinition } from '../../../src/wire/native/service.ts';

/** The method of sessions. */
export const CONNECT = serviceDefinition(Broker, ['connect']).connect;
/** The window of workers, in tasks. */
export const WINDOW = 4096;
const CHANNEL = {
  'grpc.use_local_subchannel_pool': 1,
  'grpc.max_receive_message_length': -1,
  // Like the SDK.
  'grpc-node.flow_control_window': 1024 * 1024,
  'grpc.ssl_target_name_override': 'localhost',
};

type Move = typeof CONNECT;

/** The credentials of a client, and the CA that it trusts. */
export interface Access {
  readonly token?: string;
  /** The CA certificate of the broker, in PEM. If set, the connection uses TLS. */
  readonly ca?: string;
  /** The client's certificate and key, in PEM. */
  readonly cert?: string;
  readonly key?: string;
}

/** A bidirectional stream of bytes, with its own connection. */
export class ByteStream {
  private readonly client: Client;
  private readonly call: ClientDuplexStream<Buffer, Buffer>;
  private open = true;

  constructor(port: number, method: Move, received: (frame: Buffer) => void, access: Access = {}) {
    this.client = new Client(`127.0.0.1:${port}`, credentialsOf(access), CHANNEL);
    const metadata = new Metadata();
    if (access.token !== undefined) metadata.set('authorization', `Bearer ${access.token}`);
    this.call = this.client.makeBidiStreamRequest(
      method.path,
      method.requestSerialize,
      method.responseDeserialize,
      metadata,
    );
    this.call.on('data', received);
    this.call.on('error', (error) => {
      if (this.open) throw error;
    });
  }

  write(frame: Buffer): boolean {
    return this.call.write(frame);
  }

  close(): void {
    this.open = false;
    this.call.cancel();
    this.client.close();
  }
}

/** Handlers of a {@link FrameSession}. */
export interface SessionEvents {
  /** The batch is acknowledged. */
  published?(batch: number): void;
  settled?(batch: number): void;
  /** The object is reused for the next delivery. */
  delivery?(delivery: DeliveryScan): void;
  /** Called after all other events of a frame. */
  after?(): void;
}

/** A session at the level of frames, which encodes and decodes as little as possible. */
export class FrameSession {
  private readonly stream: ByteStream;
  private readonly waiting: (() => void)[] = [];
  private heartbeatTimer: NodeJS.Timeout | undefined;
  private attached = 0;
  private welcomed = false;

  constructor(port: number, events: SessionEvents, access?: Access) {
    const reader = new ServerFrameReader();
    const visitor = {
      published: ({ batch, refused }: { batch: bigint; refused: readonly { message: string }[] }) => {
        if (refused.length > 0) throw new Error(`publish refused: ${refused[0]!.message}`);
        events.published?.(Number(batch));
      },
      settled: ({ batch, refused }: { batch: bigint; refused: readonly { message: string }[] }) => {
        if (refused.length > 0) throw new Error(`settlement refused: ${refused[0]!.message}`);
        events.settled?.(Number(batch));
      },
      delivery: (delivery: DeliveryScan) => events.delivery?.(delivery),
      control: (frame: ServerFrame) => this.control(frame),
    };
    const received = (frame: Buffer): void => {
      reader.read(frame, visitor);
      events.after?.();
    };
    this.stream = new ByteStream(port, CONNECT, received, access);
  }

  /** Opens the session and attaches it to the mailboxes. Resolves when all are attached. */
  async open(mailboxes: readonly string[], window = WINDOW): Promise<void> {
    this.stream.write(encodeFrame({ hello: { client: 'bench' } }));
    await this.until(() => this.welcomed);
    this.heartbeatTimer = setInterval(() => this.write(encodeFrame({ heartbeat: {} })), 2000);
    for (let first = 0; first < mailboxes.length; first += 1000) {
      const attach = mailboxes
        .slice(first, first + 1000)
        .map((mailbox, index) => ({ attachment: first + index + 1, mailbox, window }));
      this.stream.write(encodeFrame({ attach }));
    }
    await this.until(() => this.attached >= mailboxes.length);
  }

  write(frame: Buffer): void {
    this.stream.write(frame);
  }

  close(): void {
    clearInterval(this.heartbeatTimer);
    this.stream.close();
  }

  private control(frame: ServerFrame): void {
    if (frame.welcome) this.welcomed = true;
    for (const { refusal } of frame.attached) {
      if (refusal) throw new Error(`attach refused: ${refusal.message}`);
      this.attached++;
    }
    for (const resume of this.waiting.splice(0)) resume();
  }

  private async until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>((resolve) => this.waiting.push(resolve));
  }
}

function credentialsOf({ ca, cert, key }: Access) {
  const bytes = (pem: string | undefined): Buffer | null => (pem === undefined ? null : Buffer.from(pem));
  return ca === undefined
    ? credentials.createInsecure()
    : credentials.createSsl(bytes(ca), bytes(key), bytes(cert));
}
