import { noBrokerMessage } from '../../core/placement/pools.ts';
import { unless } from '../../std/errors.ts';
import { Broker } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { checkOptionNames, name } from '../base/checks.ts';
import type { UnaryCaller } from '../connection/mailbox-hints.ts';
import type { Session } from '../session/session.ts';
import type { Logger } from '../base/logger.ts';
import type { TaskSelector } from '../tasks/task-address.ts';
import { selectedMailbox } from '../tasks/task-address.ts';
import type { TaskQuery } from './task-query.ts';
import { listAllTasks, QUERY, TaskInfo } from './task-query.ts';
import type { TaskTree } from './task-tree.ts';
import { taskTreeOf } from './task-tree.ts';

interface TaskLookup extends TaskSelector {
  readonly includeTask?: boolean | undefined;
  readonly includeResult?: boolean | undefined;
  readonly includeHistory?: boolean | undefined;
  readonly explain?: boolean | undefined;
}

/** Implements `Hub.getTask`, `Hub.taskTree` and the lists of tasks. */
export class TaskLookups {
  private readonly broker: UnaryCaller;
  private readonly session: Session;
  private readonly logger: Logger;

  constructor(broker: UnaryCaller, session: Session, logger: Logger) {
    this.broker = broker;
    this.session = session;
    this.logger = logger;
  }

  async get(task: TaskLookup): Promise<TaskInfo | undefined> {
    const mailbox = selectedMailbox(task) ?? '';
    const { includeTask = false, includeResult = false, includeHistory = false } = task;
    const request = {
      taskId: name(task.id, 'id'),
      mailbox,
      includeTask,
      includeResult,
      includeHistory,
      explain: task.explain === true,
    };
    const found = await unless(['not_found'], this.broker.call(Broker.method.getTask, request));
    if (found?.task === undefined) return undefined;
    return new TaskInfo(found.task, found.result, found.record, found.wait, this.session.transfers);
  }

  async tree(task: TaskSelector): Promise<TaskTree | undefined> {
    const mailbox = selectedMailbox(task) ?? '';
    const request = { taskId: name(task.id, 'id'), mailbox };
    return unless(['not_found'], this.broker.call(Broker.method.getTaskTree, request).then(taskTreeOf));
  }

  list(query: TaskQuery, { schedules = false } = {}): AsyncIterableIterator<TaskInfo> {
    checkOptionNames(query, QUERY);
    const missing = (pools: readonly string[]): void =>
      this.logger.warn({ pools }, `some tasks are not listed: ${pools.map(noBrokerMessage).join('; ')}`);
    return listAllTasks(
      (request) => this.broker.call(Broker.method.listTasks, { ...request, schedules }),
      query,
      missing,
      this.session.transfers,
    );
  }
}
