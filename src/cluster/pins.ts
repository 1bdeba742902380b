import type { Assignment } from '../core/placement/assignment.ts';
import { poolOf, shardsOf } from '../core/placement/pools.ts';
import { HubError } from '../std/errors.ts';
import type { Member } from './cluster.ts';
import type { MetadataCache } from './metadata-cache.ts';
import { retryConflicts } from './update.ts';

type Done = (error: HubError | undefined) => void;

/** Options of {@link Pins}. */
export interface PinsOptions {
  readonly documents: MetadataCache;
  /** The live brokers. */
  readonly members: () => readonly Member[];
}

/** Assigns shards to brokers by hand. */
export class Pins {
  private readonly options: PinsOptions;

  constructor(options: PinsOptions) {
    this.options = options;
  }

  /** See `Membership.move`. */
  move(shard: number, broker: string, done: Done): void {
    this.change((assignment) => {
      this.checkShard(shard);
      this.checkBroker(broker, shard);
      if (assignment.pins[shard] === broker && assignment.owners[shard] === broker) return undefined;
      return {
        owners: assignment.owners.map((owner, index) => (index === shard ? broker : owner)),
        pins: { ...assignment.pins, [shard]: broker },
      };
    }, done);
  }

  /** See `Membership.unpin`. */
  unpin(shard: number, done: Done): void {
    this.change(({ owners, pins }) => {
      this.checkShard(shard);
      if (pins[shard] === undefined) return undefined;
      const others = Object.entries(pins).filter(([pinned]) => Number(pinned) !== shard);
      return { owners, pins: Object.fromEntries(others) };
    }, done);
  }

  /** Applies `next` to the current assignment, and writes the result unless it is `undefined`. */
  private change(next: (now: Assignment) => Assignment | undefined, done: Done): void {
    const { documents } = this.options;
    const attempt = (attempted: Done): void =>
      documents.refresh((readError) => {
        if (readError) return attempted(readError);
        let assignment: Assignment | undefined;
        try {
          assignment = next(documents.assignment);
        } catch (error) {
          return attempted(error as HubError);
        }
        if (assignment) documents.propose(assignment, attempted);
        else attempted(undefined);
      });
    retryConflicts(attempt, done);
  }

  private checkShard(shard: number): void {
    const shards = shardsOf(this.options.documents.layout.pools);
    if (Number.isInteger(shard) && shard >= 0 && shard < shards) return;
    throw new HubError('invalid', `shard: there is no shard ${shard}; the shards are 0 to ${shards - 1}`, {
      field: 'shard',
    });
  }

  private checkBroker(broker: string, shard: number): void {
    const members = this.options.members();
    const member = members.find(({ id }) => id === broker);
    if (!member) {
      const known = members.map(({ id }) => id).join(', ');
      throw new HubError('not_found', `broker: there is no broker ${broker}; the brokers are ${known}`, {
        field: 'broker',
      });
    }
    const refused = (why: string): HubError =>
      new HubError('precondition', `broker: ${broker} ${why}; choose another`, { field: 'broker' });
    const pool = poolOf(this.options.documents.layout.pools, shard)?.name;
    if (pool !== member.pool)
      throw refused(`belongs to the pool ${member.pool}, but shard ${shard} belongs to ${pool}`);
    if (member.draining) throw refused('is being drained');
  }
}
