import { AsyncResource } from 'node:async_hooks';
import type { DescMessage, MessageShape } from '@bufbuild/protobuf';
import { create, fromBinary, toBinary, toJsonString } from '@bufbuild/protobuf';
import type { Client } from '../../../../src/api/client.ts';
import type { SessionStream } from '../../../../src/api/sessions/backpressure.ts';
import type { EventCall, Link, LinkEvents, UnaryMethod } from '../../../../src/client/connection/link.ts';
import type { Clock } from '../../../../src/std/clock.ts';
import { sleep } from '../../../../src/std/clock.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { unlessAborted } from '../../../../src/std/timeout.ts';
import { asBuffer } from '../../../../src/wire/codec/bytes.ts';
import { Admin } from '../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { ReadEventsRequestSchema } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { ClientFrameSchema, ServerFrameSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { Link as Ends, Interceptor } from '../../../conformance/replay/session-proxy.ts';

/** What lies between one process with the SDK and the broker. */
export interface Network {
  readonly broker: Client;
  readonly clock: Clock;
  /** Runs no callback after the process has died. */
  readonly processClock: Clock;
  readonly latencyMs: () => number;
  readonly interceptor: Interceptor | undefined;
  readonly trace: ((line: string) => void) | undefined;
}

/** A message does not carry the `AsyncLocalStorage` of its sender. */
const SOCKET = new AsyncResource('VirtualSocket');

/** Replaces gRPC: passes frames and calls between the SDK and the broker's API, with random delays. */
export class SimLink implements Link {
  private readonly network: Network;
  private readonly events: LinkEvents;
  private readonly session: SessionStream;
  private readonly up: (arrive: () => void) => void;
  private readonly down: (arrive: () => void) => void;
  private isOpen = true;
  private readonly ends: Ends = {
    toBroker: (frame) =>
      this.toBroker(asBuffer(toBinary(ClientFrameSchema, create(ClientFrameSchema, frame)))),
    toWorker: (frame) =>
      this.toClient(asBuffer(toBinary(ServerFrameSchema, create(ServerFrameSchema, frame)))),
  };

  constructor(network: Network, events: LinkEvents) {
    const { broker, clock, processClock, interceptor } = network;
    this.network = network;
    this.events = events;
    this.up = this.orderedChannel(clock);
    this.down = this.orderedChannel(processClock);
    this.session = broker.openSession({
      peer: 'sim',
      busy: false,
      write: (frame) => {
        const copy = Buffer.from(frame);
        if (interceptor) interceptor.fromBroker(fromBinary(ServerFrameSchema, copy), this.ends);
        else this.toClient(copy);
        return true;
      },
      end: (error) => this.down(() => this.cut(error)),
      pause() {},
      resume() {},
    });
  }

  write(frame: Buffer): boolean {
    const { interceptor } = this.network;
    const copy = Buffer.from(frame);
    if (interceptor) interceptor.fromWorker(fromBinary(ClientFrameSchema, copy), this.ends);
    else this.toBroker(copy);
    return true;
  }

  end(): void {
    this.up(() => this.down(() => this.cut()));
  }

  destroy(): void {
    if (this.isOpen) this.network.clock.soon(() => this.session.closed());
    this.isOpen = false;
  }

  /** Breaks the connection. The frames on their way are lost. */
  cut(error = new HubError('unavailable', 'the connection is closed')): void {
    if (!this.isOpen) return;
    this.destroy();
    this.events.closed(error);
  }

  /** The methods of the API have the names of the RPCs. */
  async call<I extends DescMessage, O extends DescMessage>(
    { parent, localName, input, output }: UnaryMethod<I, O>,
    request: MessageShape<I>,
  ): Promise<MessageShape<O>> {
    const { broker, clock, processClock, latencyMs, trace } = this.network;
    await sleep(clock, latencyMs());
    trace?.(`calls ${localName} ${toJsonString(input, request)}`);
    try {
      const response = await (parent === Admin ? broker.admin : broker)[localName](request);
      return localName === 'readJournal' ? fromBinary(output, Buffer.from(response.bytes)) : response;
    } finally {
      await sleep(processClock, latencyMs());
    }
  }

  readEvents(request: Buffer): EventCall {
    const { broker, processClock, latencyMs } = this.network;
    const stop = new AbortController();
    const events = broker.events(fromBinary(ReadEventsRequestSchema, request), stop.signal);
    const pages = events[Symbol.asyncIterator]();
    const read = async (): Promise<Buffer | undefined> => {
      const page = await pages.next();
      const bytes = page.done ? undefined : Buffer.from(page.value.bytes);
      await sleep(processClock, latencyMs());
      return bytes;
    };
    const cancel = (): void => {
      stop.abort(new HubError('unavailable', 'the call has ended'));
      void pages.return?.(undefined);
    };
    return { next: () => unlessAborted(read(), stop.signal), finish: cancel, cancel, timeOut: cancel };
  }

  private toBroker(frame: Buffer): void {
    this.up(() => {
      this.network.trace?.(`sends ${toJsonString(ClientFrameSchema, fromBinary(ClientFrameSchema, frame))}`);
      this.session.receive(frame);
    });
  }

  private toClient(frame: Buffer): void {
    this.down(() => {
      this.network.trace?.(`gets ${toJsonString(ServerFrameSchema, fromBinary(ServerFrameSchema, frame))}`);
      this.events.frame(frame);
    });
  }

  private orderedChannel(clock: Clock): (arrive: () => void) => void {
    const queue: (() => void)[] = [];
    const next = (): void => {
      if (this.isOpen) SOCKET.runInAsyncScope(queue.shift()!);
    };
    return (arrive) => {
      queue.push(arrive);
      clock.after(this.network.latencyMs(), next);
    };
  }
}
