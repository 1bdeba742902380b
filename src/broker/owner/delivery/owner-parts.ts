import type { ShardState } from '../../../core/shard/state.ts';
import type { LogGroup } from '../log/log-group.ts';
import type { QueueGroup } from '../queues/queue-group.ts';
import type { StreamGroup } from '../streams/stream-group.ts';
import type { TaskGroup } from '../tasks/task-group.ts';
import type { TreeGroup } from '../trees/tree-group.ts';
import type { DeliveryGroup } from './delivery-group.ts';

/** What the settlements and writes of a worker need of an owner. */
export interface OwnerParts {
  readonly state: ShardState;
  readonly log: LogGroup;
  readonly queues: QueueGroup;
  readonly streams: StreamGroup;
  readonly trees: TreeGroup;
  readonly tasks: TaskGroup;
  readonly delivery: DeliveryGroup;
}
