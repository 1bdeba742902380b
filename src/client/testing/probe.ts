import { systemClock } from '../../std/system.ts';
import type { ClientFrame, ServerFrame, Settlement, Write } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Step } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { StepState } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Task } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { TaskRef } from '../events/event-reader.ts';
import type { Script } from './script.ts';
import { ScriptedWaits } from './scripted-waits.ts';

/** Reads the frames of the workers of one run, shortens the delays in them, and decides when a worker crashes. */
export class Probe {
  readonly root: TaskRef;
  /** The names of the root's steps whose outcomes are stored, by id and in order. */
  readonly endedSteps = new Map<string, string>();
  readonly warnings = new Set<string>();
  readonly subtaskResults: Uint8Array[] = [];
  /** The stack of the root's last failure. */
  stack = '';
  /** The first error of the script. */
  mistake: { readonly error: unknown } | undefined;
  private readonly script: Script;
  private crashAfter: number;
  private readonly tasksByLease = new Map<string, Task>();
  private readonly waitsByTask = new Map<string, ScriptedWaits>();
  private readonly stepsByBatch = new Map<bigint, Step[][]>();

  constructor(root: TaskRef, script: Script, crashAfter = Infinity) {
    this.root = root;
    this.script = script;
    this.crashAfter = crashAfter;
  }

  /** Undefined if no worker has got the task. */
  waitsOf({ mailbox, id }: TaskRef): ScriptedWaits | undefined {
    return this.waitsByTask.get(`${mailbox}\n${id}`);
  }

  isRoot(mailbox: string, id: string): boolean {
    return mailbox === this.root.mailbox && id === this.root.id;
  }

  /** Returns whether the worker must crash instead of getting the frame. */
  receiving(frame: ServerFrame): boolean {
    for (const { lease, task } of frame.delivery) if (task) this.delivered(lease, task);
    for (const { batch, refused } of frame.writeAck) {
      const stored = this.stepsByBatch
        .get(batch)
        ?.filter((_, at) => !refused.some(({ index }) => index === at));
      for (const { id, name, key } of stored?.flat() ?? [])
        this.endedSteps.set(id, key === '' ? `'${name}'` : `'${name}' with the key '${key}'`);
      this.stepsByBatch.delete(batch);
    }
    if (this.endedSteps.size < this.crashAfter) return false;
    this.crashAfter = Infinity;
    return true;
  }

  /** May change the frame. */
  sending(frame: ClientFrame): void {
    try {
      for (const { batch, writes } of frame.write)
        this.stepsByBatch.set(
          batch,
          writes.map((write) => this.writing(write)),
        );
      for (const settlement of frame.settle.flatMap(({ settlements }) => settlements))
        this.settling(settlement);
    } catch (error) {
      this.mistake ??= { error };
    }
  }

  /** Returns the inputs that no wait has got to the script. */
  finish(): void {
    for (const waits of this.waitsByTask.values()) for (const id of waits.unsent.keys()) waits.withdrawn(id);
  }

  private delivered(lease: Uint8Array, task: Task): void {
    const { to, id, parent } = task;
    this.tasksByLease.set(lease.join(), task);
    if (this.waitsOf({ mailbox: to, id })) return;
    const asksRoot = parent
      ? this.isRoot(parent.rootMailbox, parent.rootId) && !parent.detached && !parent.answersQuestions
      : this.isRoot(to, id);
    this.waitsByTask.set(`${to}\n${id}`, new ScriptedWaits(to, asksRoot ? this.script : undefined));
  }

  /** Returns the root's steps that the write ends. */
  private writing({ lease, entries, steps }: Write): Step[] {
    const task = this.tasksByLease.get(lease.join());
    if (!task) return [];
    const waits = this.waitsOf({ mailbox: task.to, id: task.id });
    for (const { entry } of entries) {
      if (entry.case === 'openWait') waits?.opening(entry.value, systemClock.elapsed());
      if (entry.case === 'withdrawWait') waits?.withdrawn(entry.value);
      // A refused answer is no fault of the handler.
      if (entry.case === 'warning' && entry.value.kind !== 'input')
        this.warnings.add(`${task.to}: ${entry.value.kind}: ${entry.value.message}`);
    }
    if (!this.isRoot(task.to, task.id)) return [];
    return steps.filter(
      (step) => step.state !== StepState.DISCARDED && step.retryAfterMs === undefined && !step.subtask,
    );
  }

  private settling({ lease, verdict }: Settlement): void {
    const task = this.tasksByLease.get(lease.join());
    if (!task) return;
    const isRoot = this.isRoot(task.to, task.id);
    if (verdict.case === 'completed' && !isRoot) this.subtaskResults.push(verdict.value.payload);
    if (verdict.case === 'failed') {
      verdict.value.retryAfterMs &&= 1;
      if (isRoot) this.stack = verdict.value.stack;
    }
    if (verdict.case !== 'released') return;
    verdict.value.afterMs &&= 1;
    const { suspension } = verdict.value;
    if (suspension)
      this.waitsOf({ mailbox: task.to, id: task.id })?.suspending(suspension, systemClock.elapsed());
  }
}
