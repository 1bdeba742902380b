import { create } from '@bufbuild/protobuf';
import { bareName, isIn } from '../../core/namespace.ts';
import { checkUnambiguous } from '../../core/task-name.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { onValue } from '../../std/done.ts';
import type { HubError } from '../../std/errors.ts';
import { toHubError } from '../../std/errors.ts';
import { runSliced } from '../../std/slices.ts';
import type {
  GetTaskRequest,
  GetTaskResponse,
  ListTasksResponse,
  TaskView,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  Broker as BrokerDescriptor,
  GetTaskRequestSchema,
  GetTaskResponseSchema,
  ListTasksResponseSchema,
  TaskViewSchema,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Result } from '../../wire/gen/agenthub/v1/task_pb.ts';
import { waitForAllEnds } from '../owner/log/read-barrier.ts';
import { rpcMethodOf } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import { loadOpenQuestions } from './open-questions.ts';
import { failuresOf } from './failures.ts';
import { completeView, loadResult } from './task-content.ts';
import { protobufEnvelope } from './task-envelope.ts';
import type { MailboxLocator, TaskCall, TaskResponse } from './task-rpc.ts';
import { Presence, TaskRpc } from './task-rpc.ts';
import type { Found, ViewContext } from './views.ts';
import { baseOf, searchTasks, viewTask } from './views.ts';
import { waitOf } from './wait-reason.ts';

/** How many tasks with the same id a broker returns, so that unwanted tasks don't hide the wanted one. */
const MAX_SAME_ID = 100;

const GET_TASK = rpcMethodOf(BrokerDescriptor.method.getTask);
const FIND_TASKS = rpcMethodOf({
  name: 'FindTasks',
  input: GetTaskRequestSchema,
  output: ListTasksResponseSchema,
});

/** The part of the broker that a {@link TaskFinder} needs. */
export interface FinderBroker extends MailboxLocator, ViewContext {
  readonly id: string;
}

/** Describes single tasks, whichever broker owns them. */
export class TaskFinder {
  private readonly broker: FinderBroker;
  readonly clock: Clock;
  private readonly first: TaskRpc<GetTaskRequest, GetTaskResponse>;
  private readonly sameId: TaskRpc<GetTaskRequest, ListTasksResponse>;

  constructor(router: Router, broker: FinderBroker) {
    this.broker = broker;
    this.clock = router.options.clock;
    this.first = new TaskRpc(router, broker, GET_TASK, (call, done) => this.describeFirst(call, done), {
      envelope: protobufEnvelope(({ task }) => (task ? Presence.here : Presence.unknown)),
    });
    this.sameId = new TaskRpc(router, broker, FIND_TASKS, (call, done) => this.listSameId(call, done), {
      envelope: protobufEnvelope(presenceIn),
    });
  }

  /**
   * Finds the task of the request. The response is empty if there is none, or if `isWanted` rejects its view. A request
   * without a mailbox searches the unfinished tasks and dead letters of the namespace, and fails with `invalid` if several
   * are wanted.
   */
  find(
    namespace: string,
    request: GetTaskRequest,
    isWanted: ((view: TaskView) => boolean) | undefined,
    done: Done<GetTaskResponse>,
  ): void {
    const { taskId: id, mailbox } = request;
    const respond = onValue<TaskResponse<GetTaskResponse>>(done, ({ value }) =>
      done(
        undefined,
        value?.task && isWanted?.(value.task) !== false ? value : create(GetTaskResponseSchema),
      ),
    );
    if (mailbox !== '') return this.first.call({ mailbox, id }, request, respond);
    // The payload and the result are fetched only for the task that is wanted.
    this.sameId.collect(
      { namespace, id },
      create(GetTaskRequestSchema),
      ({ tasks }) => (isWanted ? tasks.filter(isWanted) : tasks),
      onValue(done, (views) => {
        try {
          checkUnambiguous(
            id,
            views.map((view) => bareName(baseOf(view.mailbox))),
          );
        } catch (error) {
          return done(toHubError(error), undefined);
        }
        const [view] = views;
        if (view) this.first.call({ mailbox: view.mailbox, id }, request, respond);
        else done(undefined, create(GetTaskResponseSchema));
      }),
    );
  }

  private describeFirst(call: TaskCall<GetTaskRequest>, done: Done<TaskResponse<GetTaskResponse>>): void {
    const { explain, includeFailures, includeResult } = call.argument;
    const describe = ([found]: readonly Found[]): void => {
      if (!found) return done(undefined, { presence: Presence.unknown });
      const task = this.viewOf(call, found);
      const wait = explain && 'slot' in found ? waitOf(found.owner, found.slot, this.clock.now()) : undefined;
      if (wait) wait.broker = this.broker.id;
      const failures = includeFailures && 'slot' in found ? failuresOf(found.owner, found.slot) : [];
      // Only a kept result is read asynchronously, and its view has no task to complete.
      const respond = (result?: Result): void => {
        const value = create(GetTaskResponseSchema, { task, failures, wait, result });
        // Both reads begin at once, because the slot may have another task later.
        let left = 2;
        const onRead = (error: HubError | undefined): void => {
          left = error && left > 0 ? 0 : left - 1;
          if (left !== 0) return;
          if (error) done(error, undefined);
          else done(undefined, { presence: Presence.here, value });
        };
        loadOpenQuestions(found, task, onRead);
        completeView(found, task, (error, _view) => onRead(error));
      };
      if (includeResult) loadResult(found, onValue(done, respond));
      else respond();
    };
    this.findLocally(call, 1, onValue(done, describe));
  }

  private listSameId(call: TaskCall<GetTaskRequest>, done: Done<TaskResponse<ListTasksResponse>>): void {
    const list = (found: readonly Found[]): void => {
      const tasks = found.map((one) => this.viewOf(call, one));
      // The progress and the questions of many tasks would not fit into one message between brokers.
      for (const task of tasks) {
        delete task.progress;
        delete task.question;
      }
      const value = create(ListTasksResponseSchema, { tasks });
      done(undefined, { presence: presenceIn(value), value });
    };
    // Another task with the id may be acknowledged, but not yet applied from the log.
    waitForAllEnds(call.owners, (error) =>
      error ? done(error, undefined) : this.findLocally(call, MAX_SAME_ID, onValue(done, list)),
    );
  }

  private findLocally(call: TaskCall<unknown>, limit: number, done: Done<readonly Found[]>): void {
    const { id, mailbox, namespace, owners } = call;
    const matches = (name: string): boolean => isIn(namespace, name);
    if (mailbox === '') return runSliced(this.clock, searchTasks(owners, { id, matches, limit }), done);
    const found = call.find();
    done(undefined, found ? [found] : []);
  }

  private viewOf({ id, partition, argument }: TaskCall<GetTaskRequest>, found: Found): TaskView {
    const view = viewTask(this.broker, found, id, partition, this.clock.now(), argument.includeTask);
    return create(TaskViewSchema, view);
  }
}

function presenceIn({ tasks }: ListTasksResponse): number {
  return tasks.length > 0 ? Presence.here : Presence.unknown;
}
