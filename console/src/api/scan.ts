import type { UseQueryResult } from '@tanstack/react-query';
import { usePolling } from './polling.ts';

/** The largest page of the API. */
const REQUEST_SIZE = 1000;

/** The console sorts and searches this many items at a time. A longer list has several such parts. */
export const PART_SIZE = 10 * REQUEST_SIZE;

const PAGE_SIZE = 50;

/** A page of a list, either as the broker has returned it or as the console shows it. */
export interface ListPage<Item> {
  readonly items: readonly Item[];
  readonly nextPageToken?: string | undefined;
  readonly missingPools?: readonly string[];
}

/** A part of a list, and where a page of the console begins in it. */
type Position = readonly [offset: number, partToken?: string];

/** Polls the part of a list that has the page with this token, for a list that the broker can't sort or search. */
export function useScan<Item>(
  key: readonly unknown[],
  token: string | undefined,
  load: (
    paging: { pageSize: number; pageToken: string | undefined },
    signal: AbortSignal,
  ) => Promise<ListPage<Item>>,
  enabled = true,
): UseQueryResult<ListPage<Item>> {
  const [, partToken] = positionOf(token);
  const loadPart = async (signal: AbortSignal): Promise<ListPage<Item>> => {
    const pages: ListPage<Item>[] = [];
    let pageToken = partToken;
    do {
      pages.push(await load({ pageSize: REQUEST_SIZE, pageToken }, signal));
      pageToken = pages.at(-1)!.nextPageToken;
    } while (pageToken !== undefined && pages.length < PART_SIZE / REQUEST_SIZE);
    return {
      items: pages.flatMap(({ items }) => items),
      nextPageToken: pageToken,
      missingPools: [...new Set(pages.flatMap(({ missingPools = [] }) => missingPools))],
    };
  };
  return usePolling([...key, partToken], loadPart, { enabled });
}

/** The page with this token, from a part of {@link useScan} whose items have been sorted or filtered. */
export function pageOf<Item>(
  { items, nextPageToken }: ListPage<Item>,
  token: string | undefined,
): ListPage<Item> & { readonly hasOtherParts: boolean } {
  const [offset, partToken] = positionOf(token);
  const end = offset + PAGE_SIZE;
  const next = end < items.length ? `${end} ${partToken ?? ''}` : nextPageToken && `0 ${nextPageToken}`;
  return {
    items: items.slice(offset, end),
    nextPageToken: next,
    hasOtherParts: partToken !== undefined || nextPageToken !== undefined,
  };
}

function positionOf(token = '0'): Position {
  const [offset, partToken] = token.split(' ');
  return partToken ? [Number(offset), partToken] : [Number(offset)];
}
