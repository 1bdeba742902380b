import { z } from 'zod';

const schema = z.object({
  /** The id of the broker, which changes with each restart. */
  writer: z.string(),
  /** Counts the writer's messages, from 1. */
  number: z.int().positive(),
  /** This message and the earlier ones account for all summaries that the writer got before this Unix time in ms. */
  throughMs: z.number(),
  /** The longest pause before the writer's next message, in milliseconds; 0 in its last message. */
  intervalMs: z.number().nonnegative(),
  /** A period in which the writer skipped summaries. */
  gap: z.object({ sinceMs: z.number(), untilMs: z.number() }).optional(),
});

/** What a broker sends with each batch of summaries, so that the indexer can tell which summaries are missing. */
export type Envelope = Readonly<z.output<typeof schema>>;

/** The header that holds the {@link Envelope}, as JSON. */
export const ENVELOPE_HEADER = 'Agenthub-Summaries';

/** A broker holds summaries back for at most this many milliseconds after it has sent a message, to send them together. */
export const PACE_MS = 20;

/** Parses the header; `undefined` if it is missing or malformed. */
export function readEnvelope(text: string): Envelope | undefined {
  try {
    return schema.parse(JSON.parse(text));
  } catch {
    return undefined;
  }
}
