import type { Period } from '../period.ts';
import type { Envelope } from './envelope.ts';

/** A message in the stream of summaries. */
export interface SummaryMessage {
  readonly sequence: number;
  /** When NATS stored the message, in Unix milliseconds. */
  readonly storedAtMs: number;
  /** `undefined` if the message is malformed. */
  readonly envelope: Envelope | undefined;
  /** A serialized `agenthub.v1.TaskRecords`; empty in a heartbeat. */
  readonly batch: Uint8Array;
  /** Whether an erasure has stored the message for an earlier one, in whose place it counts. */
  readonly isReplacement?: boolean;
  /** Whether the message is what an erasure has left of the one with this sequence. */
  readonly isRestored?: boolean;
}

/** What a message adds to the index. */
export interface Advance {
  /** False for a message that was read before. */
  readonly isNew: boolean;
  readonly gaps: readonly Period[];
}

/** A broker that has not sent its last message. */
interface Writer {
  readonly number: number;
  readonly throughMs: number;
  readonly intervalMs: number;
  /** For how long the stream has stored only messages of other brokers. */
  silentMs: number;
}

interface Saved {
  readonly index?: string | undefined;
  readonly sequence: number;
  readonly storedAtMs: number;
  readonly writers: readonly (readonly [string, Writer])[];
}

/** Allowance for the time from the end of a task until its summary is added, in milliseconds. */
export const COMMIT_DELAY_MS = 5000;
/** A broker counts as killed when it has missed this many heartbeats. */
const MISSED_HEARTBEATS = 3;

/**
 * The indexer's position in the stream of summaries, from which it derives the periods with missing summaries. The
 * gaps depend only on the messages, so a rebuilt index has them too. When in doubt, a gap is reported.
 */
export class GapTracker {
  /** The id of the index that has this position; see `ErasureMark`. */
  index: string | undefined;
  /** The sequence of the last message; 0 before the first. */
  sequence: number;
  /** The latest time at which one of the messages was stored, in Unix milliseconds; 0 before the first. */
  storedAtMs: number;
  private readonly writers: Map<string, Writer>;
  private readonly maxAgeMs: number;

  /** @param position the result of {@link save}, or `undefined` to begin at the start */
  constructor(position: string | undefined, maxAgeMs: number) {
    const saved = position === undefined ? undefined : (JSON.parse(position) as Saved);
    this.index = saved?.index;
    this.sequence = saved?.sequence ?? 0;
    this.storedAtMs = saved?.storedAtMs ?? 0;
    this.writers = new Map(saved?.writers);
    this.maxAgeMs = maxAgeMs;
  }

  /** The position, to be stored together with the summaries. */
  save(): string {
    const { index, sequence, storedAtMs, writers } = this;
    return JSON.stringify({ index, sequence, storedAtMs, writers: [...writers] } satisfies Saved);
  }

  /** The period up to `untilMs` whose summaries may follow the messages read so far. */
  unreadUntil(untilMs: number): Period {
    const through = Array.from(this.writers.values(), ({ throughMs }) => throughMs);
    const sinceMs = Math.min(this.storedAtMs, untilMs, ...through) - COMMIT_DELAY_MS;
    return { sinceMs: Math.max(0, sinceMs, untilMs - this.maxAgeMs), untilMs };
  }

  /** Moves past a message. */
  advance({ sequence, storedAtMs, envelope, isReplacement = false }: SummaryMessage): Advance {
    // A known sequence with a later time belongs to a stream that was recreated, or that lost its end.
    if (sequence <= this.sequence && storedAtMs <= this.storedAtMs) return { isNew: false, gaps: [] };
    const gaps: Period[] = [];
    if (sequence !== this.sequence + 1 || (envelope === undefined && !isReplacement)) {
      gaps.push(this.unreadUntil(storedAtMs));
      this.writers.clear();
    }
    gaps.push(...this.expireWriters(storedAtMs, envelope?.writer));
    this.sequence = sequence;
    this.storedAtMs = Math.max(this.storedAtMs, storedAtMs);
    if (envelope === undefined || isReplacement) return { isNew: false, gaps };

    const { writer, number, throughMs, intervalMs, gap } = envelope;
    const known = this.writers.get(writer);
    if (known !== undefined && number <= known.number) return { isNew: false, gaps };
    if (known !== undefined && number > known.number + 1) gaps.push(after(known, throughMs));
    if (gap !== undefined) gaps.push(gap);
    if (intervalMs === 0) this.writers.delete(writer);
    else this.writers.set(writer, { number, throughMs, intervalMs, silentMs: 0 });
    return { isNew: true, gaps };
  }

  /** Removes the brokers that have been silent for too long, and returns their gaps. */
  private expireWriters(storedAtMs: number, sender: string | undefined): Period[] {
    const gaps: Period[] = [];
    for (const [id, writer] of this.writers) {
      if (id === sender) continue;
      // A long pause of the whole stream may be an outage of NATS, during which no broker could send.
      writer.silentMs += Math.min(writer.intervalMs, Math.max(0, storedAtMs - this.storedAtMs));
      if (writer.silentMs < MISSED_HEARTBEATS * writer.intervalMs) continue;
      gaps.push(after(writer, storedAtMs));
      this.writers.delete(id);
    }
    return gaps;
  }
}

/** The period in which tasks ended that the writer's known messages don't account for. */
function after({ throughMs }: Writer, untilMs: number): Period {
  return { sinceMs: throughMs - COMMIT_DELAY_MS, untilMs: Math.max(untilMs, throughMs) };
}
