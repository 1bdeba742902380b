import { namespaceOf, qualified } from '../../core/namespace.ts';
import { budgetShares, detachedLedger } from '../../core/shard/detachment.ts';
import { Outcome } from '../../core/shard/state.ts';
import { Flag } from '../../core/shard/task-table.ts';
import type { TreeLedger, TreeNode } from '../../core/shard/tree-ledger.ts';
import type { TaskName } from '../../core/task-name.ts';
import { taskKey } from '../../core/task-name.ts';
import type { Done } from '../../std/done.ts';
import { allOf, onValue } from '../../std/done.ts';
import { messageOf } from '../../std/errors.ts';
import { DETACHMENT_LEVEL } from '../../wire/feature-level.ts';
import type { ParentFields } from '../../wire/native/tasks/task-parent.ts';
import { memberOf } from '../owner/base/membership.ts';
import { addresseeOf, fieldsOf, parentOf } from '../owner/base/task-fields.ts';
import type { Owner } from '../owner/owner.ts';
import type { Ancestor, Ancestors } from './ancestors.ts';

/** How the dead letter of a sub-task continues by itself. */
export interface Detachment {
  /** Its ledger as the root of its own tree. It has a budget if the sub-task has got a share of one. */
  readonly ledger: TreeLedger;
  /** Why that needs a confirmation, or ''. */
  readonly confirmation: string;
  /** Whether its former tree has a budget, so that it needs one too. */
  readonly needsBudget: boolean;
}

/** A dead sub-task, and what has become of its root and its parent. They may be the same task. */
interface Orphan {
  readonly owner: Owner;
  readonly slot: number;
  readonly names: ParentFields;
  readonly root: Ancestor;
  readonly parent: Ancestor;
}

/**
 * Decides whether dead sub-tasks may be replayed by themselves. It writes nothing. It looks each ancestor up only once, so use one
 * instance for the sub-tasks that are examined together.
 */
export class Detacher {
  private readonly ancestors: Ancestors;
  private readonly level: number;
  private readonly now: number;
  /** By the key of the ancestor: who waits for its lookup, or the outcome of that. */
  private readonly lookups = new Map<string, Done<Ancestor>[] | { outcome: Parameters<Done<Ancestor>> }>();
  private readonly shares = new Map<Ancestor, ReadonlyMap<number, number>>();

  /** @param level the cluster's feature level */
  constructor(ancestors: Ancestors, level: number, now: number) {
    this.ancestors = ancestors;
    this.level = level;
    this.now = now;
  }

  /** Examines the dead letter of an attached sub-task. A text says why it stays. `undefined` means that it has changed. */
  examine(owner: Owner, slot: number, done: Done<Detachment | string | undefined>): void {
    const { state } = owner;
    const [names, deadLetter] = [parentOf(state, slot)!, state.deadLetters.get(slot)];
    const root = { mailbox: names.rootMailbox, id: names.rootId };
    if (this.level < DETACHMENT_LEVEL)
      return done(
        undefined,
        `a sub-task is replayed by itself only from feature level ${DETACHMENT_LEVEL}; if its root has failed, replay ${root.id} in ${root.mailbox}`,
      );
    const namespace = namespaceOf(addresseeOf(state, slot));
    allOf<TaskName, Ancestor>(
      [root, names],
      ({ mailbox, id }, found) => this.lookUp({ mailbox: qualified(namespace, mailbox), id }, found),
      onValue(done, (found) => {
        if (!owner.serving || state.deadLetters.get(slot) !== deadLetter) return done(undefined, undefined);
        const refusal = refusalBy('root', root, found[0]!) || refusalBy('parent', names, found[1]!);
        done(undefined, refusal || this.detach({ owner, slot, names, root: found[0]!, parent: found[1]! }));
      }),
    );
  }

  private detach(orphan: Orphan): Detachment | string {
    const { owner, slot, names, root } = orphan;
    const { state, trees, streams } = owner;
    const { id, cost } = fieldsOf(state, slot);
    const { mailbox } = memberOf(addresseeOf(state, slot), id, names).task;
    const { ledger: tree, recorded } = root;
    const node = tree?.find(mailbox, id, names.replays);
    const itsRoot = `its root ${names.rootId} in ${names.rootMailbox}`;
    if (!node && tree?.hasHad(mailbox, id))
      return `${itsRoot} was replayed, and has done this work again; delete the dead letter`;
    if (root.outcome === 0 && !tree && trees.movedIn.has(state.tasks.order[slot]!))
      return `a restore may still add ${itsRoot}; try again an hour after the restore`;

    const own = trees.writer.ledgerOf(slot);
    const isListed = node && tree!.endedRoot !== undefined;
    const mayLackChildren = !isListed && (own?.hasUnlistedChildren ?? tree?.hasUnlistedChildren) === true;
    const former = { mailbox: names.rootMailbox, id: names.rootId, replays: names.replays };
    const ledger = detachedLedger(own, former, node && { ledger: tree!, node }, mayLackChildren || !tree);
    try {
      if (ledger.bytes > 0) streams.events.checkLedgerRoom(slot, ledger.bytes);
    } catch (error) {
      return `it has no room for the list of its sub-tasks: ${messageOf(error)}`;
    }
    const needsBudget = (recorded ?? tree?.endedRoot)?.budget !== 0 && !names.noBudget;
    const share = (needsBudget && node && this.sharesOf(root).get(node.number)) || 0;
    // A task may spend its estimate, whatever its budget.
    if (share > 0 && share >= cost - (ledger.reportedCost ?? 0)) ledger.budget = ledger.earlierCost! + share;
    const hasExpired = state.tasks.flags[slot]! & Flag.deadline && state.tasks.deadline[slot]! <= this.now;
    const risks = [
      riskOfAncestors(orphan, node),
      hasExpired ? 'its deadline has passed, and a replay has none' : '',
      mayLackChildren
        ? 'its sub-tasks from after the end of its root are not listed, so a finished one may run again'
        : '',
    ];
    return { ledger, confirmation: risks.filter(Boolean).join('; '), needsBudget };
  }

  private sharesOf(root: Ancestor): ReadonlyMap<number, number> {
    const { ledger, recorded, outcome } = root;
    if (!ledger || !recorded || outcome !== Outcome.succeeded) return new Map();
    if (!this.shares.has(root)) this.shares.set(root, budgetShares({ ...recorded, ledger }));
    return this.shares.get(root)!;
  }

  private lookUp(task: TaskName, done: Done<Ancestor>): void {
    const key = taskKey(task);
    const known = this.lookups.get(key);
    if (Array.isArray(known)) return void known.push(done);
    if (known) return done(...known.outcome);
    const waiting = [done];
    this.lookups.set(key, waiting);
    this.ancestors.get(task, (...outcome) => {
      this.lookups.set(key, { outcome });
      for (const next of waiting) next(...outcome);
    });
  }
}

/** Why an ancestor keeps the sub-task in its tree, or ''. */
function refusalBy(role: 'root' | 'parent', { mailbox, id }: TaskName, { state }: Ancestor): string {
  const ancestor = `its ${role} ${id} in ${mailbox}`;
  if (state === 'dead') return `it continues with its ${role}, which has failed; replay ${id} in ${mailbox}`;
  if (state === 'unfinished')
    return `${ancestor} has not ended, and may still handle the failure; wait for its end`;
  return state === 'cutOff'
    ? `${ancestor} was cancelled, and a replay of its own root may continue it; replay that root`
    : '';
}

/** Why the work of the sub-task may be unwanted or done, or ''. */
function riskOfAncestors({ names, root, parent }: Orphan, node: TreeNode | undefined): string {
  const { ledger } = root;
  const itsRoot = `its root ${names.rootId} in ${names.rootMailbox}`;
  if (root.outcome !== 0 && root.outcome !== Outcome.succeeded)
    return `${itsRoot} has not succeeded, so its work may be unwanted`;
  // The record of a root lacks the tasks that its survivors have created later.
  const mayBeLate = names.id !== names.rootId || names.mailbox !== names.rootMailbox;
  if (!ledger || (!node && !mayBeLate))
    return `the history does not have the tree of ${itsRoot}, so its work may be unwanted or done`;
  if (names.replays !== ledger.replays)
    return `${itsRoot} was replayed without continuing it, so another task may have done its work`;
  const outcome = parent.outcome || ledger.find(names.mailbox, names.id)?.outcome;
  return outcome === Outcome.succeeded
    ? ''
    : `its parent ${names.id} in ${names.mailbox} is not known to have succeeded, so its work may be unwanted`;
}
