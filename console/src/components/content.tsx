import type { ReactNode } from 'react';
import { useState } from 'react';
import { unescapeUnicode } from '../api/json.ts';
import type { Content } from '../api/types.ts';
import { bytes, number } from '../format.ts';
import { directionOf, UserText } from './user-text.tsx';

/** Laying out megabytes of text would freeze the page. */
const VISIBLE_CHARACTERS = 20_000;
const PREVIEW_CHARACTERS = 200;
const JSON_TYPE = /^[^;]*[/+]json\s*(;|$)/i;

interface ContentViewProps {
  readonly content: Content;
  readonly onShowAll?: () => void;
}

/** A payload, a result, a question or an answer. It is always shown as text, whatever its content type says. */
export function ContentView({ content, onShowAll }: ContentViewProps): ReactNode {
  const [showsAll, setShowsAll] = useState(false);
  const text = textOf(content, 2);
  const isCut = !showsAll && text.length > VISIBLE_CHARACTERS;
  const shown = isCut ? `${text.slice(0, VISIBLE_CHARACTERS).toWellFormed()}…` : text;
  const direction = content.text === undefined ? 'ltr' : directionOf(shown);
  const showAll = (): void => {
    setShowsAll(true);
    onShowAll?.();
  };
  return (
    <div className="content">
      {text === '' && !content.truncated ? (
        <p className="muted">Empty</p>
      ) : (
        <pre className={content.text === undefined ? undefined : 'prose'} dir={direction}>
          <UserText text={shown} direction={direction} />
        </pre>
      )}
      {isCut && (
        <button type="button" onClick={showAll}>
          Show all {number(text.length)} characters
        </button>
      )}
      {content.truncated && <small>Truncated: this is only the beginning.</small>}
    </div>
  );
}

/** Whether {@link ContentView} shows only the beginning at first. */
export function isLong(content: Content): boolean {
  return textOf(content, 2).length > VISIBLE_CHARACTERS;
}

/** The beginning of some content, for one line of a list. */
export function previewOf(content: Content | undefined): string {
  const text = content ? textOf(content, 0) : '';
  return text.length > PREVIEW_CHARACTERS ? `${text.slice(0, PREVIEW_CHARACTERS).toWellFormed()}…` : text;
}

function textOf({ text, json, data, large, contentType }: Content, indent: number): string {
  if (large)
    return `${bytes(large.bytes)} of ${contentType ?? 'data'}, too large to show. To download: GET ${large.path}`;
  // JSON arrives as text if it is truncated or nested too deeply.
  if (text !== undefined) return JSON_TYPE.test(contentType ?? '') ? unescapeUnicode(text) : text;
  if (json !== undefined) return JSON.stringify(json, undefined, indent);
  if (!data) return '';
  const size = Math.floor((data.replace(/=+$/, '').length * 3) / 4);
  return `${bytes(size)} of ${contentType ?? 'binary data'}, in base64: ${data}`;
}
