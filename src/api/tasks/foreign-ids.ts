import { hash } from 'node:crypto';
import { create, fromBinary } from '@bufbuild/protobuf';
import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import type { Refused } from '../../broker/ingress/batch-ack.ts';
import { BROADCAST } from '../../core/mailbox-name.ts';
import { BoundedCache } from '../../std/collections/bounded-cache.ts';
import { promised } from '../../std/done.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import type { GetTaskResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { GetTaskRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { TaskSchema } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { TaskHistory } from './history.ts';
import type { Batch, IdCheck, PublishOutcome } from './publisher.ts';
import { isRequestedBy } from './task-access.ts';

const REMEMBERED = 50_000;

/**
 * Refuses a task that was dropped as a duplicate of another user's task. All users share the ids of a mailbox, and an ack
 * would promise a task that never runs. The check follows the append, so it also covers concurrent publishers.
 */
export class ForeignIds implements IdCheck {
  readonly #broker: Pick<Broker, 'finder'>;
  readonly #history: TaskHistory;
  /** Who has recently created which id through this broker. A shard keeps no requester for an ended task. */
  readonly #created = new BoundedCache<true>(REMEMBERED);

  constructor(broker: Pick<Broker, 'finder'>, history: TaskHistory) {
    this.#broker = broker;
    this.#history = history;
  }

  wrap(
    caller: Caller,
    batch: Batch,
    isInSession: boolean,
    done: (outcome: PublishOutcome) => void,
  ): ReturnType<IdCheck['wrap']> {
    const named = namedTasks(batch);
    const asked = batch.checked ?? new Set<number>();
    const check = async (outcome: PublishOutcome): Promise<PublishOutcome> => {
      const { created = [], duplicates = [], ...details } = outcome.details ?? {};
      const decided = new Set([...created, ...outcome.refused.map(({ index }) => index)]);
      const [fresh, dropped] = [new Set(created), new Set(duplicates)];
      for (const task of named) if (fresh.has(task.index)) this.#created.set(keyOf(caller, task), true);
      const foreign: Refused[] = [];
      for (const task of named.filter(({ index }) => !decided.has(index))) {
        // An SDK asks about each id that its caller has chosen. Any other duplicate is a resend with a generated id.
        const needsProof = dropped.has(task.index) && (!isInSession || asked.has(task.index));
        const error = await this.#refusal(caller, task, needsProof).catch((cause: unknown) =>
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
    const checkRecord = (task: NamedTask): Promise<HubError | undefined> =>
      this.#recordRefusal(caller, task).catch((cause: unknown) =>
        // A task with a generated id must not depend on the history.
        isInSession && !asked.has(task.index) ? undefined : toHubError(cause),
      );
    const idChecks = new Map(named.map((task) => [task.index, checkRecord.bind(undefined, task)]));
    return {
      idCheckOf: (index) => idChecks.get(index),
      checked: asked.union(new Set(named.map(({ index }) => index))),
      done: (outcome) => void check(outcome).then(done),
    };
  }

  /** A record outlasts the shard's memory of its id, and a new task would replace the record. */
  async #recordRefusal(caller: Caller, { to, id, requester }: NamedTask): Promise<HubError | undefined> {
    const earlier = (await this.#history.find(caller.names.qualify(to, 'task.to'), id))?.result;
    if (!earlier || (earlier.requester === '' && requester === '')) return undefined;
    return isRequestedBy(caller.currentPermissions(), earlier) ? undefined : foreignId(to);
  }

  async #refusal(caller: Caller, named: NamedTask, needsProof: boolean): Promise<HubError | undefined> {
    const { to, id, requester } = named;
    const { names } = caller;
    const mailbox = names.qualify(to, 'task.to');
    const request = create(GetTaskRequestSchema, { mailbox, taskId: id });
    const { task } = await promised<GetTaskResponse>((done) =>
      this.#broker.finder.find(names.namespace, request, undefined, done),
    );
    const earlier = task?.acceptedAtMs === 0n ? (await this.#history.find(mailbox, id))?.result : task;
    if (!earlier || (earlier.requester === '' && requester === '')) {
      if (!needsProof || this.#created.get(keyOf(caller, named))) return undefined;
      const unknown = `a task has this id in ${to}, and its requester is not known, so nothing was published; unless you have published that task yourself, use a random id or idempotency key`;
      return new HubError('conflict', unknown, { field: 'task.id' });
    }
    return isRequestedBy(caller.currentPermissions(), earlier) ? undefined : foreignId(to);
  }
}

function foreignId(to: string): HubError {
  const message = `a task of another requester has this id in ${to}, so nothing was published; use a random id or idempotency key`;
  return new HubError('conflict', message, { field: 'task.id' });
}

interface NamedTask {
  readonly index: number;
  readonly to: string;
  readonly id: string;
  readonly requester: string;
}

function keyOf({ names, principal }: Caller, { to, id }: NamedTask): string {
  return hash('sha256', JSON.stringify([names.namespace, principal.name, to, id]), 'base64');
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
