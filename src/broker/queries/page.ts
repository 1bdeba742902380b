import { HubError } from '../../std/errors.ts';

const DEFAULT_PAGE_SIZE = 100;
const MAX_PAGE_SIZE = 1000;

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
  private items: { readonly key: string; readonly make: () => T }[] = [];
  /** Keys after this one belong to a later page. */
  private last: string | undefined;

  /** @throws HubError `invalid` if the size is too large or the token is malformed. */
  constructor(request: { readonly pageSize: number; readonly pageToken: string }) {
    this.size = pageSize(request.pageSize);
    this.after = Buffer.from(request.pageToken, 'base64url').toString();
    if (tokenOf(this.after) !== request.pageToken) {
      throw new HubError('invalid', 'page_token is invalid', { field: 'page_token' });
    }
  }

  /** Whether an item with this key can be on the page. Lets callers skip most items of a long list. */
  fits(key: string): boolean {
    return key > this.after && (this.last === undefined || key <= this.last);
  }

  /** Whether all keys that start with `prefix` belong to a later page. Saves building them. */
  endsBefore(prefix: string): boolean {
    return this.last !== undefined && prefix > this.last;
  }

  /** Adds an item. `make` is only called at the end, for the items on the page. */
  offer(key: string, make: () => T): void {
    if (!this.fits(key)) return;
    this.items.push({ key, make });
    if (this.items.length > 4 * (this.size + 1)) this.trim();
  }

  finish(): { readonly items: T[]; readonly nextPageToken: string } {
    this.trim();
    const page = this.items.slice(0, this.size);
    const more = this.items.length > this.size;
    return { items: page.map(({ make }) => make()), nextPageToken: more ? tokenOf(page.at(-1)!.key) : '' };
  }

  private trim(): void {
    this.items.sort((a, b) => (a.key < b.key ? -1 : 1));
    if (this.items.length <= this.size) return;
    this.items.length = this.size + 1;
    this.last = this.items.at(-1)!.key;
  }
}

/**
 * Merges the pages that several brokers returned for the same request into one. The items of each are sorted by key,
 * and no item occurs twice.
 */
export function mergedPage<T>(
  pages: readonly { readonly items: readonly T[]; readonly nextPageToken: string }[],
  keyOf: (item: T) => string,
  request: { readonly pageSize: number },
): { readonly items: T[]; readonly nextPageToken: string } {
  const keyed = pages.flatMap(({ items }) => items.map((item) => ({ key: keyOf(item), item })));
  keyed.sort((a, b) => (a.key < b.key ? -1 : 1));
  const page = keyed.slice(0, pageSize(request.pageSize));
  const last = page.at(-1);
  const more = keyed.length > page.length || pages.some(({ nextPageToken }) => nextPageToken !== '');
  return { items: page.map(({ item }) => item), nextPageToken: last && more ? tokenOf(last.key) : '' };
}

function tokenOf(key: string): string {
  return Buffer.from(key).toString('base64url');
}
