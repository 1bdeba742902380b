import type { IdKey } from '../../std/hash/id-hash.ts';
import { idKey } from '../../std/hash/id-hash.ts';
import { namespaceOf } from '../namespace.ts';
import { DIGEST_LENGTH, hasDigest } from './digest.ts';
import { hashedName } from './hashed-name.ts';
import { ItemDigests } from './item-digests.ts';
import type { Findings, Item, Sweep, Swept } from './sweep.ts';
import { noFindings } from './sweep.ts';
import { isAnonymousTurn, needsParent } from './unlinked.ts';

/** Stands for the parent that the rerun of a sub-task does not name. No store has a task with this digest. */
const UNNAMED_PARENT = '?'.repeat(DIGEST_LENGTH);

/** The sweeps of one namespace that have the same salt. */
interface Group {
  readonly key: IdKey;
  readonly matchers: readonly Matcher[];
}

/** Decides for each item of a store whether one of several sweeps deletes it, and collects the findings of each sweep. */
export class Sweeper {
  /** The number of items that must be deleted. */
  erased = 0;
  /** The number of tasks and blobs in all findings. */
  found = 0;
  #visited = 0;
  readonly sweeps: readonly Sweep[];
  readonly #matchers: readonly Matcher[];
  readonly #listings: readonly Matcher[];
  readonly #groups = new Map<string, readonly Group[]>();

  constructor(sweeps: readonly Sweep[]) {
    this.sweeps = sweeps;
    this.#matchers = sweeps.map((sweep) => new Matcher(sweep));
    this.#listings = this.#matchers.filter(({ sweep }) => sweep.listsBlobs === true);
    const selecting = this.#matchers.filter(({ sweep }) => sweep.listsBlobs !== true);
    for (const [namespace, inNamespace] of Map.groupBy(selecting, ({ sweep }) => sweep.namespace)) {
      const bySalt = [...Map.groupBy(inNamespace, ({ sweep }) => sweep.selector.salt)];
      this.#groups.set(
        namespace,
        bySalt.map(([salt, matchers]) => ({ key: idKey(salt), matchers })),
      );
    }
  }

  get swept(): Swept {
    return { findings: this.#matchers.map(({ findings }) => findings), visited: this.#visited };
  }

  /**
   * Returns whether the store must delete the item.
   *
   * @param blocked why the store can't delete the item now
   */
  visit(item: Item, blocked?: string): boolean {
    this.#visited++;
    for (const { findings } of this.#listings) {
      findings.blobs.push(...item.blobs);
      this.found += item.blobs.length;
    }
    let deletes = false;
    for (const { key, matchers } of this.#groups.get(namespaceOf(item.task.mailbox)) ?? []) {
      const digests = new ItemDigests(item, key);
      for (const matcher of matchers) {
        const { found } = matcher;
        if (matcher.visit(item, digests)) {
          matcher.findings.blocked ??= blocked;
          deletes = true;
        }
        this.found += matcher.found - found;
      }
    }
    if (deletes) this.erased++;
    return deletes;
  }
}

/** Applies one sweep to the items of its namespace. */
class Matcher {
  readonly sweep: Sweep;
  readonly findings: Findings = noFindings();

  constructor(sweep: Sweep) {
    this.sweep = sweep;
  }

  get found(): number {
    const { tasks, blobs, neededParents } = this.findings;
    return tasks.length + blobs.length + (neededParents?.length ?? 0);
  }

  /** Returns whether the sweep deletes the item. */
  visit(item: Item, digests: ItemDigests): boolean {
    if (!this.sweep.listsStored) return this.#select(item, digests);
    if ((item.isComplete || item.headers.length > 0) && this.#isRecorded(digests.task))
      this.findings.tasks.push({ digest: digests.task });
    return false;
  }

  #select(item: Item, digests: ItemDigests): boolean {
    const { selector, deletes, untilMs, deletedAtMs = Infinity } = this.sweep;
    const { findings } = this;
    const { blobs, isUnfinished } = item;
    const { task, ancestors, details } = digests;
    const ignoresLater = !deletes && untilMs !== 0;
    if (item.atMs > (ignoresLater ? untilMs : deletedAtMs)) return false;
    const isRecorded = this.#isRecorded(details ?? task);
    const isTaskRecorded = details === undefined ? isRecorded : this.#isRecorded(task);
    // A large erasure may have the digests of an item, its task and its ancestors in different sweeps.
    const belongs = (isRecorded && details !== undefined) || this.#belongs(item, digests, isTaskRecorded);
    // Nodes have no times, so a dry run reads a ledger that may have grown only when it finds the root.
    if (!ignoresLater || (belongs && !isRecorded)) this.#visitNodes(item, digests, belongs);
    if (!belongs) {
      this.#reportUnlinked(item, digests);
      return false;
    }
    const parent = item.parent && !digests.descendsFrom(selector) ? ancestors[0] : undefined;
    if (!isRecorded || isUnfinished) findings.tasks.push({ digest: task, parent, isUnfinished });
    if (!isRecorded && details !== undefined) findings.items.push(details);
    if (!isRecorded) findings.blobs.push(...blobs);
    if (!isRecorded || !deletes) return false;
    findings.erased++;
    if (this.sweep.idKey && !item.isWebhook)
      (findings.erasedNames ??= []).push(hashedName(this.sweep.idKey, item.task));
    return true;
  }

  #belongs(item: Item, digests: ItemDigests, isTaskRecorded: boolean): boolean {
    const { selector, untilMs } = this.sweep;
    const isSelected = digests.matches(selector) || digests.descendsFrom(selector);
    const isBelowRecorded = digests.ancestors.some((ancestor) => this.#isRecorded(ancestor));
    // The recorded ancestor may be a task of another user, which has only the id in common with the real one.
    if (isBelowRecorded && (isSelected || !this.#knowsAncestors(item))) return true;
    // A task that has only the id in common with an erased one is another task.
    if (isTaskRecorded) return isSelected || !item.isComplete;
    return isSelected && (untilMs === 0 || item.atMs <= untilMs);
  }

  #knowsAncestors({ lineage }: Item): boolean {
    return this.sweep.selector.ancestor !== undefined && lineage?.hasGap === false && !lineage.isScheduled;
  }

  #reportUnlinked(item: Item, { task, ancestors }: ItemDigests): void {
    const { selector } = this.sweep;
    if (needsParent(item, selector))
      this.findings.neededParents?.push(item.isWebhook ? task : (ancestors[0] ?? UNNAMED_PARENT));
    if (selector.selectsChats && isAnonymousTurn(item)) this.findings.hasAnonymousTurns = true;
  }

  /** A ledger also names the descendants of which the search index has no summary. */
  #visitNodes({ nodes }: Item, digests: ItemDigests, rootBelongs: boolean): void {
    if (nodes.length === 0) return;
    const { selector } = this.sweep;
    const visited = new Map([[0, { digest: digests.task, belongs: rootBelongs }]]);
    for (const [index, { number, parent }] of nodes.entries()) {
      const digest = digests.nodes[index]!;
      const above = visited.get(parent);
      const isRecorded = this.#isRecorded(digest);
      const belongs =
        isRecorded || above?.belongs === true || (selector.kind === 'task' && selector.digest === digest);
      visited.set(number, { digest, belongs });
      if (belongs && !isRecorded) this.findings.tasks.push({ digest, parent: above?.digest });
    }
  }

  #isRecorded(digest: string): boolean {
    return hasDigest(this.sweep.recorded, digest);
  }
}
