import type { MatchResult } from '../../wire/native/search/text-matcher.ts';
import { TextMatcher } from '../../wire/native/search/text-matcher.ts';
import type { SummaryKey } from '../history.ts';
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
  readonly ignoreCase?: boolean;
  readonly rootsOnly?: boolean;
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

/** The filters that compare a whole field. */
export const EXACT_FIELDS = ['id', 'contextId', 'requester', 'executor', 'mailbox', 'type'] as const;

/** Returns a test of summaries against the text of the query. */
export function textTestOf(query: Query): (summary: Summary) => MatchResult {
  const text = query.text === undefined ? undefined : new TextMatcher(query.text, query.ignoreCase ?? false);
  return (summary) => {
    if (!text || summary.texts.some((bytes) => text.matches(bytes))) return 'match';
    return summary.payloadBytes < summary.fullPayloadBytes ? 'unknown' : 'mismatch';
  };
}

/** Whether a summary passes the filters of the query, other than those on time and text. */
export function hasFields(summary: Summary, query: Query): boolean {
  const { idPrefix, headers, outcomes } = query;
  return (
    summary.namespace === query.namespace &&
    !summary.isOnlyCost &&
    EXACT_FIELDS.every((field) => query[field] === undefined || query[field] === summary[field]) &&
    (idPrefix === undefined || summary.id.startsWith(idPrefix)) &&
    !(query.rootsOnly && summary.hasParent) &&
    (outcomes.length === 0 || outcomes.includes(summary.outcome)) &&
    headers.every(([name, value]) => summary.headers.get(name) === value)
  );
}
