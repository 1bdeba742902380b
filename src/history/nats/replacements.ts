import type { JetStreamManager, MsgHdrs, NatsConnection } from 'nats';
import { headers } from 'nats';
import { API, apiCode } from '../../nats/errors.ts';
import { findMessage } from '../../nats/requests.ts';
import type { Clock } from '../../std/clock.ts';
import { ENVELOPE_HEADER, readEnvelope } from '../indexer/envelope.ts';
import type { SummaryMessage } from '../indexer/gap-tracker.ts';
import type { HistoryNames } from './names.ts';
import { historyNames } from './names.ts';
import type { StreamMessage } from './read-stream.ts';
import { readStream } from './read-stream.ts';
import type { OpenStreams } from './streams.ts';

/*
 * NATS can't change a message. So an erasure stores a replacement, which has the envelope and the remaining summaries, and
 * then deletes the message. Each original has a subject of its own for its replacement, so that a conditional append
 * decides between two erasures. An indexer skips a replacement, and reads it in the place of its original instead.
 */

/** Header of a replacement: the original and the earlier replacements, each as `<sequence>:<Unix milliseconds>`. */
const REPLACES = 'Agenthub-Replaces';
/** Limits the size of that header. An index that is rebuilt reports a gap for each replacement that the header omits. */
const MAX_LISTED = 1000;

/** Whether the message with these headers is a replacement. */
export function isReplacement(header: MsgHdrs | undefined): boolean {
  return header?.has(REPLACES) === true;
}

/** Gives the stream the subjects of replacements, if it was created without them. */
export async function allowReplacements(jsm: JetStreamManager, names: HistoryNames): Promise<void> {
  const subject = `${names.summaries}.*`;
  const { subjects } = (await jsm.streams.info(names.summariesStream)).config;
  if (!subjects.includes(subject))
    await jsm.streams.update(names.summariesStream, { subjects: [...subjects, subject] });
}

/** Stores a replacement for a message, unless the message has one. After that, the message can be deleted. */
export async function storeReplacement(
  { js }: OpenStreams,
  names: HistoryNames,
  { seq, storedAtMs, header }: StreamMessage,
  batch: Uint8Array,
): Promise<void> {
  const earlier = isReplacement(header) ? header.get(REPLACES).split(',') : [];
  const listed = [...earlier, `${seq}:${storedAtMs}`];
  if (listed.length > MAX_LISTED) listed.splice(1, 1);
  const head = headers();
  head.set(ENVELOPE_HEADER, header.get(ENVELOPE_HEADER));
  head.set(REPLACES, listed.join());
  const expect = { lastSubjectSequence: earlier.length > 0 ? seq : 0 };
  try {
    await js.publish(`${names.summaries}.${Number.parseInt(listed[0]!, 10)}`, batch, {
      headers: head,
      expect,
    });
  } catch (error) {
    if (apiCode(error) !== API.wrongLastSequence) throw error;
  }
}

/** Finds the messages that erasures have deleted from the stream of summaries, for one reader of the stream. */
export class Replacements {
  private readonly prefix: string;
  private readonly names: HistoryNames;
  private readonly clock: Clock;
  private readonly deleted = new Map<number, { readonly storedAtMs: number; readonly isOriginal: boolean }>();
  /** The lowest key of {@link deleted}, and the sequence from which replacements have not been read. */
  private lowest = Infinity;
  private unread = 0;

  constructor(prefix: string, clock: Clock) {
    this.prefix = prefix;
    this.names = historyNames(prefix);
    this.clock = clock;
  }

  /** Yields the replaced messages in a hole of the stream, in order, and with their remaining summaries. */
  async *between(
    access: { readonly nats: NatsConnection; readonly jsm: JetStreamManager },
    after: number,
    before: number,
  ): AsyncGenerator<SummaryMessage> {
    const { summariesStream, summaries } = this.names;
    if (!this.knowsAll(after, before)) await this.readFrom(access, before);
    for (let sequence = Math.max(after + 1, this.lowest); sequence < before; sequence++) {
      const deleted = this.deleted.get(sequence);
      if (deleted === undefined) continue;
      const { storedAtMs, isOriginal } = deleted;
      if (!isOriginal) {
        yield { sequence, storedAtMs, isReplacement: true, envelope: undefined, batch: new Uint8Array() };
        continue;
      }
      const latest = await findMessage(access.jsm, summariesStream, {
        last_by_subj: `${summaries}.${sequence}`,
      });
      if (latest === undefined) continue;
      yield {
        sequence,
        storedAtMs,
        envelope: readEnvelope(latest.header.get(ENVELOPE_HEADER)),
        batch: latest.data,
      };
    }
  }

  private knowsAll(after: number, before: number): boolean {
    let sequence = after + 1;
    while (sequence < before && this.deleted.has(sequence)) sequence++;
    return sequence >= before;
  }

  private async readFrom(access: Parameters<typeof readStream>[0], sequence: number): Promise<void> {
    const { prefix, names, clock } = this;
    const first = Math.max(sequence, this.unread);
    const selection = { prefix, stream: names.summariesStream, subject: `${names.summaries}.*`, first };
    for await (const { seq, header } of readStream(access, { ...selection, headersOnly: true }, clock)) {
      for (const [at, listed] of header.get(REPLACES).split(',').entries()) {
        const [replaced, storedAtMs] = listed.split(':').map(Number) as [number, number];
        this.deleted.set(replaced, { storedAtMs, isOriginal: at === 0 });
        this.lowest = Math.min(this.lowest, replaced);
      }
      this.unread = seq + 1;
    }
  }
}
