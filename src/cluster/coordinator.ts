import type { Assignment } from '../core/placement/assignment.ts';
import { assignPools, sameAssignment } from '../core/placement/assignment.ts';
import type { Logger } from '../std/logger.ts';
import type { Member } from './cluster.ts';
import type { MetadataCache } from './metadata-cache.ts';
import { memberKey } from './metadata-cache.ts';
import type { Store } from './store.ts';

/** Options of a {@link Coordinator}. */
export interface CoordinatorOptions {
  readonly self: string;
  readonly store: Store;
  readonly documents: MetadataCache;
  readonly logger: Logger;
  readonly isLive: (broker: string) => boolean;
}

/**
 * Maintains the cluster's documents: removes those of dead brokers, restores the layout, assigns shards to live
 * brokers, and records the feature level that all of them support. Only the oldest live member does this. If two
 * brokers both believe that they are the oldest, compare-and-set lets only one of them write.
 */
export class Coordinator {
  private readonly options: CoordinatorOptions;
  private readonly removing = new Set<string>();
  private proposing = false;
  private raising = false;
  private stopped = false;

  constructor(options: CoordinatorOptions) {
    this.options = options;
  }

  /** Makes the updates that are due. Call it after every change, and periodically. */
  reconcile(): void {
    const { self, documents, isLive } = this.options;
    if (this.stopped || !documents.ready) return;
    const members = [...documents.members.values()].map(({ member }) => member);
    // A broker below the cluster's feature level is about to exit.
    const eligible = members.filter(({ id, level }) => isLive(id) && level >= documents.level);
    const live = eligible.sort(oldestFirst);
    if (live[0]?.id !== self) return;
    for (const { id } of members) if (!isLive(id)) this.remove(id);
    this.raiseFeatureLevel(members);
    documents.restore();
    if (this.proposing) return;
    const { assignment, revision, unreadable } = documents;
    const next = assignPools(assignment, live, documents.layout);
    if (revision === 0 || unreadable || !sameAssignment(assignment, next)) this.propose(next);
  }

  stop(): void {
    this.stopped = true;
  }

  private propose(next: Assignment): void {
    const { documents, logger } = this.options;
    this.proposing = true;
    documents.propose(next, (error) => {
      if (!error) {
        this.proposing = false;
        logger.info({ revision: documents.revision }, 'shards are assigned');
        return this.reconcile();
      }
      logger.debug({ error: error.message }, 'the assignment was not written');
      documents.refresh((readError) => {
        this.proposing = false;
        // After a conflict, start over from the other writer's assignment. Other errors wait for the next periodic
        // call.
        if (!readError && error.code === 'conflict') this.reconcile();
      });
    });
  }

  /** Records the feature level that all brokers support, which permits records that older versions can't read. */
  private raiseFeatureLevel(members: readonly Member[]): void {
    const { documents, logger, isLive } = this.options;
    const level = Math.min(...members.map((member) => member.level));
    if (this.raising || level <= documents.level || !members.every(({ id }) => isLive(id))) return;
    this.raising = true;
    documents.raiseFeatureLevel(level, (error) => {
      this.raising = false;
      const reached = { clusterLevel: level };
      if (error)
        logger.debug({ ...reached, error: error.message }, 'the feature level of the cluster was not raised');
      else logger.info(reached, 'all brokers support this feature level; older versions can no longer join');
    });
  }

  private remove(broker: string): void {
    const { store, documents, logger } = this.options;
    const known = documents.members.get(broker);
    if (!known || this.removing.has(broker)) return;
    this.removing.add(broker);
    store.remove(memberKey(broker), known.revision, (error) => {
      this.removing.delete(broker);
      if (error) logger.debug({ broker, error: error.message }, 'a dead broker was not removed');
      else logger.info({ broker }, 'a dead broker was removed');
    });
  }
}

function oldestFirst(a: Member, b: Member): number {
  return a.joinedAt - b.joinedAt || (a.id < b.id ? -1 : 1);
}
