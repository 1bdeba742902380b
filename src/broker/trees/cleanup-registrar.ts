import { bareName, namespaceOf, qualified } from '../../core/namespace.ts';
import type { ShardMap } from '../../core/placement/shard-map.ts';
import type { Done } from '../../std/done.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import { entryBody } from '../../wire/records/entry.ts';
import { rootRefusal } from '../base/confinement.ts';
import type { ChildStatus, PublishedChild } from '../ingress/published-child.ts';
import { Room } from '../ingress/published-child.ts';
import type { Owner } from '../owner/owner.ts';
import { parentEnded } from '../owner/trees/tree-writer.ts';
import type { Router } from '../rpc/router.ts';
import { publishedChildCodec, statusCodec } from './child-codecs.ts';
import { childEntry, inheritedFrom } from './inheritance.ts';
import { afterConfirmed, withLiveTask } from '../tasks/live-task.ts';
import type { MailboxLocator, TaskResponse } from '../tasks/task-rpc.ts';
import { Presence, TaskRpc } from '../tasks/task-rpc.ts';

const ADD_CLEANUP = {
  name: 'AddCleanup',
  request: publishedChildCodec,
  response: statusCodec<ChildStatus>(),
};

/** Passes cleanups to the owners of their parents. A cleanup is no node of the tree, which may end before the cleanup begins. */
export class CleanupRegistrar {
  private readonly shardMap: ShardMap;
  private readonly treeDepth: number;
  private readonly rpc: TaskRpc<PublishedChild, ChildStatus>;

  constructor(router: Router, broker: MailboxLocator & { readonly shardMap: ShardMap }, treeDepth: number) {
    this.shardMap = broker.shardMap;
    this.treeDepth = treeDepth;
    this.rpc = new TaskRpc(router, broker, ADD_CLEANUP, (call, done) =>
      withLiveTask(call, done, (owner, slot) => {
        try {
          const value = this.add(owner, slot, call.argument);
          owner.settled(() => done(undefined, { presence: Presence.here, value }));
        } catch (error) {
          // A refusal is final, and this owner may have been replaced by one that has the cleanup.
          afterConfirmed(owner, () => done(toHubError(error), undefined));
        }
      }),
    );
  }

  /** Calls `done` when the cleanup is in the log of its parent's shard, or is refused. */
  register(cleanup: PublishedChild, done: Done<ChildStatus>): void {
    const parent = cleanup.fields.parent!;
    const name = { mailbox: qualified(namespaceOf(cleanup.fields.to), parent.mailbox), id: parent.id };
    const onResponse: Done<TaskResponse<ChildStatus>> = (error, response) =>
      response?.value ? done(undefined, response.value) : done(error ?? parentEnded(parent), undefined);
    this.rpc.call(name, cleanup, onResponse, { isExpected: true });
  }

  private add(owner: Owner, slot: number, cleanup: PublishedChild): ChildStatus {
    const { cleanups } = owner.streams;
    const { to, id, parent } = cleanup.fields;
    const name = { mailbox: bareName(to), id };
    if (cleanups.has(slot, name)) return 'duplicate';
    if (cleanup.room === Room.none) return 'unknown';
    const inherited = inheritedFrom(owner, slot);
    const { mailbox, rootMailbox, depth } = inherited.parent;
    // The parent's shard stores the payload, and the root's shard passes on the result.
    for (const holder of [rootMailbox, mailbox]) {
      const refusal = rootRefusal(this.shardMap, cleanup.shard, qualified(namespaceOf(to), holder));
      if (refusal) throw refusal;
    }
    // The deepest sub-task may still have a cleanup, but cleanups must not register each other for ever.
    if (depth > this.treeDepth + 1) {
      const message = `cleanups may be nested ${this.treeDepth + 1} deep; check the agents for a loop, or raise the limit (limits.treeDepth)`;
      throw new HubError('exhausted', message, { limit: 'limits.treeDepth', field: 'task.parent' });
    }
    const task = entryBody(childEntry(cleanup, inherited), 0);
    cleanups.add(
      slot,
      { ...name, outcomes: parent!.cleanupOn!, task, isPublished: false },
      parent!.onlyIfExists,
    );
    return 'created';
  }
}
