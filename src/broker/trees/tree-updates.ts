import { bareName, namespaceOf, qualified } from '../../core/namespace.ts';
import { Outcome } from '../../core/shard/state.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import type { HubError } from '../../std/errors.ts';
import { toHubError } from '../../std/errors.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import type { CancelTasks, TaskEnded, TreeMessage } from '../../wire/records/tree-message.ts';
import { ANCESTOR_ERASED, readTreeMessage, writeTreeMessage } from '../../wire/records/tree-message.ts';
import { PendingTransition } from '../owner/log/uncommitted.ts';
import type { Owner } from '../owner/owner.ts';
import { parentOf } from '../owner/base/task-fields.ts';
import { isInTree } from '../owner/base/membership.ts';
import type { ApplyTreeMessage, ResultStatus } from '../owner/trees/tree-messages.ts';
import type { RpcMethod } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { MailboxLocator, TaskCall, TaskResponse } from '../tasks/task-rpc.ts';
import { Presence, TaskRpc } from '../tasks/task-rpc.ts';
import { afterApplied, afterConfirmed, withLiveTask, withTree } from '../tasks/live-task.ts';

/** How many tasks of one message are cancelled at a time. */
const CANCEL_SLICE = 500;

type Applied = Parameters<ApplyTreeMessage>[1];
type Response = TaskResponse<ResultStatus>;

const UPDATE_TREE: RpcMethod<TreeMessage, ResultStatus> = {
  name: 'UpdateTree',
  request: {
    write(message) {
      const writer = new ByteWriter(256);
      writeTreeMessage(writer, message);
      return writer.written();
    },
    read: (bytes) => readTreeMessage(bytes).message,
  },
  response: { write: (status) => Buffer.from(status), read: (bytes) => bytes.toString() as ResultStatus },
};

/** Applies tree messages at the owners of their tasks, wherever placement rules have moved them. */
export class TreeUpdates {
  private readonly clock: Clock;
  private readonly rpc: TaskRpc<TreeMessage, ResultStatus>;

  constructor(router: Router, broker: MailboxLocator) {
    this.clock = router.options.clock;
    this.rpc = new TaskRpc(router, broker, UPDATE_TREE, (call, done) => this.applyLocally(call, done));
  }

  /** Calls `done` when the message has been applied, or with an error if it must be applied again. */
  apply(message: TreeMessage, done: Applied): void {
    if (message.kind === 'cancel') this.cancel(message, 0, done);
    else this.call(message.root, message, done);
  }

  private cancel(message: CancelTasks, from: number, done: Applied): void {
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

  private call(task: TaskName, message: TreeMessage, done: Applied): void {
    const onResponse: Done<Response> = (error, response) =>
      // An imported task may name a root or a descendant that can't exist.
      done(error?.code === 'invalid' ? undefined : error, response?.value);
    this.rpc.call(task, message, onResponse, { isExpected: true });
  }

  private applyLocally(call: TaskCall<TreeMessage>, done: Done<Response>): void {
    const { argument: message } = call;
    if (message.kind === 'ended') for (const { trees } of call.owners) trees.writer.reported(message);
    const found = message.kind === 'ended' ? call.find() : undefined;
    if (found && 'slot' in found && keepsLedgerAfterEnd(found.owner, found.slot)) {
      if (found.owner.log.uncommitted.transition[found.slot] === PendingTransition.none)
        return this.applyTo(found.owner, found.slot, message, done);
      return afterApplied(found.owner, () => this.applyLocally(call, done));
    }
    // An ended task needs no search in other shards, which every descendant of an ended root would repeat.
    const respond = (): void => done(undefined, { presence: Presence.here });
    const notLive: Done<Response> = (error, response) => {
      if (error) done(error, undefined);
      else if (response.presence !== Presence.ended) done(undefined, response);
      else if (found) afterConfirmed(found.owner, respond);
      else respond();
    };
    const use = (owner: Owner, slot: number): void => {
      // The pending transition may be the suspension.
      if (message.kind === 'wake' && owner.log.uncommitted.transition[slot]! > PendingTransition.leasing)
        afterApplied(owner, () => this.applyLocally(call, done));
      else this.applyTo(owner, slot, message, done);
    };
    if (message.kind === 'ended') withTree(call, message.task, notLive, use);
    else if (message.kind === 'await')
      withTree(call, { ...message.parent, mailbox: bareName(message.parent.mailbox) }, notLive, use);
    else withLiveTask(call, notLive, use);
  }

  private applyTo(owner: Owner, slot: number, message: TreeMessage, done: Done<Response>): void {
    const now = this.clock.now();
    if (message.kind === 'ended') owner.trees.writer.descendantEnded(slot, message, now);
    else if (message.kind === 'await') owner.trees.waits.apply(slot, message, now);
    else if (message.kind === 'wake') {
      if (!owner.queues.leaseTable.isLeased(slot)) owner.tasks.waits.continueRun(slot, now);
    } else if (message.kind === 'question') {
      try {
        owner.trees.questions.apply(slot, message, now);
      } catch (error) {
        return owner.settled(() => done(toHubError(error), undefined));
      }
    }
    // If the id was in use when the sub-task was created, the task with that id is somebody else's.
    else if (isInTree(parentOf(owner.state, slot), message)) {
      if (message.reason === ANCESTOR_ERASED) owner.streams.cleanups.eraseAll(slot);
      owner.tasks.transitions.cancel(slot, message.reason, now);
    }
    const value = message.kind === 'ended' ? resultStatus(owner, slot, message) : undefined;
    const respond = (): void => done(undefined, { presence: Presence.here, value });
    if (message.kind === 'cancel') owner.settled(respond);
    // The sender of an answer must not find its question still open.
    else if (message.kind === 'question') afterApplied(owner, respond);
    else afterConfirmed(owner, respond);
  }
}

/** Whether the task has ended or is about to, and a replay may keep its ledger. Any report may show that its tree has steps. */
function keepsLedgerAfterEnd({ queues, log }: Owner, slot: number): boolean {
  return queues.leaseTable.hasEnded(slot) && log.uncommitted.transition[slot] !== PendingTransition.migrating;
}

function resultStatus({ queues, trees }: Owner, root: number, report: TaskEnded): ResultStatus | undefined {
  if (report.outcome === Outcome.succeeded) return undefined;
  const ledger = trees.writer.ledgerOf(root);
  const node = ledger?.find(report.task.mailbox, report.task.id, report.replays ?? 0);
  if (!ledger || !node?.keepsResult || node.isSurvivor) return undefined;
  // The tree may get steps later. Only a request has a private id, and a request also finds the kept result.
  if (!trees.writer.keepsTree(root) && !report.run?.privateId) return undefined;
  return ledger.isCurrent(node) && !queues.leaseTable.hasEnded(root) ? 'provisional' : 'obsolete';
}
