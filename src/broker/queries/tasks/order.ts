import { HubError, invalid } from '../../../std/errors.ts';

/** The place of a task among all tasks in the shards of the cluster. */
export interface Position {
  /** Unix milliseconds. {@link BY_SHARD} disregards the time, and its tokens omit the time. */
  readonly acceptedAt: number;
  readonly shard: number;
  readonly order: number;
}

/** An order of tasks, with the format of its page tokens. Brokers of all releases exchange these tokens. */
export interface TaskOrder {
  readonly compare: (a: Position, b: Position) => number;
  /** The token of the page that begins after this position. */
  readonly tokenOf: (position: Position) => string;
  /** The inverse of {@link tokenOf}. @throws HubError `invalid`. */
  readonly positionOf: (token: string) => Position;
}

/** By shard, and then in the order of acceptance. */
export const BY_SHARD: TaskOrder = {
  compare: (a, b) => a.shard - b.shard || a.order - b.order,
  tokenOf: ({ shard, order }) => `${shard}.${order}`,
  positionOf(token) {
    const match = /^(\d{1,5})\.(\d{1,16})$/.exec(token);
    if (!match) throw new HubError('invalid', 'page_token is invalid', { field: 'page_token' });
    return { acceptedAt: 0, shard: Number(match[1]), order: Number(match[2]) };
  },
};

/** The task that was accepted last comes first. */
export const NEWEST_FIRST: TaskOrder = {
  compare: (a, b) => b.acceptedAt - a.acceptedAt || b.shard - a.shard || b.order - a.order,
  tokenOf: ({ acceptedAt, shard, order }) => `${acceptedAt}-${shard}-${order}`,
  positionOf(token) {
    const match = /^(\d{1,16}(?:\.\d{1,20})?)-(\d{1,5})-(\d{1,16})$/.exec(token);
    if (!match) throw invalid('page_token', 'is not a token from an earlier page of this search');
    return { acceptedAt: Number(match[1]), shard: Number(match[2]), order: Number(match[3]) };
  },
};
