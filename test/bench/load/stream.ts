import type { ClientDuplexStream } from '@grpc/grpc-js';
import { Client, credentials } from '@grpc/grpc-js';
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
};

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

/** A session at the level of frames, which encodes and decodes as little as possible. It has its own connection. */
export class FrameSession {
  private readonly client: Client;
  private readonly stream: ClientDuplexStream<Buffer, Buffer>;
  private readonly waiting: (() => void)[] = [];
  private heartbeatTimer: NodeJS.Timeout | undefined;
  private attached = 0;
  private welcomed = false;
  private isClosed = false;

  constructor(port: number, events: SessionEvents) {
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
    this.client = new Client(`127.0.0.1:${port}`, credentials.createInsecure(), CHANNEL);
    const { path, requestSerialize, responseDeserialize } = CONNECT;
    this.stream = this.client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize);
    this.stream.on('data', received);
    this.stream.on('error', (error) => {
      if (!this.isClosed) throw error;
    });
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
    this.isClosed = true;
    this.stream.cancel();
    this.client.close();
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
