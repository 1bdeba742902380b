import type { TreeLimits } from '../../../../src/core/shard/tree-limits.ts';
import type { TaskFields } from '../../../../src/wire/native/tasks/task.ts';
import type { SeededRandom } from '../../random.ts';
import { taskFields } from '../../tasks.ts';
import type { ClientEnvironment } from './client.ts';
import { TreeTask } from './tree-task.ts';

/** Placement rules move only the tasks of capabilities. */
const MAILBOXES = ['ann', 'type:ocr', 'type:ocr', 'type:sum'];
/** Mailboxes without workers. Only the end of an ancestor can end a request there. */
const UNSERVED = ['gus', 'hal', 'type:rare'];
const MAX_ROOTS = 12;

/** What a simulation of several features adds to the trees. */
export interface TreeMix {
  /** Adds options to a task at this depth of its tree. The payload must still begin with the id. */
  readonly decorate: (fields: TaskFields, depth: number) => TaskFields;
  /** Whether handlers publish a sub-task again after a temporary refusal, as the SDKs do. */
  readonly waitsForRoom: boolean;
  /** Whether a shard may be too full of events for the ledger of a tree. */
  readonly mayExceedQuota: boolean;
}

const PLAIN_TREES: TreeMix = { decorate: (fields) => fields, waitsForRoom: false, mayExceedQuota: false };

/** Publishes the roots of trees, and draws their sub-tasks. The limits and the mix are drawn from the seed. */
export class TreeTraffic {
  /** By id. */
  readonly tasks = new Map<string, TreeTask>();
  readonly limits: TreeLimits;
  readonly mix: TreeMix;
  private readonly random: SeededRandom;
  /** The probability that a sub-task goes to the mailbox of its parent. */
  private readonly recursiveShare: number;

  constructor(random: SeededRandom, mix = PLAIN_TREES) {
    this.mix = mix;
    this.random = random;
    this.limits = {
      treeDepth: 1 + random.below(3),
      treeTasks: 3 + random.below(8),
      childrenPerTask: 2 + random.below(3),
    };
    this.recursiveShare = this.one([0.2, 0.6, 1]);
  }

  /** Publishes roots until the faults stop. `slowdown` is relative to the single-broker simulation. */
  start(world: ClientEnvironment, slowdown: number, roots = MAX_ROOTS): void {
    const { clock, random } = world;
    clock.after(random.float() * 60 * slowdown, () => {
      if (world.faultsStopped || roots === 0) return;
      const deadlineMs = random.chance(0.1) ? Math.ceil(clock.now() + random.below(500 * slowdown)) : 0;
      const fields = { ...this.drawFields(`r${roots}`, 0), deadlineMs, budget: this.drawBudget() };
      world.publish([this.add(world, fields).published]);
      this.start(world, slowdown, roots - 1);
    });
  }

  /** The sub-tasks that each handler of the task publishes. Some of them exceed a limit. */
  childrenOf(world: ClientEnvironment, task: TreeTask): readonly TreeTask[] {
    const count = task.depth === 0 ? 1 + this.random.below(4) : this.one([0, 0, 1, 2, 3]);
    task.children ??= Array.from({ length: count }, (_, index) => this.drawChild(world, task, index));
    return task.children;
  }

  private drawChild(world: ClientEnvironment, parent: TreeTask, index: number): TreeTask {
    const { random } = this;
    const { to: mailbox, id } = parent.published.fields;
    const detached = random.chance(0.15);
    const fields = {
      ...this.drawFields(`${id}${'+'.repeat(parent.replays)}.${index}`, parent.depth + 1),
      ...(random.chance(this.recursiveShare) && { to: mailbox }),
      parent: { mailbox, id, detached, rootMailbox: '', rootId: '', depth: 0 },
    };
    if (detached)
      return this.add(world, { ...fields, budget: this.drawBudget() }, parent, random.chance(0.5));
    // Such a sub-task never frees the room that it has taken.
    if (!this.mix.waitsForRoom && random.chance(0.2))
      return this.add(world, asRequest({ ...fields, to: this.one(UNSERVED) }), parent);
    const isAwaited = random.chance(0.6);
    return this.add(world, isAwaited && fields.keepResult ? asRequest(fields) : fields, parent, isAwaited);
  }

  private drawFields(id: string, depth: number): TaskFields {
    const { random } = this;
    const fields = taskFields({
      id,
      to: this.one(MAILBOXES),
      requester: random.chance(0.85) ? 'eve' : '',
      keepResult: random.chance(0.5),
      payload: id,
      cost: random.below(10),
    });
    return this.mix.decorate(fields, depth);
  }

  private drawBudget(): number {
    return this.random.chance(0.5) ? 5 + this.random.below(40) : 0;
  }

  private add(
    { ledger }: ClientEnvironment,
    fields: TaskFields,
    parent?: TreeTask,
    isAwaited = false,
  ): TreeTask {
    const { id } = fields;
    // A replay removes the deadline.
    const inherited = fields.parent?.detached === false &&
      parent!.replays === 0 && { deadlineMs: parent!.history.fields.deadlineMs };
    // The repeated publish of a sub-task that exists may be refused, so the ledger gets a try without an answer.
    ledger.publishing({ ...fields, ...inherited }, id);
    const task = new TreeTask({ fields, nonce: id }, ledger.history(id), parent, isAwaited);
    // A full shard deletes dead letters.
    task.history.purgeRequested ||= this.mix.mayExceedQuota;
    this.tasks.set(id, task);
    return task;
  }

  private one<T>(list: readonly T[]): T {
    return list[this.random.below(list.length)]!;
  }
}

/** Marks a sub-task as the SDKs mark a request. Any other sub-task is published. */
function asRequest(fields: TaskFields): TaskFields {
  return { ...fields, keepResult: true, parent: { ...fields.parent!, privateId: true } };
}
