import type { Summary } from './summary.ts';

/** A validated search. A summary must match every filter that is set. */
export interface Query {
  readonly namespace: string;
  readonly mailbox?: string | undefined;
  readonly type?: string | undefined;
  readonly requester?: string | undefined;
  readonly executor?: string | undefined;
  readonly contextId?: string | undefined;
  readonly id?: string | undefined;
  readonly idPrefix?: string | undefined;
  readonly text?: string | undefined;
  readonly headers: readonly (readonly [name: string, value: string])[];
  /** Values of `agenthub.v1.Outcome`. Empty means any. */
  readonly outcomes: readonly number[];
  /** The task ended at or after `sinceMs`, and before `untilMs`. */
  readonly sinceMs: number;
  readonly untilMs: number;
  /** Only summaries with a lower key. */
  readonly before?: SummaryKey | undefined;
  readonly limit: number;
}

/** The place of a summary in the order of the index. */
export interface SummaryKey {
  readonly endedMs: number;
  /** Numbers the summaries of one millisecond in their order of arrival, from 0. */
  readonly serial: number;
}

/** The filters that compare a whole field. */
export const EXACT_FIELDS = ['id', 'contextId', 'requester', 'executor', 'mailbox', 'type'] as const;

/** Whether the summary passes the filters of the query, other than those on time. */
export function matches(summary: Summary, query: Query): boolean {
  const { idPrefix, text, headers, outcomes } = query;
  return (
    summary.namespace === query.namespace &&
    EXACT_FIELDS.every((field) => query[field] === undefined || query[field] === summary[field]) &&
    (idPrefix === undefined || summary.id.startsWith(idPrefix)) &&
    (outcomes.length === 0 || outcomes.includes(summary.outcome)) &&
    headers.every(([name, value]) => summary.headers.get(name) === value) &&
    (text === undefined || summary.texts.some((bytes) => bytes.includes(text)))
  );
}
