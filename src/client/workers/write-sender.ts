import type { Clock, Timer } from '../../std/clock.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import { HubError } from '../../std/errors.ts';
import type { Welcome, WriteAck } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Suspension } from '../../wire/native/frames/client-batch.ts';
import { contentSize, WriteBatchWriter } from '../../wire/native/frames/client-batch.ts';
import { errorOfRefusal } from '../../wire/native/status.ts';
import { encodeContent } from '../values/content.ts';
import type { Delivery, Leases } from '../connection/delivery.ts';
import { isTemporary, PermanentError } from '../failures.ts';
import { brokerTooOld, checkStreamsLevel, STREAMS_LEVEL } from '../connection/feature-level.ts';
import type { SizedContent } from './lease-writer.ts';
import { LeaseWriter } from './lease-writer.ts';
import type { SendBuffer } from '../connection/send-buffer.ts';

const RETRY_MS = 200;
const MAX_BATCH_WRITES = 1_000;
/** Room in a frame for everything around the content of a write or a suspension. */
const ENVELOPE_BYTES = 1024;
const FEATURE = 'output, saved state and suspension';

/**
 * Sends the writes of all leases of a session. The writes of one tick of the event loop leave as one batch, and are sent
 * again on each new connection until the broker has acknowledged them.
 */
export class WriteSender {
  private readonly sendBuffer: SendBuffer;
  private readonly leases: Leases;
  private readonly clock: Clock;
  private readonly batchWriter = new WriteBatchWriter();
  /** Writers with a write to send. */
  private ready: LeaseWriter[] = [];
  /** The writers of each batch, in the order of their writes. */
  private readonly unacknowledged = new ChurnMap<number, readonly LeaseWriter[]>();
  private readonly retries = new Set<Timer>();
  private batch = 0;
  private level = 0;
  private chunkBytes = Infinity;
  private frameBytes = Infinity;
  private batchWrites = MAX_BATCH_WRITES;

  constructor(sendBuffer: SendBuffer, leases: Leases, clock: Clock) {
    this.sendBuffer = sendBuffer;
    this.leases = leases;
    this.clock = clock;
  }

  /** Creates the writer of a lease. */
  open(delivery: Delivery): LeaseWriter {
    return new LeaseWriter(delivery, this.enqueue);
  }

  /**
   * Encodes a chunk, a state or a question for the connected broker.
   *
   * @throws HubError `invalid` if the value can't be encoded or is too large; `precondition` if the broker is too old.
   */
  encode(value: unknown, field: string): SizedContent {
    checkStreamsLevel(this.level, FEATURE);
    const content = encodeContent(value, field);
    const bytes = contentSize(content);
    checkSize(field, bytes, this.chunkBytes, 'limits.chunkBytes');
    this.checkFitsFrame(field, bytes);
    return { content, bytes };
  }

  /** Encodes a question and an optional state, which share a frame. Throws like {@link encode}. */
  encodeSuspension(question: unknown, state: unknown): Suspension {
    const asked = this.encode(question, 'question');
    const saved = state === undefined ? undefined : this.encode(state, 'state');
    this.checkFitsFrame('suspension', asked.bytes + (saved?.bytes ?? 0));
    return { question: asked.content, state: saved?.content };
  }

  /** Called when a new connection is ready: sends all unacknowledged writes again. */
  onConnected({ level, limits }: Welcome): void {
    this.level = level;
    this.chunkBytes = limits?.chunkBytes || Infinity;
    this.frameBytes = limits?.frameBytes || Infinity;
    this.batchWrites = Math.min(MAX_BATCH_WRITES, limits?.batchTasks || Infinity);
    this.ready = [...this.unacknowledged.values(), this.ready].flat();
    this.unacknowledged.clear();
  }

  /** Sends the writes that became ready in this tick. */
  flush(): void {
    if (this.ready.length === 0) return;
    const { batchWriter } = this;
    const { batchBytes } = this.sendBuffer;
    let writers: LeaseWriter[] = [];
    for (const writer of this.ready.splice(0)) {
      // After a reconnect to an older broker, the write would be ignored and never acknowledged.
      if (this.level < STREAMS_LEVEL) writer.stop(brokerTooOld(FEATURE));
      if (writer.hasStopped) continue;
      const write = writer.currentWrite(batchBytes);
      const isFull = writers.length >= this.batchWrites || batchWriter.bytes + write.bytes > batchBytes;
      if (writers.length > 0 && isFull) {
        this.send(writers);
        writers = [];
      }
      if (writers.length === 0) batchWriter.open(++this.batch);
      batchWriter.add(writer.delivery.frame, writer.delivery.lease, write);
      writers.push(writer);
    }
    if (writers.length > 0) this.send(writers);
  }

  acknowledged(ack: WriteAck): void {
    const batch = Number(ack.batch);
    const writers = this.unacknowledged.get(batch);
    if (writers === undefined) return;
    this.unacknowledged.delete(batch);
    const refusals = new Map(ack.refused.map((refusal) => [refusal.index, refusal]));
    writers.forEach((writer, index) => {
      const refusal = refusals.get(index);
      if (refusal === undefined) writer.acknowledged();
      else this.refused(writer, errorOfRefusal(refusal));
    });
  }

  /** Called when the session has ended. Its workers stop their writers. */
  onSessionEnd(): void {
    this.ready = [];
    this.unacknowledged.clear();
    for (const timer of this.retries) timer.cancel();
    this.retries.clear();
  }

  private readonly enqueue = (writer: LeaseWriter): void => {
    this.ready.push(writer);
    this.sendBuffer.scheduleFlush();
  };

  /** The broker would end each connection on which a larger frame is sent. */
  private checkFitsFrame(field: string, bytes: number): void {
    checkSize(field, bytes, this.frameBytes - ENVELOPE_BYTES, 'grpc.maxMessageBytes');
  }

  private send(writers: readonly LeaseWriter[]): void {
    this.unacknowledged.set(this.batch, writers);
    this.sendBuffer.add(this.batchWriter.take());
  }

  private refused(writer: LeaseWriter, error: HubError): void {
    if (error.code === 'aborted') this.abort(writer.delivery, error.message);
    else if (error.retryAfterMs !== undefined || isTemporary(error)) this.retry(writer, error);
    else writer.stop(new PermanentError(error.message));
  }

  /** The lease has ended. The refusal may arrive before the broker's `Abort`, or instead of it. */
  private abort(delivery: Delivery, reason: string): void {
    if (!this.leases.remove(delivery)) return;
    delivery.awaitsStop = true;
    delivery.receiver?.aborted(delivery, reason);
  }

  private retry(writer: LeaseWriter, { retryAfterMs = RETRY_MS }: HubError): void {
    const timer = this.clock.after(retryAfterMs, () => {
      this.retries.delete(timer);
      this.enqueue(writer);
    });
    this.retries.add(timer);
  }
}

function checkSize(field: string, bytes: number, maxBytes: number, limit: string): void {
  if (bytes <= maxBytes) return;
  const message = `the ${field} has ${bytes} bytes, but the broker accepts at most ${maxBytes} (${limit})`;
  throw new HubError('invalid', message, { field, limit });
}
