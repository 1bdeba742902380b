/** Divides a list of events among the blobs of a sealed part, and joins it again. */
import { EventKind } from '../../../core/shard/event-kinds.ts';
import { ByteWriter } from '../../codec/bytes.ts';
import { Scanner } from '../../codec/scanner.ts';
import { writeWithoutResults } from './step-events.ts';

/** The contents of the blobs of a sealed part, each a list of events. See `agenthub.v1.SealedPart`. */
export interface SealedContents {
  readonly events: Uint8Array;
  readonly results: Uint8Array | undefined;
  readonly inputs: Uint8Array | undefined;
}

const [list, resultList] = [new Scanner(), new Scanner()];

/** Divides events among blobs. `withInputs` says that deliveries of the task carry its inputs. */
export function splitEvents(all: Uint8Array, withInputs: boolean): SealedContents {
  const writer = new ByteWriter();
  writeWithoutResults(writer, all);
  const events = writer.written();
  return {
    events,
    results: events.length < all.length ? eventsOf(all, isStepKind) : undefined,
    inputs: withInputs ? eventsOf(all, (kind) => kind === EventKind.input) : undefined,
  };
}

/** The events that {@link splitEvents} has got. */
export function joinResults(events: Uint8Array, results: Uint8Array): Uint8Array {
  const writer = new ByteWriter(events.length + results.length);
  list.open(events, 0, events.length);
  resultList.open(results, 0, results.length);
  let copied = 0;
  for (let at = 0; list.next(); at = list.at) {
    const resultAt = resultList.at;
    if (!isStepKind(events[list.start]! >>> 3) || !resultList.next()) continue;
    writer.bytes(events, copied, at);
    writer.bytes(results, resultAt, resultList.at);
    copied = list.at;
  }
  writer.bytes(events, copied, events.length);
  list.close();
  resultList.close();
  return writer.written();
}

/** The events of some kinds, or `undefined` if there are none. */
function eventsOf(events: Uint8Array, isWanted: (kind: number) => boolean): Uint8Array | undefined {
  const wanted: Uint8Array[] = [];
  list.open(events, 0, events.length);
  for (let at = 0; list.next(); at = list.at)
    if (isWanted(events[list.start]! >>> 3)) wanted.push(events.subarray(at, list.at));
  list.close();
  return wanted.length > 0 ? Buffer.concat(wanted) : undefined;
}

function isStepKind(kind: number): boolean {
  return kind === EventKind.step || kind === EventKind.stepPart;
}
