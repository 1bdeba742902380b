import type { DeadLetterInfo, ShardState } from './state.ts';

/** A read-only view of these members. */
export type Only<Part, Member extends keyof Part> = Readonly<Pick<Part, Member>>;

/** A read-only view of all but these members. */
export type Without<Part, Member extends keyof Part> = Readonly<Omit<Part, Member>>;

/**
 * The reading members of a `ShardState`. The columns of its tables are typed arrays, which no type protects: a reader
 * must not write to them.
 */
export interface StateView extends Only<
  ShardState,
  | 'sequence'
  | 'epoch'
  | 'bytes'
  | 'liveBytes'
  | 'resultBytes'
  | 'offloadableBytes'
  | 'find'
  | 'at'
  | 'isKept'
  | 'isCutOff'
  | 'isDirect'
  | 'hasSteps'
  | 'entryBytes'
  | 'bytesOf'
  | 'wholeBytesOf'
  | 'offloadedOf'
> {
  readonly tasks: Without<ShardState['tasks'], 'allocate' | 'free'>;
  readonly mailboxes: Without<ShardState['mailboxes'], 'acquire' | 'retain' | 'release' | 'recount'>;
  readonly types: Without<ShardState['types'], 'acquire' | 'retain' | 'release'>;
  readonly sessions: Without<ShardState['sessions'], 'acquire' | 'retain' | 'release'>;
  readonly streams: Only<ShardState['streams'], 'get' | 'bytes' | 'offloadableBytes'>;
  readonly activity: Only<ShardState['activity'], 'total' | 'takeByMailbox'>;
  readonly records: Only<ShardState['records'], 'get' | 'values' | 'bytes' | 'byNamespace'>;
  readonly batches: Only<ShardState['batches'], 'bytes' | 'retainedBytes'>;
  readonly packs: Only<ShardState['packs'], 'bytes'>;
  readonly offloaded: Only<ShardState['offloaded'], 'get' | 'lengthOf' | 'bytes'>;
  readonly failures: Only<ShardState['failures'], 'get'>;
  readonly dedup: Only<
    ShardState['dedup'],
    'findHash' | 'slot' | 'outcome' | 'size' | 'fingerprint' | 'hash' | 'hashWord' | 'recentChosen'
  > & { readonly homes: Only<ShardState['dedup']['homes'], 'get' | 'word'> };
  readonly outbox: Only<ShardState['outbox'], 'has' | 'pending' | 'oldest' | 'size' | 'bytes' | 'shards'>;
  readonly pendingReplies: Only<ShardState['pendingReplies'], 'find'>;
  readonly repliedTasks: Only<ShardState['repliedTasks'], 'find'>;
  readonly deadLetters: ReadonlyMap<number, DeadLetterInfo>;
}
