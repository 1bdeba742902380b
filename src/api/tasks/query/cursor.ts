import { hash } from 'node:crypto';
import type { TaskName } from '../../../core/task-name.ts';
import { invalid } from '../../../std/errors.ts';

/** The length of a task's digest in base64url. With 48 bits, two tasks of a query practically never share a digest. */
const DIGEST_LENGTH = 8;
/** How many tasks a cursor remembers. That limits a token to about 2 KiB. */
const MAX_LISTED = 250;
const TOKEN = /^(\d):([^:]*)(?::([\w-]+))?$/;

/**
 * A position in a query that reads several lists one after the other.
 *
 * A task that ends after it was listed as unfinished appears again in the history. The history has neither the order of
 * the shards nor their clocks, so no position can tell such a task from a task that ended before its turn. The cursor
 * therefore remembers the first unfinished tasks, which are the oldest and tend to end first.
 */
export interface Cursor {
  /** The index of the current list. */
  readonly list: number;
  /** The page token of that list. */
  readonly token: string;
  /** The digests of tasks that were listed as unfinished. */
  readonly listed: readonly string[];
}

/** The page token for a cursor: `list:token:digests`. */
export function formatCursor({ list, token, listed }: Cursor): string {
  return listed.length === 0 ? `${list}:${token}` : `${list}:${token}:${listed.join('')}`;
}

/** The inverse of {@link formatCursor}. The empty token is the start. @throws HubError `invalid`. */
export function parseCursor(pageToken: string, lists: number): Cursor {
  if (pageToken === '') return { list: 0, token: '', listed: [] };
  const [, list, token = '', digests = ''] = TOKEN.exec(pageToken) ?? [];
  const count = digests.length / DIGEST_LENGTH;
  if (!(Number(list) < lists && Number.isInteger(count) && count <= MAX_LISTED))
    throw invalid('page_token', 'is not from a request with these filters');
  const listed = Array.from({ length: count }, (_, index) =>
    digests.slice(index * DIGEST_LENGTH, (index + 1) * DIGEST_LENGTH),
  );
  return { list: Number(list), token, listed };
}

/** The digests of a cursor, with as many of these tasks as there is room for. */
export function withListed({ listed }: Cursor, tasks: readonly TaskName[]): string[] {
  return [...listed, ...tasks.slice(0, MAX_LISTED - listed.length).map(digestOf)];
}

/** Whether the cursor remembers that the task was listed as unfinished. */
export function wasListed({ listed }: Cursor, task: TaskName): boolean {
  return listed.length > 0 && listed.includes(digestOf(task));
}

function digestOf({ mailbox, id }: TaskName): string {
  return hash('sha256', JSON.stringify([mailbox, id]), 'base64url').slice(0, DIGEST_LENGTH);
}
