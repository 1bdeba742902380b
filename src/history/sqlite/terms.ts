import { NAMESPACE_MARK } from '../../core/namespace.ts';
import type { Query } from './query.ts';
import { EXACT_FIELDS } from './query.ts';
import type { Summary } from './summary.ts';

/*
 * A term is the searchable form of one field of a summary: its kind, its namespace and its value. Terms only select
 * candidates, which `hasFields` then checks, so two values may have the same term. Terms are part of the file format.
 */

const KINDS = {
  namespace: 'n',
  id: 'i',
  contextId: 'c',
  requester: 'r',
  executor: 'e',
  mailbox: 'm',
  type: 't',
  outcome: 'o',
  header: 'h',
} as const;

/** Longer values are truncated. No id is longer. */
const MAX_VALUE_LENGTH = 256;
/** Bounds the size of the SQL statement. Further headers of a query don't narrow the candidates. */
const MAX_HEADER_CONDITIONS = 4;

/** What a summary needs to be a candidate: one of some terms, or a term with a prefix. */
export type Condition = { readonly anyOf: readonly string[] } | { readonly prefix: string };

/** The term for the id of a summary. */
export function idTerm({ namespace, id }: Summary): string {
  return term('id', namespace, id);
}

/** Adds the other terms of a summary to `terms`. */
export function addSharedTerms(summary: Summary, terms: Set<string>): void {
  const { namespace } = summary;
  terms.add(namespaceTerm(namespace));
  terms.add(term('outcome', namespace, String(summary.outcome)));
  for (const field of EXACT_FIELDS)
    if (field !== 'id' && summary[field] !== '') terms.add(term(field, namespace, summary[field]));
  for (const [name, value] of summary.headers) terms.add(term('header', namespace, `${name}=${value}`));
}

/** The term that all summaries of a namespace have. */
export function namespaceTerm(namespace: string): string {
  return term('namespace', namespace, '');
}

/** Each term of the namespace, and no other, begins with one of these. */
export function termPrefixes(namespace: string): string[] {
  return Object.keys(KINDS).map((kind) => term(kind as keyof typeof KINDS, namespace, ''));
}

/** Conditions that every match of the query fulfils; at least one. Those that need sorting come last. */
export function conditionsOf(query: Query): Condition[] {
  const { namespace, headers, outcomes, idPrefix } = query;
  const conditions: Condition[] = [];
  for (const field of EXACT_FIELDS) {
    const value = query[field];
    if (value !== undefined) conditions.push({ anyOf: [term(field, namespace, value)] });
  }
  for (const [name, value] of headers.slice(0, MAX_HEADER_CONDITIONS))
    conditions.push({ anyOf: [term('header', namespace, `${name}=${value}`)] });
  if (outcomes.length > 0)
    conditions.push({ anyOf: outcomes.map((outcome) => term('outcome', namespace, String(outcome))) });
  if (idPrefix !== undefined) conditions.push({ prefix: term('id', namespace, idPrefix) });
  return conditions.length > 0 ? conditions : [{ anyOf: [namespaceTerm(namespace)] }];
}

function term(kind: keyof typeof KINDS, namespace: string, value: string): string {
  return KINDS[kind] + namespace + NAMESPACE_MARK + value.slice(0, MAX_VALUE_LENGTH);
}
