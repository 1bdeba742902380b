import { parseDocument } from 'yaml';
import { HubError, toHubError } from '../std/errors.ts';
import { linesIn } from '../std/text.ts';

/** Top-level keys for other readers: an editor's schema, and `x-…` to hold YAML anchors, as in Docker Compose. */
const IGNORED_KEY = /^(\$schema$|x-)/;

/**
 * Parses YAML, and so also JSON, which is a subset. Merge keys (`<<`) are applied; `$schema` and `x-…` at the top
 * level are dropped.
 *
 * @param source name in error messages, such as `policy.yaml`
 * @throws HubError `invalid` with the line, even where the parser would only warn, as for an unknown tag.
 */
export function documentIn(text: string, source: string): unknown {
  try {
    const document = parseDocument(withLineFeeds(text), { merge: true });
    const [problem] = [...document.errors, ...document.warnings];
    if (problem) throw problem;
    return withoutIgnoredKeys(document.toJS());
  } catch (cause) {
    // The further lines quote the file, which may hold secrets.
    const reason = toHubError(cause).message.replace(/:?\n.*/s, '');
    throw new HubError('invalid', `${source} is neither YAML nor JSON: ${reason}`);
  }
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
