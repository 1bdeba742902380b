import { z } from 'zod';

/** What has been set for the mailboxes of one namespace at run time. Names are unqualified. */
export interface NamespaceControls {
  readonly paused: readonly string[];
  readonly throttles: readonly StoredThrottle[];
}

/** The limits for each mailbox that matches a glob. */
export interface StoredThrottle {
  readonly mailboxes: string;
  /** What follows the `=` in `delivery.throttles`: `5`, `60/1m`. */
  readonly limits: readonly string[];
}

/** The pauses and throttles of a cluster, by namespace. */
export type Controls = ReadonlyMap<string, NamespaceControls>;

/** Format 1. A later release may add fields, which this one ignores. */
const DOCUMENT = z.object({
  namespaces: z.array(
    z.object({
      namespace: z.string(),
      paused: z.array(z.string()),
      throttles: z.array(z.object({ mailboxes: z.string(), limits: z.array(z.string()) })),
    }),
  ),
});

/** Serializes controls as JSON. */
export function writeControls(controls: Controls): string {
  return JSON.stringify({ namespaces: [...controls].map(([namespace, own]) => ({ namespace, ...own })) });
}

/** Parses what {@link writeControls} wrote; `undefined` for any other text. */
export function readControls(text: string): Controls | undefined {
  try {
    const { namespaces } = DOCUMENT.parse(JSON.parse(text));
    return new Map(namespaces.map(({ namespace, ...own }) => [namespace, own]));
  } catch {
    return undefined;
  }
}
