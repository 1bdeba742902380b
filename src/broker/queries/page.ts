import { TopList } from '../../std/collections/top-list.ts';
import { HubError } from '../../std/errors.ts';

const DEFAULT_PAGE_SIZE = 100;
const MAX_PAGE_SIZE = 1000;

interface Candidate<T> {
  readonly key: string;
  readonly make: () => T;
}

/**
 * The page size to use for a request.
 *
 * @throws HubError `invalid` if the requested size is too large.
 */
export function pageSize(requested: number): number {
  if (requested > MAX_PAGE_SIZE)
    throw new HubError('invalid', `page_size must be at most ${MAX_PAGE_SIZE}`, { field: 'page_size' });
  return requested === 0 ? DEFAULT_PAGE_SIZE : requested;
}

/**
 * One page of a list that is sorted by key, built from items in any order. The token of the next page is the last key
 * on this one, so items may be added and removed between two pages.
 */
export class Page<T> {
  private readonly size: number;
  private readonly after: string;
  /** One item more than the page, which shows whether another page follows. */
  private readonly first: TopList<Candidate<T>>;

  /** @throws HubError `invalid` if the size is too large or the token is malformed. */
  constructor(request: { readonly pageSize: number; readonly pageToken: string }) {
    this.size = pageSize(request.pageSize);
    this.first = new TopList<Candidate<T>>(this.size + 1, byKey);
    this.after = Buffer.from(request.pageToken, 'base64url').toString();
    if (tokenOf(this.after) !== request.pageToken) {
      throw new HubError('invalid', 'page_token is invalid', { field: 'page_token' });
    }
  }

  /** Whether an item with this key can be on the page. Lets callers skip most items of a long list. */
  fits(key: string): boolean {
    return key > this.after && !this.endsBefore(key);
  }

  /** Whether all keys that start with `prefix` belong to a later page. Saves building them. */
  endsBefore(prefix: string): boolean {
    const { bound } = this.first;
    return bound !== undefined && prefix > bound.key;
  }

  /** Adds an item. `make` is only called at the end, for the items on the page. */
  offer(key: string, make: () => T): void {
    if (this.fits(key)) this.first.offer({ key, make });
  }

  finish(): { readonly items: T[]; readonly nextPageToken: string } {
    const items = this.first.finish();
    const page = items.slice(0, this.size);
    const more = items.length > this.size;
    return { items: page.map(({ make }) => make()), nextPageToken: more ? tokenOf(page.at(-1)!.key) : '' };
  }
}

/**
 * Merges the pages that several brokers returned for the same request into one. The items of each are sorted by key.
 * Items with the same key stay on one page, because the next page begins after that key.
 */
export function mergedPage<T>(
  pages: readonly { readonly items: readonly T[]; readonly nextPageToken: string }[],
  keyOf: (item: T) => string,
  request: { readonly pageSize: number },
): { readonly items: T[]; readonly nextPageToken: string } {
  const keyed = pages.flatMap(({ items }) => items.map((item) => ({ key: keyOf(item), item })));
  keyed.sort(byKey);
  const last = keyed.slice(0, pageSize(request.pageSize)).at(-1);
  const page = keyed.filter(({ key }) => key <= last!.key);
  const more = keyed.length > page.length || pages.some(({ nextPageToken }) => nextPageToken !== '');
  return { items: page.map(({ item }) => item), nextPageToken: last && more ? tokenOf(last.key) : '' };
}

function byKey(a: { readonly key: string }, b: typeof a): number {
  return a.key < b.key ? -1 : 1;
}

function tokenOf(key: string): string {
  return Buffer.from(key).toString('base64url');
}
