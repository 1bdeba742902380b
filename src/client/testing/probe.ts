import { fail } from 'node:assert';
import type { ClientFrame, ServerFrame, Settlement, Write } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Step, WaitOpened } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { StepState, WaitKind } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Task } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { RunObserver } from '../steps/host.ts';
import { Content } from '../values/content.ts';
import { resultChanges } from './result-changes.ts';
import type { Script } from './script.ts';
import { quoted } from './script.ts';
import { SCRIPTED_ANSWERERS, ScriptedWaits } from './scripted-waits.ts';
import type { Timeline } from './timeline.ts';
import { realClock } from './real-timers.ts';
import type { TaskRef } from '../tasks/task-address.ts';
import type { ReplayWarning } from '../tasks/replay-warning.ts';

/** Reads the frames of the workers of one run, shortens the delays in them, and decides when a worker crashes. */
export class Probe implements RunObserver {
  readonly root: TaskRef;
  readonly scriptedAnswerers = SCRIPTED_ANSWERERS;
  readonly subtaskResults: Uint8Array[] = [];
  /** The stack of the root's last failure. */
  stack = '';
  /** The first error of the script, or the first hold. */
  mistake: { readonly error: unknown } | undefined;
  private readonly script: Script;
  private readonly timeline: Timeline;
  /** The root's last suspension. Its next delivery shows that the suspension is stored. */
  private suspension: { readonly id: string; readonly name: string } | undefined;
  private readonly tasksByLease = new Map<string, Task>();
  private readonly waitsByTask = new Map<string, ScriptedWaits>();
  private readonly stepsByBatch = new Map<bigint, Step[][]>();

  constructor(root: TaskRef, script: Script, timeline: Timeline) {
    this.root = root;
    this.script = script;
    this.timeline = timeline;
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
    for (const { lease, task, result } of frame.delivery) {
      if (task) this.delivered(lease, task);
      const subtask = result && this.timeline.calls.get(result.taskId);
      if (subtask) this.timeline.reached('sub-task', subtask.id, subtask.name);
    }
    for (const { batch, refused } of frame.writeAck) {
      const stored = this.stepsByBatch
        .get(batch)
        ?.filter((_, at) => !refused.some(({ index }) => index === at));
      for (const step of stored?.flat() ?? []) this.timeline.reached('step', step.id, describeStep(step));
      this.stepsByBatch.delete(batch);
    }
    return this.timeline.takeCrash();
  }

  /** May change the frame. */
  sending(frame: ClientFrame): void {
    for (const { id, to, parent } of frame.publish.flatMap(({ tasks }) => tasks))
      if (parent && this.isRoot(parent.mailbox, parent.id))
        this.timeline.called({ kind: 'sub-task', id, name: to, text: `sub-task for ${to}` });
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

  readonly stepReturned: RunObserver['stepReturned'] = (taskId, { name }, returned, stored) => {
    if (taskId !== this.root.id) return;
    for (const text of resultChanges(returned, stored))
      this.timeline.resultChanges.add(`step '${name}': ${text}`);
  };

  keepsWorker(taskId: string, waitIds: readonly string[]): boolean {
    if (taskId !== this.root.id || !this.timeline.briefSleeps) return false;
    return this.waitsOf(this.root)?.keepsWorker(waitIds) ?? false;
  }

  /** Returns the inputs that no wait has got to the script. */
  finish(): void {
    for (const waits of this.waitsByTask.values()) for (const id of waits.unsent.keys()) waits.withdrawn(id);
  }

  private delivered(lease: Uint8Array, task: Task): void {
    const { to, id, parent } = task;
    this.tasksByLease.set(lease.join(), task);
    if (this.suspension && this.isRoot(to, id))
      this.timeline.reached('wait', this.suspension.id, this.suspension.name);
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
      if (entry.case === 'openWait') waits?.opening(entry.value, realClock.elapsed());
      if (entry.case === 'withdrawWait') waits?.withdrawn(entry.value);
      if (entry.case === 'warning') this.warning(task.to, entry.value);
    }
    if (!this.isRoot(task.to, task.id)) return [];
    for (const { entry } of entries) {
      if (entry.case === 'header') this.timeline.version = entry.value.handlerVersion;
      if (entry.case === 'openWait') this.opening(entry.value);
    }
    const ended = steps.filter(
      (step) => step.state !== StepState.DISCARDED && step.retryAfterMs === undefined && !step.subtask,
    );
    for (const step of ended)
      this.timeline.called({
        kind: 'step',
        id: step.id,
        name: step.name,
        text: `step ${describeStep(step)}`,
      });
    return ended;
  }

  private warning(mailbox: string, { kind, message }: ReplayWarning): void {
    // A refused answer is no fault of the handler, and the settlement reports a hold.
    if (kind !== 'input' && kind !== 'held')
      this.timeline.warnings.set(`${mailbox}: ${kind}: ${message}`, kind);
  }

  private opening(wait: WaitOpened): void {
    const { kind, id, question, inputName: name } = wait;
    if (this.timeline.briefSleeps?.has(id)) this.waitsOf(this.root)?.shortenSleep(wait);
    if (kind === WaitKind.ASK)
      this.timeline.called({ kind: 'question', id, name, text: `question ${quoted(new Content(question))}` });
    if (kind === WaitKind.RECEIVE) this.timeline.called({ kind: 'input', id, name, text: `input '${name}'` });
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
    const { suspension, held } = verdict.value;
    if (held !== '') {
      this.timeline.isHeld = true;
      fail(`a task of ${task.to} is held: ${held}`);
    }
    verdict.value.afterMs &&= 1;
    if (!suspension) return;
    if (isRoot) {
      const { idle } = suspension;
      if (idle?.waits.length === 1 && idle.subtasks.length === 0) this.timeline.loneWaits.add(idle.waits[0]!);
      const names = idle?.waits.map((id) => this.timeline.calls.get(id)?.text ?? 'sleep');
      this.suspension = { id: lease.join(), name: names?.join(', ') ?? 'suspend' };
    }
    this.waitsOf({ mailbox: task.to, id: task.id })?.suspending(suspension, realClock.elapsed());
  }
}

function describeStep({ name, key }: Step): string {
  return key === '' ? `'${name}'` : `'${name}' with the key '${key}'`;
}
