import type { Document, Node, Scalar } from 'yaml';
import { isNode, isPair, isScalar, parseDocument, visit } from 'yaml';
import { HubError, toHubError } from '../std/errors.ts';
import { linesIn } from '../std/text.ts';
import { isQuoted } from './globs.ts';
import { separatorMistake } from './units.ts';

/** Top-level keys for other readers: an editor's schema, and `x-…` to hold YAML anchors, as in Docker Compose. */
const IGNORED_KEY = /^(\$schema$|x-)/;

/** How many mistakes an error names. */
const MAX_MISTAKES = 5;

/** A value that a document's schema accepts, but that can't be what its author means. */
export interface Mistake {
  readonly path: readonly (string | number)[];
  readonly value: string;
  /** What is wrong, and the cure. */
  readonly problem: string;
}

/**
 * Parses YAML, and so also JSON, which is a subset. Merge keys (`<<`) are applied; `$schema` and `x-…` at the top
 * level are dropped.
 *
 * @param source name in error messages, such as `policy.yaml`
 * @throws HubError `invalid` with the line, even where the parser would only warn, as for an unknown tag, and for
 *   text that YAML reads in another way than people do.
 */
export function documentIn(text: string, source: string): unknown {
  return checkedDocument(text, source, () => undefined);
}

/** Like {@link documentIn}, for a document whose numbers are all whole. YAML would read `100.000` as 100. */
export function documentWithCounts(text: string, source: string): unknown {
  return checkedDocument(text, source, ({ type, source: written = '' }) =>
    type === 'PLAIN' && /^[\d.,'’\s]+$/.test(written) ? separatorMistake(written) : undefined,
  );
}

/**
 * Refuses a document that {@link documentIn} has accepted, if it has mistakes.
 *
 * @throws HubError `invalid` with their lines.
 */
export function refuseMistakes(text: string, source: string, mistakes: readonly Mistake[]): void {
  if (mistakes.length === 0) return;
  const document = parseDocument(withLineFeeds(text), { merge: true });
  // A value that comes from an anchor has the line of the nearest node above it.
  const nodeAt = (path: Mistake['path']): Node => {
    const node = document.getIn(path, true);
    return isNode(node) ? node : nodeAt(path.slice(0, -1));
  };
  const located = mistakes.map(({ path, value, problem }) => ({
    node: nodeAt(path),
    problem: `${JSON.stringify(value)} is not accepted; ${problem}`,
  }));
  refuseNodes(text, source, located);
}

interface WrongNode {
  readonly node: Node;
  readonly problem: string;
}

type ScalarCheck = (scalar: Scalar) => string | undefined;

function checkedDocument(text: string, source: string, check: ScalarCheck): unknown {
  const { document, value } = parsed(text, source);
  refuseNodes(text, source, misreadNodes(document, check));
  return value;
}

/** The problems quote no text, which may be a secret. */
function misreadNodes(document: Document, check: ScalarCheck): WrongNode[] {
  const wrong: WrongNode[] = [];
  visit(document, {
    Map(_, { flow, items }) {
      // Like `000` in `{ queued: 100,000 }`. A key with a colon lacks a space, which its reader reports.
      for (const { key, value } of flow ? items.slice(1) : [])
        if (value === null && isScalar(key) && !String(key.value).includes(':'))
          wrong.push({ node: key, problem: COMMA_IN_BRACES });
    },
    Scalar(_, node, ancestors) {
      const pair = ancestors.at(-1);
      const isLabel = isPair(pair) && pair.value === node && isScalar(pair.key) && pair.key.value === 'name';
      const hasQuotes = node.type === 'PLAIN' && !isLabel && isQuoted(node.source ?? '');
      const problem = hasQuotes ? QUOTES_AS_TEXT : check(node);
      if (problem !== undefined) wrong.push({ node, problem });
    },
  });
  return wrong;
}

const COMMA_IN_BRACES =
  'a comma in { } ends the value; write numbers without separators, and put a list into [ ]';
const QUOTES_AS_TEXT = `the quotation marks would be part of the value; put straight ones (' or ") around the whole value`;

function refuseNodes(text: string, source: string, wrong: readonly WrongNode[]): void {
  if (wrong.length === 0) return;
  const lineOf = ({ range }: Node): number => linesIn(withLineFeeds(text).slice(0, range?.[0])).length;
  const lines = wrong.slice(0, MAX_MISTAKES).map(({ node, problem }) => `line ${lineOf(node)}: ${problem}`);
  throw new HubError('invalid', `${source}, ${[...new Set(lines)].join('. In ')}`);
}

function parsed(text: string, source: string): { readonly document: Document; readonly value: unknown } {
  try {
    const document = parseDocument(withLineFeeds(text), { merge: true });
    const [problem] = [...document.errors, ...document.warnings];
    if (problem) throw problem;
    return { document, value: withoutIgnoredKeys(document.toJS()) };
  } catch (cause) {
    // The further lines quote the file, which may hold secrets.
    const reason = toHubError(cause).message.replace(/:?\n.*/s, '');
    throw new HubError('invalid', `${source} is neither YAML nor JSON: ${reason}${pastingAdvice(text)}`);
  }
}

/** What text that is copied from a web page or a chat brings along. The parser's error does not name it. */
const PASTED: readonly (readonly [RegExp, string])[] = [
  [/^\s*```/, 'is a Markdown fence; remove it'],
  [/^(?:[ -]*|[ -]*\w+:)[\u00a0\u202f]/, 'has a no-break space; replace it with an ordinary one'],
];

function pastingAdvice(text: string): string {
  for (const [index, line] of linesIn(text).entries()) {
    const problem = PASTED.find(([pattern]) => pattern.test(line))?.[1];
    if (problem !== undefined) return `. Line ${index + 1} ${problem}`;
  }
  return '';
}

/** The items of a top-level list, as far as the parser recovers from the errors in the text. */
export function recoveredItems(text: string, list: string): readonly unknown[] {
  try {
    const document = parseDocument(withLineFeeds(text), { merge: true, logLevel: 'silent' });
    const items = (document.toJS() as Readonly<Record<string, unknown>> | null)?.[list];
    return Array.isArray(items) ? items : [];
  } catch {
    return [];
  }
}

/** A document that {@link documentIn} accepts, with each value except null as the text written there: `0123`, not 123. */
export function writtenIn(text: string): unknown {
  const document = parseDocument(withLineFeeds(text), {
    merge: true,
    schema: 'failsafe',
    customTags: ['null'],
  });
  return document.toJS() as unknown;
}

/** The YAML parser does not treat a lone CR as a line ending. */
function withLineFeeds(text: string): string {
  return linesIn(text).join('\n');
}

function withoutIgnoredKeys(value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).filter(([key]) => !IGNORED_KEY.test(key)));
}
