import type { ShardState } from '../../../core/shard/state.ts';
import type { TreeLimits } from '../../../core/shard/tree-limits.ts';
import type { Clock } from '../../../std/clock.ts';
import type { Environment } from '../base/environment.ts';
import type { Lifecycle } from '../base/lifecycle.ts';
import type { LogGroup } from '../log/log-group.ts';
import type { QueueGroup } from '../queues/queue-group.ts';
import type { StreamGroup } from '../streams/stream-group.ts';
import type { UpdateBudget } from './budget-updates.ts';
import { BudgetUpdates } from './budget-updates.ts';
import { CostWriter } from './cost-writer.ts';
import { QuestionWriter } from './question-writer.ts';
import { SubtaskWaits } from './subtask-waits.ts';
import type { ApplyTreeMessage, TreeMessagesOptions } from './tree-messages.ts';
import { TreeMessages } from './tree-messages.ts';
import type { TreeWriterOptions } from './tree-writer.ts';
import { TreeWriter } from './tree-writer.ts';

/** Options of {@link TreeGroup}. */
export interface TreeGroupOptions extends Environment, Pick<TreeWriterOptions, 'featureLevel'> {
  readonly treeLimits: TreeLimits;
  readonly applyTreeMessage: ApplyTreeMessage;
  readonly updateBudget: UpdateBudget;
}

/** Keeps the ledgers of task trees, and processes the messages between the shards of a tree. */
export class TreeGroup implements Lifecycle {
  readonly writer: TreeWriter;
  readonly questions: QuestionWriter;
  readonly costs: CostWriter;
  readonly waits: SubtaskWaits;
  readonly messages: TreeMessages;
  /** When dead letters and kept results have arrived from a backup or another shard, by order. The sweeper prunes it. */
  readonly movedIn = new Map<number, number>();
  private readonly budgetUpdates: BudgetUpdates;
  private readonly clock: Clock;

  constructor(
    options: TreeGroupOptions,
    state: ShardState,
    { logWriter, outbox, uncommitted }: LogGroup,
    { leaseTable }: QueueGroup,
    { quota, events }: StreamGroup,
    { release }: Pick<TreeMessagesOptions, 'release'>,
  ) {
    this.writer = new TreeWriter({ ...options, state, logWriter, outbox, leaseTable, quota, events });
    this.questions = new QuestionWriter({ ...options, state, outbox, events, trees: this.writer });
    const parts = { ...options, state, logWriter, leaseTable, writer: this.writer };
    this.budgetUpdates = new BudgetUpdates(parts);
    this.costs = new CostWriter({ ...parts, updates: this.budgetUpdates });
    this.clock = options.clock;
    this.waits = new SubtaskWaits({ ...parts, outbox });
    this.messages = new TreeMessages({ ...parts, outbox, uncommitted, release });
  }

  deliver(): void {
    this.messages.open();
    this.costs.recover();
    this.waits.recover(this.clock.now());
  }

  leave(): void {
    this.messages.close();
    this.budgetUpdates.close();
  }
}
