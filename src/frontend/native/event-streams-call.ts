import type { Client } from '../../api/client.ts';
import { refusalOf, statusOf } from '../../obs/internal-errors.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import type { HubError } from '../../std/errors.ts';
import { invalid, toHubError } from '../../std/errors.ts';
import type { ServerCall } from '../../transport/grpc/call.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import { decode } from '../../wire/codec/decode.ts';
import type { ReadEventsRequest } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { ReadEventStreamsRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  READER_CREDIT_BYTES,
  writeReaderEnd,
  writeReaderPage,
} from '../../wire/native/streams/event-streams.ts';

/** The size limit of a response with more than one page, in bytes. */
const RESPONSE_BYTES = 128 * 1024;
/** The interval of empty responses, for a client whose readers have no credit, in milliseconds. */
const KEEP_ALIVE_MS = 4000;
/** How many readers may catch up at a time. Each may get a page of several MiB. */
const MAX_PERMITS = 8;
/** When a permit expires without a page, so that a shard without an owner delays no other reader, in milliseconds. */
const PERMIT_MS = 100;

interface Reader {
  readonly stopped: AbortController;
  credit: number;
  /** Set while the reader waits for credit. */
  onCredit: (() => void) | undefined;
}

/**
 * Serves one `ReadEventStreams` call. The pages of one tick, which are usually those of one commit, share a response.
 *
 * A reader gets its next page only if it has credit, so a slow reader delays no other. Readers that may be behind need a permit,
 * which is not granted while the socket is congested. So the broker buffers at most one page for each reader that was up to date,
 * and those pages count against the memory of the connection.
 */
export class EventStreamsCall {
  private readonly client: Pick<Client, 'events'>;
  private readonly call: ServerCall<Buffer, Buffer>;
  private readonly clock: Clock;
  private readonly readers = new ChurnMap<number, Reader>();
  private readonly response = new ByteWriter();
  private lastNumber = 0;
  private isFlushScheduled = false;
  private isCongested = false;
  private permitsInUse = 0;
  /** The readers that wait for a permit, oldest first. */
  private readonly queued: (() => void)[] = [];
  private keepAlive: Timer | undefined;

  constructor(client: Pick<Client, 'events'>, call: ServerCall<Buffer, Buffer>, clock: Clock) {
    this.client = client;
    this.call = call;
    this.clock = clock;
  }

  /** Handles the requests until the call ends. */
  serve(): void {
    const { call } = this;
    call.on('data', (request) => this.receive(request));
    call.on('end', () => call.end());
    call.on('close', () => {
      this.keepAlive?.cancel();
      for (const number of [...this.readers.keys()]) this.stop(number);
      for (const begin of this.queued.splice(0)) begin();
    });
    this.scheduleKeepAlive();
  }

  private receive(request: Buffer): void {
    const { reader: number, change } = decode(ReadEventStreamsRequestSchema, request);
    const reader = this.readers.get(number);
    if (change.case === 'start') this.start(number, change.value);
    else if (change.case === 'stop') this.stop(number);
    else if (change.case === 'credit' && reader) {
      reader.credit += change.value;
      if (reader.credit > 0) reader.onCredit?.();
    }
  }

  private start(number: number, request: ReadEventsRequest): void {
    if (number <= this.lastNumber) throw invalid('reader', `must be higher than ${this.lastNumber}`);
    this.lastNumber = number;
    const reader = { stopped: new AbortController(), credit: READER_CREDIT_BYTES, onCredit: undefined };
    this.readers.set(number, reader);
    this.sendPages(number, reader, request).then(
      () => this.end(number, undefined),
      (error: unknown) => this.end(number, toHubError(error)),
    );
  }

  private async sendPages(number: number, reader: Reader, request: ReadEventsRequest): Promise<void> {
    const { signal } = reader.stopped;
    let releasePermit: (() => void) | undefined = await this.acquirePermit();
    try {
      for await (const { bytes, isLast } of this.client.events(request, signal)) {
        if (signal.aborted) return;
        if (this.response.length > 0 && this.response.length + bytes.length > RESPONSE_BYTES) this.flush();
        writeReaderPage(this.response, number, bytes);
        this.written();
        reader.credit -= bytes.length;
        if (isLast) return;
        releasePermit?.();
        const mayBeBehind = reader.credit <= 0 || this.isCongested;
        if (reader.credit <= 0) await new Promise<void>((resolve) => (reader.onCredit = resolve));
        releasePermit = mayBeBehind && this.readers.has(number) ? await this.acquirePermit() : undefined;
      }
    } finally {
      releasePermit?.();
    }
  }

  /** Resolves with the function that releases the permit. */
  private async acquirePermit(): Promise<() => void> {
    await new Promise<void>((begin) => {
      this.queued.push(begin);
      this.grantPermits();
    });
    let timer: Timer | undefined;
    const end = (): void => {
      if (!timer) return;
      timer.cancel();
      timer = undefined;
      this.permitsInUse--;
      this.grantPermits();
    };
    timer = this.clock.after(PERMIT_MS, end);
    return end;
  }

  /** Requests wait too, because a reader counts against `limits.readers` only once it has had a permit. */
  private grantPermits(): void {
    while (!this.isCongested && this.permitsInUse < MAX_PERMITS && this.queued.length > 0) {
      this.permitsInUse++;
      this.queued.shift()!();
    }
    if (this.queued.length > 0) this.call.pause();
    else this.call.resume();
  }

  private stop(number: number): void {
    const reader = this.readers.get(number);
    this.readers.delete(number);
    reader?.stopped.abort();
    reader?.onCredit?.();
  }

  private end(number: number, error: HubError | undefined): void {
    if (!this.readers.delete(number)) return;
    // The credentials are those of the call, so only a new call can help.
    if (error?.code === 'unauthenticated') {
      this.flush();
      return this.call.fail(statusOf(error));
    }
    writeReaderEnd(this.response, number, error && refusalOf(0, error));
    this.written();
  }

  private written(): void {
    if (this.response.length >= RESPONSE_BYTES) return this.flush();
    if (this.isFlushScheduled) return;
    this.isFlushScheduled = true;
    this.clock.soon(() => {
      this.isFlushScheduled = false;
      if (this.response.length > 0) this.flush();
    });
  }

  private flush(): void {
    const hasRoom = this.call.write(this.response.written(), () => this.sent());
    this.response.clear(2 * RESPONSE_BYTES);
    this.isCongested ||= !hasRoom;
  }

  private sent(): void {
    if (!this.isCongested || this.call.writableLength > 0) return;
    this.isCongested = false;
    this.grantPermits();
  }

  private scheduleKeepAlive(): void {
    const wasIdle = this.readers.size === 0;
    const { lastNumber } = this;
    this.keepAlive = this.clock.after(KEEP_ALIVE_MS, () => {
      // Only readers check the credentials again.
      if (wasIdle && lastNumber === this.lastNumber) return this.call.end();
      if (!this.isCongested) this.flush();
      this.scheduleKeepAlive();
    });
  }
}
