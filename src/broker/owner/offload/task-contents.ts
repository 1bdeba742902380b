import type { PackRange } from '../../../core/shard/packs.ts';
import { rangeKey, rangesOf } from '../../../core/shard/packs.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { TaskStream } from '../../../core/shard/task-streams.ts';
import type { Done } from '../../../std/done.ts';
import { onValue } from '../../../std/done.ts';
import type { HubError } from '../../../std/errors.ts';
import { NO_BYTES } from '../../../wire/native/frames/delivery.ts';
import { readTaskRecord } from '../../../wire/native/streams/task-record.ts';
import { asReplayed } from '../../../wire/native/tasks/replayed-task.ts';
import { entryBody } from '../../../wire/records/entry.ts';
import { asFailedResult, splitRecord } from '../../../wire/records/offloaded.ts';
import type { Extensions } from '../../../wire/records/task-snapshot.ts';
import { applyExtensions, encodeExtensions, extensionsOf } from '../../../wire/records/task-snapshot.ts';
import { decodeLedger } from '../../../wire/records/tree-ledger.ts';
import { currentBodyOf, encodeRecord, entryOf } from '../base/task-fields.ts';
import type { PackReader, RangeBytes } from './pack-reader.ts';
import type { SealedStore } from './sealed-store.ts';
import { loadInputs, loadPart } from './sealed-store.ts';

/** A task that refers to no pack, so that it can leave its shard. */
export interface WholeTask {
  readonly entry: Uint8Array;
  /** See `TaskSnapshot.extensions`. */
  readonly extensions: Uint8Array | undefined;
}

/**
 * Reads the parts of a shard's tasks that may be offloaded or sealed. Each method returns the content as it was at the call, and
 * calls `done` synchronously if the content is in memory. The error is `corrupt` for damage; others are temporary.
 */
export class TaskContents {
  private readonly state: ShardState;
  private readonly packReader: PackReader;
  private readonly sealedStore: SealedStore;

  constructor(state: ShardState, packReader: PackReader, sealedStore: SealedStore) {
    this.sealedStore = sealedStore;
    this.state = state;
    this.packReader = packReader;
  }

  /** Reads a task, a dead letter or a result with all of its state, except its sealed events. */
  load(slot: number, done: Done<WholeTask>): void {
    const resident = entryOf(this.state, slot);
    const extensions = extensionsOf(this.state, slot);
    const range = extensions?.offloaded?.entry;
    this.read(rangesOf(extensions?.offloaded), done, (bytesOf) => {
      const encoded = extensions && encodeExtensions(inlined(extensions, bytesOf));
      return { entry: range ? bytesOf(range) : resident, extensions: encoded?.length ? encoded : undefined };
    });
  }

  /** Reads the serialized task or result. See `currentBodyOf`. */
  loadBody(slot: number, done: Done<Uint8Array>): void {
    const range = this.state.offloaded.get(slot);
    const ledger = this.state.streams.get(slot)?.ledger;
    if (range) this.read([range], done, (bytesOf) => asReplayed(entryBody(bytesOf(range), 0), ledger));
    else done(undefined, currentBodyOf(this.state, slot));
  }

  /** Like {@link loadBody}, for a result. A damaged result becomes a failure, because its requester is waiting. */
  loadResult(slot: number, done: Done<Uint8Array>): void {
    const resident = entryOf(this.state, slot);
    this.loadBody(slot, (...outcome) => {
      const [error] = outcome;
      if (error?.code !== 'corrupt') done(...outcome);
      else done(undefined, entryBody(asFailedResult(resident, damageMessage('result', error)), 0));
    });
  }

  /**
   * Reads a stream with the next events after the number `after`: those of one sealed part, or else all. It may lack the
   * saved state and, unless `withResults` is set, the results of steps.
   */
  loadEvents(slot: number, after: number, done: Done<TaskStream | undefined>, withResults = false): void {
    const stream = this.state.streams.get(slot);
    if (!stream) return done(undefined, undefined);
    this.state.activity.read(slot);
    const { sealed, sealedTotals, offloaded } = stream;
    if (after < sealedTotals.count) return loadPart(this.sealedStore, sealed, { after, withResults }, done);
    const events = offloaded?.events;
    if (!events || after >= events.count) return done(undefined, stream);
    const extensions = { events: stream.slice(), offloaded: { events } };
    this.read(events.ranges, done, (bytesOf) => streamOf(inlined(extensions, bytesOf), sealedTotals.count));
  }

  /** Reads the inputs that a task without steps has in its sealed parts, as a stream of their own. */
  loadSealedInputs({ sealed, journal }: TaskStream, done: Done<TaskStream>): void {
    loadInputs(
      this.sealedStore,
      journal.hasSteps ? [] : sealed,
      onValue(done, (events) => done(undefined, streamOf({ events }))),
    );
  }

  /** Completes a pending task record. Damaged parts are omitted, as in a record that the history has truncated. */
  loadRecord(pending: Uint8Array, done: Done<Uint8Array>): void {
    const split = splitRecord(pending);
    if (!split) return done(undefined, pending);
    const { entry, events } = split.offloaded;
    const parts = readTaskRecord(split.record);
    // One read for all parts, because the record may be released meanwhile, and only a read in flight keeps its packs.
    this.packReader.readEach(rangesOf({ entry, events }), (intact, error) => {
      if (error && error.code !== 'corrupt') return done(error, undefined);
      const wholeEntry = entry && intact.get(rangeKey(entry));
      const task = wholeEntry
        ? asReplayed(entryBody(wholeEntry, 0), parts.ledger && decodeLedger(parts.ledger))
        : parts.task;
      const chunks = [...rangesOf({ events }).map((range) => intact.get(rangeKey(range))), parts.events];
      const all = chunks.every((chunk) => chunk !== undefined) ? Buffer.concat(chunks) : NO_BYTES;
      done(undefined, encodeRecord({ ...parts, task, events: all }));
    });
  }

  private read<T>(ranges: readonly PackRange[], done: Done<T>, assemble: (bytesOf: RangeBytes) => T): void {
    this.packReader.read(
      ranges,
      onValue(done, (bytesOf) => done(undefined, assemble(bytesOf))),
    );
  }
}

/** The error text for a task or a result whose offloaded content can't be read. */
export function damageMessage(kind: 'task' | 'result', { message }: HubError): string {
  return `the stored ${kind} is damaged: ${message}`;
}

/** The stream of extensions that refer to no pack. Their events follow the number `base`, or their sealed parts. */
export function streamOf(extensions: Extensions, base = 0): TaskStream {
  const stream = new TaskStream(base);
  applyExtensions(stream, extensions);
  return stream;
}

/** Replaces the references to packs with their bytes. */
function inlined({ offloaded, ...extensions }: Extensions, bytesOf: RangeBytes): Extensions {
  const { events, state } = offloaded ?? {};
  if (events)
    extensions.events = Buffer.concat([...events.ranges.map(bytesOf), extensions.events ?? NO_BYTES]);
  if (state) extensions.state = bytesOf(state);
  return extensions;
}
