import type { Clock, Timer } from '../../std/clock.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import { HubError } from '../../std/errors.ts';
import type { Welcome, WriteAck } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Suspension } from '../../wire/native/frames/client-batch.ts';
import { contentSize, WriteBatchWriter } from '../../wire/native/frames/client-batch.ts';
import { errorOfRefusal } from '../../wire/native/status.ts';
import { encodeContent } from '../values/content.ts';
import { wellFormed } from '../values/payload.ts';
import type { Delivery, Leases } from '../connection/delivery.ts';
import { isTemporary, PermanentError } from '../tasks/failures.ts';
import { CostReports } from './cost-reports.ts';
import type { SizedContent, SizedWrite, WriteQueue } from './lease-writer.ts';
import { LeaseWriter } from './lease-writer.ts';
import type { SendBuffer } from '../connection/send-buffer.ts';

const RETRY_MS = 200;
/** The shortest interval between the frames that only continue output, in milliseconds. */
const OUTPUT_INTERVAL_MS = 20;
/** So many held writes leave before the interval ends: a larger frame would save little, and delay all its chunks. */
const MAX_HELD_WRITES = 256;
const MAX_BATCH_WRITES = 1_000;
/** Room in a frame for everything around the content of a write or a suspension. */
const ENVELOPE_BYTES = 1024;

/** A write that has only the cost of its delivery, or a warning. It does not wait for other writes. */
interface UnnumberedWrite {
  readonly delivery: Delivery;
  readonly warning?: Uint8Array;
}

type Source = LeaseWriter | UnnumberedWrite;

/**
 * Sends the writes of all leases of a session. The writes of one tick of the event loop leave as one batch, and are sent
 * again on each new connection until the broker has acknowledged them.
 *
 * A model emits its tokens one by one, and a frame costs far more than a token. So the chunks that continue the output of
 * their tasks leave together, at most every {@link OUTPUT_INTERVAL_MS}.
 */
export class WriteSender implements WriteQueue {
  readonly costs: CostReports;
  /** The feature level that all brokers support. */
  clusterLevel = 0;
  private readonly sendBuffer: SendBuffer;
  private readonly leases: Leases;
  private readonly clock: Clock;
  private readonly batchWriter = new WriteBatchWriter();
  /** Writers with a write to send. */
  private ready: Source[] = [];
  /** Writers whose write waits for the interval. */
  private held = new Set<LeaseWriter>();
  private heldTimer: Timer | undefined;
  private heldSentAt = -Infinity;
  /** The writers of each batch, in the order of their writes. */
  private readonly unacknowledged = new ChurnMap<number, readonly Source[]>();
  private readonly retries = new Set<Timer>();
  private batch = 0;
  /** The largest chunk, question, answer or state, in bytes. */
  chunkBytes = Infinity;
  private frameBytes = Infinity;
  private writeBytes = Infinity;
  private batchWrites = MAX_BATCH_WRITES;

  constructor(sendBuffer: SendBuffer, leases: Leases, clock: Clock) {
    this.sendBuffer = sendBuffer;
    this.leases = leases;
    this.clock = clock;
    this.costs = new CostReports(clock, (delivery) => this.enqueue({ delivery }));
  }

  /** The size of the parts into which the result of a step is cut. */
  get partBytes(): number {
    // The last part shares its write with the id, the name and the key of its step.
    return Math.min(
      this.chunkBytes,
      this.writeBytes,
      this.sendBuffer.batchBytes,
      this.frameBytes - 2 * ENVELOPE_BYTES,
    );
  }

  /** Creates the writer of a lease. */
  open(delivery: Delivery): LeaseWriter {
    return new LeaseWriter(delivery, this);
  }

  enqueue(writer: Source): void {
    this.ready.push(writer);
    this.sendBuffer.scheduleFlush();
  }

  release(writer: LeaseWriter): void {
    if (this.held.delete(writer)) this.enqueue(writer);
  }

  hold(writer: LeaseWriter): void {
    this.held.add(writer);
    if (this.held.size >= MAX_HELD_WRITES) return this.sendHeld();
    if (this.heldTimer) return;
    const waitMs = this.heldSentAt + OUTPUT_INTERVAL_MS - this.clock.elapsed();
    if (waitMs > 0) this.heldTimer = this.clock.after(waitMs, () => this.sendHeld());
    else this.sendHeld();
  }

  /** Sends a serialized `agenthub.v1.JournalEntry` with a warning, which may follow the end of the lease. */
  sendWarning(delivery: Delivery, warning: Uint8Array): void {
    this.enqueue({ delivery, warning });
  }

  /**
   * Encodes a chunk, a state or a question for the connected broker.
   *
   * @throws HubError `invalid` if the value can't be encoded or is too large.
   */
  encode(value: unknown, field: string): SizedContent {
    const content = encodeContent(value, field);
    const bytes = contentSize(content);
    checkSize(field, bytes, this.chunkBytes, 'limits.chunkBytes');
    this.checkFitsFrame(field, bytes);
    return { content, bytes };
  }

  /** Encodes a question, an optional state and a schema, which share a frame. Throws like {@link encode}. */
  encodeSuspension(question: unknown, state: unknown, schema = ''): Suspension {
    const asked = this.encode(wellFormed(question), 'question');
    const saved = state === undefined ? undefined : this.encode(state, 'state');
    this.checkFitsFrame('suspension', asked.bytes + (saved?.bytes ?? 0) + Buffer.byteLength(schema));
    return { question: asked.content, state: saved?.content };
  }

  /** Called when a new connection is ready: sends all unacknowledged writes again. */
  onConnected({ level, limits }: Welcome): void {
    this.clusterLevel = level;
    this.writeBytes = limits?.streamBytes || Infinity;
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
    let writers: Source[] = [];
    for (const writer of this.ready.splice(0)) {
      const write = writer instanceof LeaseWriter ? this.writeOf(writer) : this.unnumberedWriteOf(writer);
      if (write === undefined) continue;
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
      const error = refusal && errorOfRefusal(refusal);
      if (writer instanceof LeaseWriter) {
        if (error === undefined) writer.acknowledged();
        else this.refused(writer, error);
      } else if (error?.retryAfterMs !== undefined) this.retry(writer, error);
    });
  }

  /** Called when the session has ended. Its workers stop their writers. */
  onSessionEnd(): void {
    this.ready = [];
    this.held.clear();
    this.heldTimer?.cancel();
    this.unacknowledged.clear();
    for (const timer of this.retries) timer.cancel();
    this.retries.clear();
    this.costs.clear();
  }

  private sendHeld(): void {
    const { held } = this;
    this.held = new Set();
    this.heldTimer?.cancel();
    this.heldTimer = undefined;
    this.heldSentAt = this.clock.elapsed();
    for (const writer of held) this.enqueue(writer);
  }

  private readonly takeCost = (delivery: Delivery): number | undefined => this.costs.take(delivery);

  private writeOf(writer: LeaseWriter): SizedWrite | undefined {
    if (writer.hasStopped) return undefined;
    return writer.currentWrite(Math.min(this.sendBuffer.batchBytes, this.writeBytes), this.takeCost);
  }

  /** Once the delivery is settled or its stop is reported, that message has carried the cost. */
  private unnumberedWriteOf({
    delivery: { held, awaitsStop, cost, estimatedCost },
    warning,
  }: UnnumberedWrite): SizedWrite | undefined {
    if (warning)
      return { number: 0, chunks: [], state: undefined, entries: [warning], bytes: warning.length };
    if (!(held || awaitsStop)) return undefined;
    return { number: 0, chunks: [], state: undefined, cost, estimatedCost, bytes: 0 };
  }

  /** The broker would end each connection on which a larger frame is sent. */
  private checkFitsFrame(field: string, bytes: number): void {
    checkSize(field, bytes, this.frameBytes - ENVELOPE_BYTES, 'grpc.maxMessageBytes');
  }

  private send(writers: readonly Source[]): void {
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

  private retry(writer: Source, { retryAfterMs = RETRY_MS }: HubError): void {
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
