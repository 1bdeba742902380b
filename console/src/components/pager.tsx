import { ChevronLeft, ChevronRight } from 'lucide-react';
import type { ReactNode } from 'react';
import { useState } from 'react';

/** The position in a paged list. */
export interface Pages {
  /** The token of the current page; `undefined` for the first. */
  readonly token: string | undefined;
  /** The tokens of all pages after the first, up to the current one. */
  readonly tokens: readonly string[];
  readonly setTokens: (tokens: readonly string[]) => void;
}

/** Keeps the position in a paged list, and returns to the first page when `filters` change. */
export function usePages(filters: unknown): Pages {
  const key = JSON.stringify(filters);
  const [state, setState] = useState({ key, tokens: [] as readonly string[] });
  const tokens = state.key === key ? state.tokens : [];
  return { token: tokens.at(-1), tokens, setTokens: (tokens) => setState({ key, tokens }) };
}

/** The buttons for the previous and the next page, if there is more than one page. */
export function Pager({
  pages,
  next,
}: {
  readonly pages: Pages;
  readonly next: string | undefined;
}): ReactNode {
  const { tokens, setTokens } = pages;
  if (tokens.length === 0 && next === undefined) return null;
  return (
    <div className="pager">
      <span className="muted">Page {tokens.length + 1}</span>
      <button type="button" disabled={tokens.length === 0} onClick={() => setTokens(tokens.slice(0, -1))}>
        <ChevronLeft size={15} /> Previous
      </button>
      <button type="button" disabled={next === undefined} onClick={() => setTokens([...tokens, next!])}>
        Next <ChevronRight size={15} />
      </button>
    </div>
  );
}
