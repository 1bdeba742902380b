import { bareName, namespaceOf, qualified } from '../../core/namespace.ts';
import type { ShardMap } from '../../core/placement/shard-map.ts';
import type { TreeLedger, TreeNode } from '../../core/shard/tree-ledger.ts';
import { CANCELLED } from '../../core/shard/tree-ledger.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { onValue } from '../../std/done.ts';
import { invalid, toHubError } from '../../std/errors.ts';
import { noDuplicate, ONLY_IF_EXISTS } from '../../wire/native/tasks/task-parent.ts';
import type { TreeName } from '../../wire/records/tree-message.ts';
import { rootRefusal } from '../base/confinement.ts';
import type { ChildStatus, PublishedChild } from '../ingress/published-child.ts';
import { Room } from '../ingress/published-child.ts';
import { treeOfNode } from '../owner/base/membership.ts';
import { waitForAllEnds } from '../owner/log/read-barrier.ts';
import type { NewChild } from '../owner/trees/tree-writer.ts';
import { parentEnded } from '../owner/trees/tree-writer.ts';
import { nothing } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { MailboxLocator, TaskCall, TaskResponse } from '../tasks/task-rpc.ts';
import { Presence, TaskRpc } from '../tasks/task-rpc.ts';
import type { AddChild, AddStatus } from './child-codecs.ts';
import { addChildCodec, publishedChildCodec, statusCodec } from './child-codecs.ts';
import type { PlacementBroker } from './child-placement.ts';
import { ChildPlacement, readdressed } from './child-placement.ts';
import { restartedEntry } from './continued-entry.ts';
import type { Continued } from './continued-subtasks.ts';
import { ContinuedSubtasks } from './continued-subtasks.ts';
import type { Address } from './earlier-subtasks.ts';
import { EarlierSubtasks } from './earlier-subtasks.ts';
import type { Inherited } from './inheritance.ts';
import { childEntry, inheritedCodec, inheritedFrom } from './inheritance.ts';
import { withLiveTask, withTree } from '../tasks/live-task.ts';

/** How many creations begin in one turn of the event loop. A whole batch of 10,000 would delay heartbeats. */
const MAX_PER_TICK = 100;

const EXPECTED = { isExpected: true };
const FROM_HANDLER = { ...EXPECTED, isFromHandler: true };

/** What has happened since a call to add a sub-task arrived. */
interface Progress {
  /** The owner has read its log to the end. */
  readonly isCurrent?: boolean;
  /** What the shard has of the earlier run that has this node, or no node if the number is 0. */
  readonly fetched?: { readonly node: number; readonly continued: Continued | undefined };
  /** The shards were asked to free the id of an earlier sub-task. */
  readonly hasAsked?: boolean;
  /** Where a task keeps the id nevertheless. */
  readonly keptAt?: Address | undefined;
}

/**
 * Creates sub-tasks: the parent's owner adds what the sub-task inherits, and the root's owner adds the sub-task to the tree
 * and sends it to its shard. Usually these owners are the same.
 */
export class ChildCreator {
  private readonly clock: Clock;
  private readonly shardMap: ShardMap;
  private readonly createChild: TaskRpc<PublishedChild, ChildStatus>;
  private readonly getInherited: TaskRpc<undefined, Inherited>;
  private readonly addChild: TaskRpc<AddChild, AddStatus>;
  private readonly continued: ContinuedSubtasks;
  private readonly earlier: EarlierSubtasks;
  private readonly placement: ChildPlacement;
  /** The creations that have not begun, in order of arrival. */
  private readonly waiting: (() => void)[] = [];
  private begunInTick = 0;

  constructor(router: Router, broker: MailboxLocator & PlacementBroker) {
    this.clock = router.options.clock;
    this.earlier = new EarlierSubtasks(router);
    this.continued = new ContinuedSubtasks(router, broker);
    this.placement = new ChildPlacement(broker);
    this.shardMap = broker.shardMap;
    this.createChild = new TaskRpc(
      router,
      broker,
      { name: 'CreateChild', request: publishedChildCodec, response: statusCodec<ChildStatus>() },
      (call, done) =>
        withLiveTask(call, done, (owner, slot) => {
          const order = owner.state.tasks.order[slot]!;
          this.addToTree(call.argument, inheritedFrom(owner, slot), (error, status) => {
            if (error) return done(error, undefined);
            if (owner.state.tasks.holds(slot, order)) {
              owner.trees.writer.childAccepted(slot, status !== 'ended');
              if (status === 'late' && owner.serving) owner.trees.writer.lateChildAccepted(slot);
            }
            done(undefined, { presence: Presence.here, value: childStatusOf(status) });
          });
        }),
    );
    this.getInherited = new TaskRpc(
      router,
      broker,
      { name: 'GetInherited', request: nothing, response: inheritedCodec },
      (call, done) =>
        withLiveTask(call, done, (owner, slot) =>
          done(undefined, { presence: Presence.here, value: inheritedFrom(owner, slot) }),
        ),
    );
    this.addChild = new TaskRpc(
      router,
      broker,
      { name: 'AddChild', request: addChildCodec, response: statusCodec<AddStatus>() },
      (call, done) => this.addLocally(call, done),
    );
  }

  /** Calls `done` when the sub-task is in the log of its shard, or is refused. */
  create(child: PublishedChild, done: Done<ChildStatus>): void {
    this.waiting.push(() => this.begin(child, done));
    this.beginSome();
  }

  /** What the children of a task inherit; `undefined` if the task has ended. */
  inheritanceOf(parent: TaskName): Promise<Inherited | undefined> {
    return new Promise((resolve, reject) =>
      this.getInherited.call(
        parent,
        undefined,
        (error, response) => (error ? reject(error) : resolve(response?.value)),
        EXPECTED,
      ),
    );
  }

  /** Begins at once, so that the new node shares its record with the write by which the parent gives up its slot. */
  private beginSome(): void {
    while (this.waiting.length > 0 && this.begunInTick < MAX_PER_TICK) {
      if (this.begunInTick++ === 0) this.clock.soon(() => this.nextTick());
      this.waiting.shift()!();
    }
  }

  private nextTick(): void {
    this.begunInTick = 0;
    this.beginSome();
  }

  private begin(child: PublishedChild, done: Done<ChildStatus>): void {
    const { to, parent } = child.fields;
    const name = { mailbox: qualified(namespaceOf(to), parent!.mailbox), id: parent!.id };
    this.createChild.call(name, child, unlessEnded(child, done), FROM_HANDLER);
  }

  private addToTree(child: PublishedChild, inherited: Inherited, done: Done<AddStatus>): void {
    const { fields, partition, shard } = child;
    const { to, id, type, cost = 0 } = fields;
    const parent = fields.parent!;
    const { rootMailbox, rootId, depth } = inherited.parent;
    const node = { mailbox: bareName(to), id, type, detached: parent.detached, shard, cost };
    const entry = childEntry(child, inherited);
    const root = { mailbox: qualified(namespaceOf(to), rootMailbox), id: rootId };
    const refusal = parent.duplicateOnly ? noDuplicate(id) : rootRefusal(this.shardMap, shard, root.mailbox);
    const added: Done<AddStatus> = (...outcome) =>
      refusal && outcome[1] === 'unknown' ? done(refusal, undefined) : done(...outcome);
    const request = { parent, depth, node, partition, entry, room: refusal ? Room.none : child.room };
    const add = (onlyIfExists: boolean, then: Done<AddStatus>): void =>
      this.addChild.call(root, { ...request, onlyIfExists }, unlessEnded(child, then), EXPECTED);
    add(parent.onlyIfExists ?? false, (...outcome) => {
      if (outcome[0]?.field !== ONLY_IF_EXISTS || depth === 1) return added(...outcome);
      // A backup may have read the root before the parent, so a restored ledger may lack a sub-task that its shard has.
      const onFound = ({ presence }: TaskResponse<Inherited>): void =>
        presence === Presence.unknown ? added(...outcome) : add(false, added);
      this.getInherited.call({ mailbox: to, id }, undefined, onValue(done, onFound));
    });
  }

  private addLocally(
    call: TaskCall<AddChild>,
    done: Done<TaskResponse<AddStatus>>,
    progress: Progress = {},
  ): void {
    const { argument: child } = call;
    const respond = (value: AddStatus): void => done(undefined, { presence: Presence.here, value });
    withTree(call, child.parent, done, (owner, slot) => {
      const { mailbox, id } = child.node;
      const root = { mailbox: call.mailbox, id: call.id, owner, slot };
      const ledger = owner.trees.writer.ledgerOf(slot);
      const known = ledger?.find(mailbox, id);
      const runsAgain = known && ledger?.runsAgain(known) && !progress.keptAt;
      if (known && !runsAgain) {
        owner.trees.writer.childRepeated(slot, known, child.entry);
        return owner.afterForwarded(
          () => [known.shard],
          () => respond(known.outcome !== 0 ? 'ended' : 'duplicate'),
        );
      }
      if (child.room === Room.none) return respond('unknown');
      const tree = ledger && earlierTreeOf(root, ledger, known);
      const number = known?.number ?? 0;
      if (tree && progress.fetched?.node !== number) {
        const task = { mailbox: qualified(namespaceOf(call.mailbox), mailbox), id };
        const next = (continued: Continued | undefined): void =>
          this.addLocally(call, done, { fetched: { node: number, continued } });
        // The earlier run may still be in the outbox.
        return owner.afterForwarded(
          () => (known ? [known.shard] : []),
          () => this.continued.fetch(task, { ...tree, entry: child.entry }, onValue(done, next)),
        );
      }
      const continued = tree && progress.fetched?.continued;
      // The end of the root has cancelled a sub-task whose own end is not reported yet.
      const outcome = known ? known.outcome || CANCELLED : ledger?.earlierOutcome(mailbox, id);
      if (outcome !== undefined && !continued && !progress.hasAsked) {
        const task = {
          id,
          outcome,
          ...(tree ?? { root: { mailbox: call.mailbox, id: call.id }, replays: 0 }),
        };
        return this.earlier.freeId(this.placement.addressesOf(child, root), task, (error, keptAt) =>
          error
            ? done(error, undefined)
            : this.addLocally(call, done, { ...progress, hasAsked: true, keptAt }),
        );
      }
      const placed =
        outcome === undefined ? this.placement.choose(child, root) : readdressed(child, progress.keptAt);
      try {
        const added =
          known || continued ? nextRunOf(known ?? placed.node, placed, continued, this.clock.now()) : placed;
        if (!owner.trees.writer.addChild(slot, added, child.room === Room.overdraft, this.clock.now()))
          return respond('unknown');
      } catch (error) {
        if (progress.isCurrent) return done(toHubError(error), undefined);
        // A refusal is final, and this owner may have been replaced by one that knows more of the tree.
        return waitForAllEnds([owner], (logError) =>
          logError
            ? done(logError, undefined)
            : this.addLocally(call, done, { ...progress, isCurrent: true }),
        );
      }
      this.placement.added(placed, child.partition, root);
      owner.afterForwarded(
        () => [continued?.shard ?? placed.node.shard],
        () => respond(ledger?.endedRoot ? 'late' : 'created'),
      );
    });
  }
}

/** The tree in which a sub-task has had an earlier run, or may have had one that the ledger does not list. */
function earlierTreeOf(
  root: TaskName,
  ledger: TreeLedger,
  known: TreeNode | undefined,
): Required<TreeName> | undefined {
  const earlier = known ?? (ledger.hasUnlistedChildren ? ledger.formerRoots?.at(-1) : undefined);
  return earlier && treeOfNode(root, ledger, earlier);
}

/**
 * The sub-task with what remains of its earlier run.
 *
 * @throws HubError `invalid` if its journal was deleted after the replay of the root.
 */
function nextRunOf(
  earlier: Pick<TreeNode, 'mailbox' | 'id' | 'hasSteps' | 'firstAcceptedAt' | 'mayRestart'>,
  child: NewChild,
  continued: Continued | undefined,
  now: number,
): NewChild {
  const { mailbox, id, hasSteps, firstAcceptedAt, mayRestart } = earlier;
  const node = { ...child.node, ...(firstAcceptedAt !== undefined && { firstAcceptedAt }) };
  if (continued) {
    const { partition, shard, entry } = continued;
    return { ...child, partition, continued: entry, node: { ...node, shard, ...(hasSteps && { hasSteps }) } };
  }
  if (hasSteps && !mayRestart)
    throw invalid(
      'task.parent',
      `the journal of the sub-task ${id} in ${mailbox} was deleted; to run its steps again, replay the root with a confirmation`,
    );
  return firstAcceptedAt
    ? { ...child, node, continued: restartedEntry(child.entry, firstAcceptedAt, now) }
    : child;
}

function childStatusOf(status: AddStatus): ChildStatus {
  if (status === 'late') return 'created';
  return status === 'ended' ? 'duplicate' : status;
}

/** Passes on the value of a call to the parent or the root of a sub-task. A task that has ended responds without one. */
function unlessEnded<Value>({ fields }: PublishedChild, done: Done<Value>): Done<TaskResponse<Value>> {
  return (error, response) => {
    if (response?.value) done(undefined, response.value);
    else done(error ?? parentEnded(fields.parent!), undefined);
  };
}
