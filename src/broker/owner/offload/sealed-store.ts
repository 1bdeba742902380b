import type { SealedBlob, SealedPart } from '../../../core/shard/sealed-parts.ts';
import { partAfter } from '../../../core/shard/sealed-parts.ts';
import { TaskStream } from '../../../core/shard/task-streams.ts';
import type { Done } from '../../../std/done.ts';
import { allOf, onValue } from '../../../std/done.ts';
import { HubError } from '../../../std/errors.ts';
import type { SealedContents } from '../../../wire/native/streams/sealed-events.ts';
import { joinResults } from '../../../wire/native/streams/sealed-events.ts';
import { appendEvents } from '../../../wire/native/streams/stream-events.ts';

/** The blobs of a sealed part. */
export type PartBlobs = Pick<SealedPart, keyof SealedContents>;

/** A part to store. */
export interface NewPart {
  /** The qualified mailbox of its task. */
  readonly mailbox: string;
  /** The parts that the task has. */
  readonly earlier: readonly SealedPart[];
  readonly contents: SealedContents;
}

/** Stores the sealed events of the tasks of all shards. Blobs that no shard and no history refers to are deleted. */
export interface SealedStore {
  /** Whether the log has a blob store. */
  readonly isEnabled: boolean;
  /**
   * Returns the blobs of a part, and calls `done` asynchronously when they are durable. The error is `exhausted` for a
   * limit, and has a retry delay if there may be room later.
   */
  write(part: NewPart, done: (error: HubError | undefined) => void): PartBlobs;
  /** Reads and verifies a blob. `done` is called synchronously if it is cached. The error is `corrupt` for damage. */
  read(blob: SealedBlob, done: Done<Uint8Array>): void;
}

/** Reads the part that has the event after the number `after`, as a stream that has only its events. */
export function loadPart(
  store: SealedStore,
  parts: readonly SealedPart[],
  { after, withResults }: { readonly after: number; readonly withResults: boolean },
  done: Done<TaskStream>,
): void {
  const part = partAfter(parts, after);
  // A repair of the log may have lost a reference.
  if (!part || part.firstNumber > after + 1)
    return done(new HubError('corrupt', `event ${after + 1} of the task is lost`), undefined);
  const blobs = withResults && part.results ? [part.events, part.results] : [part.events];
  allOf<SealedBlob, Uint8Array>(
    blobs,
    (blob, read) => store.read(blob, read),
    onValue(done, ([events, results]) => {
      const stream = new TaskStream(part.firstNumber - 1);
      appendEvents(stream, results ? joinResults(events!, results) : events!);
      done(undefined, stream);
    }),
  );
}

/** Reads the list of the inputs of these parts, if their task has no steps. */
export function loadInputs(store: SealedStore, parts: readonly SealedPart[], done: Done<Uint8Array>): void {
  allOf<SealedBlob, Uint8Array>(
    parts.flatMap(({ inputs }) => inputs ?? []),
    (blob, read) => store.read(blob, read),
    onValue(done, (lists) => done(undefined, Buffer.concat(lists))),
  );
}
