import type { ClientDuplexStream, ServiceError } from '@grpc/grpc-js';
import { status } from '@grpc/grpc-js';
import type { Clock } from '../../std/clock.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import { errorOf, errorOfRefusal } from '../../wire/native/status.ts';
import type { ReaderChange } from '../../wire/native/streams/event-streams.ts';
import {
  READER_CREDIT_BYTES,
  readReaderPages,
  writeReaderChange,
} from '../../wire/native/streams/event-streams.ts';
import type { EventCall } from './link.ts';

/** After this long without a request, an empty one keeps proxies from ending the call, in milliseconds. */
const KEEP_ALIVE_MS = 10_000;
/** Far above any valid request, in bytes. One above the broker's message size would end the call for all readers. */
const MAX_REQUEST_BYTES = 64 * 1024;
const EMPTY_REQUEST = Buffer.alloc(0);

/** One `ReadEventStreams` call. Each of its readers behaves like a `ReadEvents` call. It ends with its last reader. */
export class SharedCall {
  /** Whether the call takes further readers. */
  isOpen = true;
  private readonly stream: ClientDuplexStream<Buffer, Buffer>;
  private readonly clock: Clock;
  private readonly onTimeout: () => void;
  private readonly readers = new ChurnMap<number, SharedReader>();
  private lastNumber = 0;
  private lastRequestAt = 0;
  private hasTimedOut = false;

  /** `onTimeout` is called when a reader has had no response for too long. */
  constructor(stream: ClientDuplexStream<Buffer, Buffer>, clock: Clock, onTimeout: () => void) {
    this.stream = stream;
    this.clock = clock;
    this.onTimeout = onTimeout;
    stream.on('data', (response: Buffer) => this.receive(response));
    stream.on('error', (error: ServiceError) => this.failed(error));
    stream.on('end', () => this.fail(new HubError('unavailable', 'the broker has ended the call')));
  }

  /** Starts a reader with a serialized `agenthub.v1.ReadEventsRequest`. */
  add(request: Buffer): EventCall {
    if (request.length > MAX_REQUEST_BYTES)
      throw new HubError(
        'exhausted',
        `the mailbox and id have ${request.length} bytes; pass those of a task`,
      );
    const number = ++this.lastNumber;
    const reader = new SharedReader({
      returnCredit: (credit) => this.change(number, { credit }),
      stop: (isSilent) => {
        if (isSilent) this.timedOut();
        this.change(number, 'stop');
        this.remove(number);
      },
    });
    this.readers.set(number, reader);
    this.change(number, { start: request });
    return reader;
  }

  /** Fails all readers, and cancels the call, unless it has ended. */
  fail(error: HubError): void {
    this.isOpen = false;
    for (const reader of this.readers.values()) reader.end(error);
    this.readers.clear();
    this.stream.cancel();
  }

  private receive(response: Buffer): void {
    try {
      const ends = readReaderPages(response, (number, page) => this.readers.get(number)?.add(page));
      for (const { reader, refusal } of ends) {
        this.readers.get(reader)?.end(refusal && errorOfRefusal(refusal));
        this.remove(reader);
      }
    } catch (error) {
      this.fail(toHubError(error));
    }
    if (this.isOpen && this.clock.elapsed() - this.lastRequestAt >= KEEP_ALIVE_MS) this.send(EMPTY_REQUEST);
  }

  private failed(error: ServiceError): void {
    // A broker that is short of memory resets the call. That refuses no reader, so all resume.
    const isOverload = error.code === status.RESOURCE_EXHAUSTED;
    this.fail(isOverload ? new HubError('unavailable', error.details) : errorOf(error));
  }

  private timedOut(): void {
    this.hasTimedOut = true;
    this.onTimeout();
  }

  private remove(number: number): void {
    if (!this.readers.delete(number) || this.readers.size > 0) return;
    this.isOpen = false;
    // Node.js closes a connection on which too many calls are cancelled.
    if (this.hasTimedOut) this.stream.cancel();
    else this.stream.end();
  }

  private change(number: number, change: ReaderChange): void {
    if (this.readers.has(number)) this.send(writeReaderChange(number, change));
  }

  private send(request: Buffer): void {
    this.lastRequestAt = this.clock.elapsed();
    this.stream.write(request);
  }
}

/** What a reader tells its call. */
interface ReaderHooks {
  returnCredit(bytes: number): void;
  stop(isSilent: boolean): void;
}

/** The pages of one reader that the program has not taken yet. Its credit limits their size. */
class SharedReader implements EventCall {
  private readonly hooks: ReaderHooks;
  private readonly pages: Buffer[] = [];
  private takenBytes = 0;
  private outcome: { readonly error: HubError | undefined } | undefined;
  private wake: (() => void) | undefined;

  constructor(hooks: ReaderHooks) {
    this.hooks = hooks;
  }

  async next(): Promise<Buffer | undefined> {
    if (this.pages.length === 0 && !this.outcome) await new Promise<void>((resolve) => (this.wake = resolve));
    const page = this.pages.shift();
    if (page === undefined && this.outcome?.error) throw this.outcome.error;
    this.takenBytes += page?.length ?? 0;
    if (this.takenBytes >= READER_CREDIT_BYTES / 2) {
      this.hooks.returnCredit(this.takenBytes);
      this.takenBytes = 0;
    }
    return page;
  }

  /** The broker ends the reader after its last page. */
  finish(): void {}

  cancel(): void {
    this.stop(new HubError('cancelled', 'the reader was stopped'), false);
  }

  timeOut(): void {
    this.stop(new HubError('unavailable', 'the broker has stopped responding'), true);
  }

  /** Copies a small page, which would keep the pages of all other readers in memory. */
  add(page: Buffer): void {
    this.pages.push(page.length < READER_CREDIT_BYTES ? Buffer.from(page) : page);
    this.wake?.();
  }

  /** Ends the reader after its pages; without an error, with OK. */
  end(error: HubError | undefined): void {
    this.outcome ??= { error };
    this.wake?.();
  }

  private stop(why: HubError, isSilent: boolean): void {
    this.end(why);
    this.hooks.stop(isSilent);
  }
}
