import { create, fromBinary } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import type { Refused } from '../../broker/ingress/batch-ack.ts';
import { BROADCAST } from '../../core/mailbox-name.ts';
import { promised } from '../../std/done.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import type { GetTaskResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { GetTaskRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { TaskHistory } from './history.ts';
import type { Batch, IdCheck, PublishOutcome } from './publisher.ts';
import { isRequestedBy } from './task-access.ts';

/**
 * Refuses a task that was dropped as a duplicate of another user's task. All users share the ids of a mailbox, and an ack
 * would promise a task that never runs. The check follows the append, so it also covers concurrent publishers.
 */
export class ForeignIds implements IdCheck {
  readonly #broker: Pick<Broker, 'finder'>;
  readonly #history: TaskHistory;

  constructor(broker: Pick<Broker, 'finder'>, history: TaskHistory) {
    this.#broker = broker;
    this.#history = history;
  }

  wrap(caller: Caller, batch: Batch, done: (outcome: PublishOutcome) => void): ReturnType<IdCheck['wrap']> {
    const named = namedTasks(batch);
    const asked = batch.checked ?? new Set<number>();
    const check = async (outcome: PublishOutcome): Promise<PublishOutcome> => {
      const { created = [], duplicates = [], ...details } = outcome.details ?? {};
      const decided = new Set([...created, ...outcome.refused.map(({ index }) => index)]);
      const foreign: Refused[] = [];
      for (const task of named.filter(({ index }) => !decided.has(index))) {
        const error = await this.#refusal(caller, task).catch((cause: unknown) =>
          caller.names.error(toHubError(cause)),
        );
        if (error) foreign.push({ index: task.index, error });
      }
      const reported = asked.difference(new Set(foreign.map(({ index }) => index)));
      const repeated = duplicates.filter((index) => reported.has(index));
      return {
        ...outcome,
        refused: [...outcome.refused, ...foreign],
        details: {
          ...details,
          created: created.filter((index) => reported.has(index)),
          ...(repeated.length > 0 && { duplicates: repeated }),
        },
      };
    };
    return {
      checked: asked.union(new Set(named.map(({ index }) => index))),
      done: (outcome) => void check(outcome).then(done),
    };
  }

  async #refusal(caller: Caller, { to, id, requester }: NamedTask): Promise<HubError | undefined> {
    const { names } = caller;
    const mailbox = names.qualify(to, 'task.to');
    const request = create(GetTaskRequestSchema, { mailbox, taskId: id });
    const { task } = await promised<GetTaskResponse>((done) =>
      this.#broker.finder.find(names.namespace, request, undefined, done),
    );
    const earlier = task?.acceptedAtMs === 0n ? (await this.#history.find(mailbox, id))?.result : task;
    if (!earlier || isRequestedBy(caller.currentPermissions(), earlier)) return undefined;
    if (earlier.requester === '' && requester === '') return undefined;
    const message = `a task of another requester has this id in ${to}, so nothing was published; use a random id or idempotency key`;
    return new HubError('conflict', message, { field: 'task.id' });
  }
}

interface NamedTask {
  readonly index: number;
  readonly to: string;
  readonly id: string;
  readonly requester: string;
}

/** The tasks with an id, except sub-tasks and broadcasts. */
function namedTasks({ bytes, tasks }: Batch): NamedTask[] {
  const named: NamedTask[] = [];
  for (let index = 0; index < tasks.count; index++) {
    try {
      const { id, to, requester, parent } = fromBinary(
        TaskSchema,
        bytes.subarray(tasks.start(index), tasks.end(index)),
      );
      if (id !== '' && to !== BROADCAST && !parent) named.push({ index, to, id, requester });
    } catch {
      // The ingress refuses a malformed task, and gives the reason.
    }
  }
  return named;
}
