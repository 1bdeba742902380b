/** Keeps chunks out of the journal that a worker reads. It needs only their number, unless it must repeat them. */
import { EventKind } from '../../../core/shard/event-kinds.ts';
import type { ByteWriter } from '../../codec/bytes.ts';
import { textOf } from '../../codec/bytes.ts';
import { Scanner } from '../../codec/scanner.ts';
import { encodeEvent } from './stream-events.ts';

/** The field number of `agenthub.v1.Content.step`. */
const STEP = 5;

const [list, fields] = [new Scanner(), new Scanner()];

/** The beginning of a list of events that has at most so many chunks. */
export function upToChunks(events: Uint8Array, maxChunks: number): Uint8Array {
  let end = 0;
  list.open(events, 0, events.length);
  for (let chunks = 0; list.next(); end = list.at) if (isAtChunk() && ++chunks > maxChunks) break;
  list.close();
  return events.subarray(0, end);
}

/** Writes the events that follow the number `after`, with one `agenthub.v1.OmittedOutput` for consecutive chunks. */
export function writeWithoutOutput(writer: ByteWriter, events: Uint8Array, after: number): void {
  const counts = new Map<string, number>();
  let [firstNumber, lastNumber, step] = [0, after, ''];
  const endChunks = (): void => {
    if (counts.size === 0) return;
    const steps = Array.from(counts, ([id, count]) => ({ step: id, count }));
    encodeEvent(writer, { event: { case: 'omittedOutput', value: { firstNumber, lastNumber, steps } } });
    counts.clear();
  };
  list.open(events, 0, events.length);
  for (let at = 0; list.next(); at = list.at, lastNumber++) {
    if (isAtChunk()) {
      if (counts.size === 0) firstNumber = lastNumber + 1;
      step = stepOfChunk(step);
      counts.set(step, (counts.get(step) ?? 0) + 1);
    } else {
      endChunks();
      writer.bytes(events, at, list.at);
    }
  }
  endChunks();
  list.close();
  fields.close();
}

function isAtChunk(): boolean {
  return list.bytes[list.start]! >>> 3 === EventKind.output;
}

/** Most chunks have the step of the previous one, and comparing is faster than decoding. */
function stepOfChunk(previous: string): string {
  const { bytes } = list;
  let step = '';
  fields.open(bytes, list.start, list.stop);
  fields.next();
  fields.open(bytes, fields.start, fields.stop);
  while (fields.next())
    if (fields.field === STEP)
      step = hasAscii(fields, previous) ? previous : textOf(bytes, fields.start, fields.stop);
  return step;
}

function hasAscii({ bytes, start, stop }: Scanner, text: string): boolean {
  if (stop - start !== text.length) return false;
  for (let at = start; at < stop; at++)
    if (bytes[at]! > 127 || bytes[at] !== text.charCodeAt(at - start)) return false;
  return true;
}
