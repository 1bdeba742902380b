import { bareName, namespaceOf, qualified } from '../../core/namespace.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import type { HubError } from '../../std/errors.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import type { CancelTasks, TreeMessage } from '../../wire/records/tree-message.ts';
import { readTreeMessage, writeTreeMessage } from '../../wire/records/tree-message.ts';
import { parentOf } from '../owner/tasks/task-fields.ts';
import type { RpcMethod } from '../rpc/method.ts';
import { nothing } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { MailboxLocator, TaskCall, TaskResponse } from '../tasks/task-rpc.ts';
import { Presence, TaskRpc } from '../tasks/task-rpc.ts';
import { withLiveTask } from './live-task.ts';

/** How many tasks of one message are cancelled at a time. */
const CANCEL_SLICE = 500;

const UPDATE_TREE: RpcMethod<TreeMessage, undefined> = {
  name: 'UpdateTree',
  request: {
    write(message) {
      const writer = new ByteWriter(256);
      writeTreeMessage(writer, message);
      return writer.written();
    },
    read: (bytes) => readTreeMessage(bytes).message,
  },
  response: nothing,
};

/** Applies tree messages at the owners of their tasks, wherever placement rules have moved them. */
export class TreeUpdates {
  private readonly clock: Clock;
  private readonly rpc: TaskRpc<TreeMessage, undefined>;

  constructor(router: Router, broker: MailboxLocator) {
    this.clock = router.options.clock;
    this.rpc = new TaskRpc(router, broker, UPDATE_TREE, (call, done) => this.applyLocally(call, done));
  }

  /** Calls `done` when the message has been applied, or with an error if it must be applied again. */
  apply(message: TreeMessage, done: (error: HubError | undefined) => void): void {
    if (message.kind === 'cancel') this.cancel(message, 0, done);
    else this.call(message.root, message, done);
  }

  private cancel(message: CancelTasks, from: number, done: (error: HubError | undefined) => void): void {
    const slice = message.tasks.slice(from, from + CANCEL_SLICE);
    if (slice.length === 0) return done(undefined);
    const namespace = namespaceOf(message.root.mailbox);
    const argument = { ...message, tasks: [] };
    let left = slice.length;
    let failure: HubError | undefined;
    const onResponse = (error: HubError | undefined): void => {
      failure ??= error;
      if (--left > 0) return;
      if (failure) done(failure);
      else this.clock.soon(() => this.cancel(message, from + CANCEL_SLICE, done));
    };
    for (const { mailbox, id } of slice)
      this.call({ mailbox: qualified(namespace, mailbox), id }, argument, onResponse);
  }

  private call(task: TaskName, message: TreeMessage, done: (error: HubError | undefined) => void): void {
    // An imported task may name a root or a descendant that can't exist.
    this.rpc.call(
      task,
      message,
      (error, _response) => done(error?.code === 'invalid' ? undefined : error),
      true,
    );
  }

  private applyLocally(call: TaskCall<TreeMessage>, done: Done<TaskResponse<undefined>>): void {
    const { argument: message } = call;
    if (message.kind === 'ended') for (const { trees } of call.owners) trees.writer.reported(message);
    // An ended task needs no search in other shards, which every descendant of an ended root would repeat.
    const notLive: Done<TaskResponse<undefined>> = (error, response) => {
      if (error) done(error, undefined);
      else done(undefined, response.presence === Presence.ended ? { presence: Presence.here } : response);
    };
    withLiveTask(call, notLive, (owner, slot) => {
      const now = this.clock.now();
      if (message.kind === 'ended') owner.trees.writer.descendantEnded(slot, message, now);
      else {
        // If the id was in use when the sub-task was created, the task with that id is somebody else's.
        const parent = parentOf(owner.state, slot);
        if (parent?.rootId === message.root.id && parent.rootMailbox === bareName(message.root.mailbox))
          owner.tasks.transitions.cancel(slot, message.reason, now);
      }
      owner.settled(() => done(undefined, { presence: Presence.here }));
    });
  }
}
