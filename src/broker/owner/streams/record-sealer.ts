import { NO_BYTES } from '../../../wire/native/frames/delivery.ts';
import { streamOfRecord } from '../../../wire/native/streams/event-page.ts';
import { splitEvents } from '../../../wire/native/streams/sealed-events.ts';
import { inputIdsOf } from '../../../wire/native/streams/stream-events.ts';
import { readTaskRecord } from '../../../wire/native/streams/task-record.ts';
import type { SealedStore } from '../offload/sealed-store.ts';
import { encodeRecord } from '../base/task-fields.ts';

/** Fewer bytes of step results stay in a record, because each blob costs a flush, and memory at the collector. */
const MIN_RESULT_BYTES = 256 * 1024;

/**
 * Seals the last events of a whole task record if they have large step results, so that the history can drop these before
 * any output. `done` gets the record unchanged if that is not worth it, or fails, and may be called synchronously.
 */
export function sealRecord(
  store: SealedStore,
  mailbox: string,
  record: Uint8Array,
  done: (record: Uint8Array) => void,
): void {
  if (record.length < MIN_RESULT_BYTES || !store.isEnabled) return done(record);
  const parts = readTaskRecord(record);
  const stream = streamOfRecord(parts);
  const contents = stream.hasResults ? splitEvents(parts.events, false) : undefined;
  if (!contents?.results || contents.results.length < MIN_RESULT_BYTES) return done(record);
  const { sealed: earlier, sealedTotals, count, lastKind } = stream;
  const blobs = store.write({ mailbox, earlier, contents }, (error) =>
    done(error ? record : encodeRecord({ ...parts, events: NO_BYTES, sealed: [...earlier, part] })),
  );
  const part = {
    firstNumber: sealedTotals.count + 1,
    lastNumber: count,
    bytes: parts.events.length,
    lastKind,
    inputIds: inputIdsOf(stream),
    ...blobs,
  };
}
