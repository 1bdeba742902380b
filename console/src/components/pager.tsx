import { ChevronLeft, ChevronRight } from 'lucide-react';
import type { ReactNode } from 'react';
import { useEffect } from 'react';
import { useCaller } from '../api/caller.ts';
import { responses } from '../api/polling.ts';
import { ApiError } from '../api/request.ts';
import { useEntryState } from '../route.ts';

/** The position in a paged list. */
export interface Pages {
  /** The token of the current page; `undefined` for the first. */
  readonly token: string | undefined;
  /** The tokens of all pages after the first, up to the current one. */
  readonly tokens: readonly string[];
  readonly setTokens: (tokens: readonly string[]) => void;
}

interface PagerProps {
  readonly pages: Pages;
  /** The token of the next page, if there is one. */
  readonly next: string | undefined;
}

/** Keeps the position in a paged list. `list` has its filters, and must tell it from the other lists of the screen. */
export function usePages(list: unknown): Pages {
  const { namespace, principal } = useCaller();
  const [tokens = [], setTokens] = useEntryState<readonly string[]>(
    JSON.stringify([namespace, principal, list]),
  );
  // New placement rules make tokens invalid.
  useEffect(() =>
    responses.getQueryCache().subscribe((event) => {
      const error: unknown = event.type === 'updated' && event.action.type === 'error' && event.action.error;
      if (tokens.length > 0 && error instanceof ApiError && error.field === 'page_token') setTokens([]);
    }),
  );
  return { token: tokens.at(-1), tokens, setTokens };
}

/** Takes the place of a page without items. `children` say that the list is empty, so they need a list of one page. */
export function EmptyPage({
  pages,
  next,
  children,
}: PagerProps & { readonly children: ReactNode }): ReactNode {
  if (next !== undefined) return <p className="muted">This page is empty, but the next one may have more.</p>;
  if (pages.token !== undefined)
    return <p className="muted">There is nothing more after page {pages.tokens.length}.</p>;
  return children;
}

/** The buttons for the previous and the next page, if there is more than one page. */
export function Pager({ pages, next }: PagerProps): ReactNode {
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
