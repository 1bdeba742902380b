import { create } from '@bufbuild/protobuf';
import { Broker, GetTaskTreeRequestSchema, TaskState } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { callWithRetries } from '../session/retried-call.ts';
import type { Blocker, ChangeGuard } from './change-guard.ts';
import type { Call } from './order/call.ts';
import type { RunParts } from './run-parts.ts';
import type { Scope } from './scope.ts';

const WITHOUT_RESULT = new Set<TaskState>([
  TaskState.FAILED,
  TaskState.DEAD,
  TaskState.CANCELLED,
  TaskState.EXPIRED,
]);

/**
 * The sub-tasks of earlier runs that have left no journal. The broker knows only whether they have keys. So they only
 * block a new sub-task without a key in the same mailbox, which may be one of them with another payload.
 */
export class EarlierChildren {
  private readonly run: RunParts;
  private readonly changes: ChangeGuard;
  private readonly called = new Set<string>();
  private readonly listed = new Set<string>();
  /** By mailbox and id: whether the sub-task has a key. */
  private readonly uncalled = new Map<string, Map<string, boolean>>();
  /** The mailboxes to which this run has sent a key. As in `DueCalls`, such a loop may skip its other items. */
  private readonly loops = new Set<string>();
  private readonly waiting = new Map<string, Promise<Blocker | undefined>>();
  private lookup: Promise<void> | undefined;

  constructor(run: RunParts, changes: ChangeGuard) {
    this.run = run;
    this.changes = changes;
  }

  /** Call as soon as the id of a sub-task is known. */
  add({ name: mailbox, key }: Call, id: string): void {
    const uncalled = this.uncalled.get(mailbox);
    const before = uncalled?.size;
    this.called.add(id);
    uncalled?.delete(id);
    if (key !== '' && !this.loops.has(mailbox)) {
      this.loops.add(mailbox);
      for (const [other, hasKey] of uncalled ?? []) if (hasKey) uncalled!.delete(other);
    }
    if (uncalled?.size !== before) this.changes.moved();
  }

  /** Whether a sub-task without a key may start. */
  async admits(scope: Scope, call: Call, id: string): Promise<boolean> {
    await (this.lookup ??= this.lookUp());
    call.isKnown ||= this.listed.has(id);
    const uncalled = call.isKnown ? undefined : this.uncalled.get(call.name);
    if (!uncalled?.size) return true;
    const blocker = { id: '', method: call.method, name: call.name, key: '' };
    if (!this.waiting.has(call.name))
      this.waiting.set(
        call.name,
        this.changes
          .until(scope, () => (uncalled.size > 0 ? blocker : undefined))
          .finally(() => this.waiting.delete(call.name)),
      );
    return this.changes.admits(scope, call, await this.waiting.get(call.name));
  }

  private async lookUp(): Promise<void> {
    const { host, deps } = this.run;
    const query = create(GetTaskTreeRequestSchema, { mailbox: host.origin.mailbox, taskId: host.taskId });
    const tree = await callWithRetries(Broker.method.getTaskTree, query, deps).catch(() => {});
    for (const { depth, mailbox, id, state, acceptedAtMs, hasKey } of tree?.tasks ?? []) {
      if (depth !== 1 || acceptedAtMs < host.delivery.acceptedAtMs || WITHOUT_RESULT.has(state)) continue;
      this.listed.add(id);
      if (this.called.has(id) || (hasKey && this.loops.has(mailbox))) continue;
      this.uncalled.set(mailbox, (this.uncalled.get(mailbox) ?? new Map<string, boolean>()).set(id, hasKey));
    }
  }
}
