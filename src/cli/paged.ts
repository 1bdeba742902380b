import type { Command } from 'commander';
import type { Cli } from './cli.ts';

/** A page of a long list. */
export interface Page<T> {
  readonly items: readonly T[];
  /** Empty on the last page. */
  readonly nextPageToken: string;
}

/** Yields all items of a long list, loading each page when the one before has been read. */
export async function* paged<T>(
  fetchPage: (pageToken: string) => Promise<Page<T>>,
): AsyncGenerator<T, undefined> {
  let token = '';
  do {
    const { items, nextPageToken } = await fetchPage(token);
    yield* items;
    token = nextPageToken;
  } while (token !== '');
}

/** Collects at most `--limit` items. If the limit is the default, tells the user when there are more. */
export async function limited<T>(cli: Cli, command: Command, all: AsyncIterable<T>): Promise<T[]> {
  const { limit } = command.opts<{ readonly limit: number }>();
  const items: T[] = [];
  for await (const one of all) {
    if (items.length === limit) {
      cli.terminal.stderr.write(`Showing the first ${limit}; raise --limit to see more.\n`);
      break;
    }
    items.push(one);
    if (items.length === limit && command.getOptionValueSource('limit') !== 'default') break;
  }
  return items;
}
