import type { History, RecordStore } from '../../history/history.ts';
import type { BlobInfo } from '../../log/blob-store.ts';
import type { Log } from '../../log/log.ts';
import type { Random } from '../../std/clock.ts';
import { retryable, toHubError } from '../../std/errors.ts';
import { payloadRefIn } from '../../wire/native/tasks/payload-ref.ts';
import { readTaskRecord } from '../../wire/native/streams/task-record.ts';
import { markerName, parseMarker, parseUploadId } from './upload-format.ts';
import { UploadStore } from './upload-store.ts';

/**
 * Makes a history keep the large results of its records for `keepMs`. It writes a marker before each such record, so that
 * the collector need not read the history.
 */
export function withLargeResults(history: History, log: Log, random: Random, keepMs: number): History {
  const uploads = new UploadStore(log);
  const records: RecordStore = {
    get: (...args) => history.records!.get(...args),
    scan: (...args) => history.records!.scan(...args),
    put(mailbox, id, record, done) {
      const store = history.records!;
      const put = (): void => store.put(mailbox, id, record, done);
      const { result, finishedAt } = readTaskRecord(record);
      const ref = payloadRefIn(result);
      if (!ref) return put();
      uploads
        .writeMarker(markerName(ref.id, finishedAt + keepMs, random.token(4)))
        .then(put, (error: unknown) => (retryable(error) ? done(toHubError(error)) : put()));
    },
  };
  return {
    get records() {
      return history.records && records;
    },
    get index() {
      return history.index;
    },
    storesPayloads: (mailbox) => history.storesPayloads(mailbox),
  };
}

/**
 * The names of the results that the history keeps at `now`, and of their markers, up to `maxBytes`. Each namespace keeps
 * its newest results, and the namespace that keeps the most gives way first.
 */
export function keptByHistory(blobs: readonly BlobInfo[], now: number, maxBytes: number): Set<string> {
  const sizes = new Map(blobs.map(({ name, size }) => [name, size]));
  const markers = blobs.flatMap(({ name }) => {
    const marker = parseMarker(name);
    return marker && marker.untilMs > now && sizes.has(marker.id) ? [{ ...marker, name }] : [];
  });
  const totals = new Map<string | undefined, number>();
  const results = [
    ...Map.groupBy(
      markers.toSorted((a, b) => b.untilMs - a.untilMs),
      ({ id }) => id,
    ),
  ].map(([id, own]) => {
    const namespace = parseUploadId(id)?.namespaceHash;
    const size = sizes.get(id)!;
    const withNewer = (totals.get(namespace) ?? 0) + size;
    totals.set(namespace, withNewer);
    return { names: [id, ...own.map(({ name }) => name)], size, withNewer };
  });
  const kept = new Set<string>();
  let bytes = 0;
  for (const { names, size } of results.sort((a, b) => a.withNewer - b.withNewer)) {
    if (bytes + size > maxBytes) continue;
    bytes += size;
    for (const name of names) kept.add(name);
  }
  return kept;
}
