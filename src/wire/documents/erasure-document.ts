import { z } from 'zod';
import { SELECTOR_KINDS } from '../../core/erasure/selector.ts';
import { HASHED_SELECTOR } from '../erasure/sweep.ts';
import { readDocument } from './json.ts';

/** Format 1. A later release may add fields, which this one ignores. */
const DOCUMENT = z.object({
  id: z.string(),
  namespace: z.string(),
  /** The name of the principal. */
  requestedBy: z.string(),
  selects: z.enum(SELECTOR_KINDS),
  isDryRun: z.boolean(),
  /**
   * - `deleting`: the tasks are being found, cancelled and deleted. A dry run only finds them, and then is `done`.
   * - `scrubbing`: no API returns their data, and its bytes are being removed from the files.
   */
  state: z.enum(['deleting', 'scrubbing', 'done']),
  /** The tasks so far, including descendants, and how many of them were unfinished. */
  tasks: z.number(),
  unfinished: z.number(),
  /** Unix milliseconds. The erasure should be done at `dueAtMs`. */
  createdAtMs: z.number(),
  dueAtMs: z.number(),
  deletedAtMs: z.number().optional(),
  doneAtMs: z.number().optional(),
  /** What the erasure waits for, or why its last step has failed. */
  waitingFor: z.string().optional(),
  /** What the erasure could not reach. */
  warnings: z.array(z.string()),
  /** Removed when the erasure is done, because the digests could confirm a guess. */
  progress: z
    .object({
      selector: HASHED_SELECTOR,
      /** See `Sweep.untilMs`. */
      untilMs: z.number(),
      /** The blobs that hold the findings. */
      parts: z.array(z.object({ name: z.string(), size: z.number() })),
    })
    .optional(),
});

/** The durable state of an erasure. It holds nothing of the data, nor of the values that select the data. */
export type ErasureDocument = Readonly<z.output<typeof DOCUMENT>>;

/** Parses the JSON of an erasure. @throws HubError `invalid`. */
export function readErasure(text: string): ErasureDocument {
  return readDocument('erasure', DOCUMENT, text);
}
