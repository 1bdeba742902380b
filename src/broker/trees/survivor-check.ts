import { z } from 'zod';
import { namespaceOf, qualified } from '../../core/namespace.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { isInTree } from '../owner/base/membership.ts';
import { parentOf } from '../owner/base/task-fields.ts';
import type { RpcMethod } from '../rpc/method.ts';
import { json } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import { withLiveTask } from '../tasks/live-task.ts';
import type { MailboxLocator, TaskResponse } from '../tasks/task-rpc.ts';
import { Presence, TaskRpc } from '../tasks/task-rpc.ts';

const IS_DESCENDANT: RpcMethod<TaskName, boolean> = {
  name: 'IsDescendant',
  request: json('root of a tree', z.object({ mailbox: z.string(), id: z.string() })),
  response: json('answer', z.boolean()),
};

/** Asks the owners of survivors whether they still have those tasks. */
export class SurvivorCheck {
  private readonly clock: Clock;
  private readonly rpc: TaskRpc<TaskName, boolean>;

  constructor(router: Router, broker: MailboxLocator) {
    this.clock = router.options.clock;
    this.rpc = new TaskRpc(router, broker, IS_DESCENDANT, (call, done) =>
      withLiveTask(call, done, ({ state }, slot) => {
        const value = isInTree(parentOf(state, slot), { root: call.argument, replays: Infinity });
        done(undefined, { presence: Presence.here, value });
      }),
    );
  }

  /** Whether any of the tasks, from the index `from` on, is an unfinished descendant of the root. Usually the first one is. */
  check(root: TaskName, tasks: readonly TaskName[], done: Done<boolean>, from = 0): void {
    const task = tasks[from];
    if (!task) return done(undefined, false);
    const onResponse: Done<TaskResponse<boolean>> = (error, response) => {
      // An imported ledger may name a descendant that can't exist.
      if (error && error.code !== 'invalid') done(error, undefined);
      else if (response?.value) done(undefined, true);
      else this.clock.soon(() => this.check(root, tasks, done, from + 1));
    };
    const name = { mailbox: qualified(namespaceOf(root.mailbox), task.mailbox), id: task.id };
    this.rpc.call(name, root, onResponse, { isExpected: true });
  }
}
