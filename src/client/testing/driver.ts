/** Leads one task to its end, as its caller would. */
import { fail } from 'node:assert';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { messageOf, unless } from '../../std/errors.ts';
import type { StreamEvent } from '../tasks/stream-event.ts';
import type { TaskStream } from '../events/task-stream.ts';
import type { Hub } from '../hub/hub.ts';
import type { Payload } from '../tasks/messages.ts';
import type { TaskInfo } from '../queries/task-query.ts';
import type { AppWorker } from './app-worker.ts';
import type { Probe } from './probe.ts';
import { OnBehalfOf, quoted } from './script.ts';
import { realClock } from './real-timers.ts';

const PAUSE_MS = 10;
/** How many lists in a row must show no activity. The end of a sub-task takes a moment to reach its parent. */
const QUIET_LISTS = 4;
/** How long a reply waits for the suspension, which tests the replay, and how long an obstacle must last. */
const PATIENCE_MS = 1000;
/** A task has ended or continued since it was listed. */
const OUTDATED = ['not_found', 'precondition'] as const;

/** Sends the scripted answers, ends sleeps, and restarts the worker. */
export class Driver {
  private readonly hub: Hub;
  private readonly worker: AppWorker;
  private readonly probe: Probe;
  /** When a task last had something to do. */
  private activeAtMs = realClock.elapsed();
  private quietLists = 0;

  constructor(hub: Hub, worker: AppWorker, probe: Probe) {
    this.hub = hub;
    this.worker = worker;
    this.probe = probe;
  }

  /** Returns all events when the task has ended. @throws AssertionError */
  async follow(stream: TaskStream, timeoutMs: number): Promise<StreamEvent[]> {
    const deadlineMs = realClock.elapsed() + timeoutMs;
    const reading = Array.fromAsync(stream);
    for (;;) {
      const events = await Promise.race([reading, sleep(PAUSE_MS)]);
      if (this.probe.mistake) throw this.probe.mistake.error;
      if (events) return events;
      await this.worker.keepRunning();
      const tasks = await this.advance();
      if (realClock.elapsed() > deadlineMs) {
        const lines = tasks.map((task) => `\n  task ${task.id} of ${task.mailbox} is ${task.state}`);
        fail(`the task has not ended within timeoutMs ${timeoutMs}:${lines.join('')}`);
      }
    }
  }

  /** Ends the waits that it can. Returns the unfinished tasks. */
  private async advance(): Promise<TaskInfo[]> {
    const startMs = realClock.elapsed();
    const listed = await Array.fromAsync(
      this.hub.listTasks({ states: ['queued', 'delayed', 'running', 'suspended'] }),
    );
    const tasks = listed.filter(({ mailbox }) => !mailbox.startsWith('reply:'));
    let isActive = await this.hasWork(tasks);
    for (const task of tasks) if ((await this.reply(task)) || (await this.wake(task, false))) isActive = true;
    if (!isActive && ++this.quietLists >= QUIET_LISTS)
      for (const task of tasks.toSorted((a, b) => b.acceptedAtMs - a.acceptedAtMs))
        isActive ||= await this.wake(task, true);
    if (isActive) [this.activeAtMs, this.quietLists] = [realClock.elapsed(), 0];
    else if (this.quietLists >= QUIET_LISTS && startMs - this.activeAtMs > PATIENCE_MS)
      for (const task of tasks) this.checkObstacle(task);
    return tasks;
  }

  private async hasWork(tasks: readonly TaskInfo[]): Promise<boolean> {
    // Only the tree says whether a running handler works, or waits for sub-tasks.
    const tree = await this.hub.taskTree(this.probe.root);
    const waiting = new Set(
      tree?.tasks.filter(({ waitsFor }) => waitsFor === 'subtasks').map(({ id }) => id),
    );
    return tasks.some((task) => {
      if (task.state === 'running') return !waiting.has(task.id);
      // A task that a worker has had is queued or delayed only briefly.
      if (this.probe.waitsOf(task)) return task.state !== 'suspended' && task.waitsFor !== 'sleep';
      return task.state === 'queued' && !lacksWorker(task);
    });
  }

  /** Sends the task's oldest reply when it is due. Returns whether the task had a reply. */
  private async reply(task: TaskInfo): Promise<boolean> {
    const unsent = this.probe.waitsOf(task)?.unsent;
    const [oldest] = unsent ?? [];
    if (!unsent || !oldest) return false;
    const [id, { value, question, inputName, sinceMs }] = oldest;
    if (task.state !== 'suspended' && (id === '' || realClock.elapsed() - sinceMs < PATIENCE_MS)) return true;
    const wait = (await unless(OUTDATED, this.hub.steps(task)))?.findLast((step) => step.id === id);
    if ((id !== '' && wait?.state !== 'waiting') || !unsent.delete(id)) return true;
    const target =
      inputName === '' ? { question: id === '' ? task.question?.number : wait?.number } : { name: inputName };
    const given: unknown = await value;
    const [content, onBehalfOf] = given instanceof OnBehalfOf ? [given.value, given.user] : [given];
    await unless(OUTDATED, this.hub.answer(task, content as Payload, { ...target, onBehalfOf })).catch(
      (error: unknown) =>
        fail(`the broker refuses ${inspect(value)} for ${quoted(question)}: ${messageOf(error)}`),
    );
    return true;
  }

  private async wake(task: TaskInfo, isLastResort: boolean): Promise<boolean> {
    if (task.state !== 'suspended' && task.waitsFor !== 'sleep') return false;
    if (!this.probe.waitsOf(task)?.skipSleep(isLastResort, realClock.elapsed())) return false;
    await unless(OUTDATED, this.hub.wake(task));
    return true;
  }

  private checkObstacle(task: TaskInfo): void {
    // Nobody waits for a task that was only published.
    if (task.requester === '' && !this.probe.isRoot(task.mailbox, task.id)) return;
    if (lacksWorker(task)) fail(`${task.mailbox} has no worker for task ${task.id}`);
    const name = task.question?.inputName;
    if (name) fail(`${task.mailbox} waits for the input '${name}': add a value or AnswerTimeout to inputs`);
  }
}

function lacksWorker({ waitsFor }: TaskInfo): boolean {
  return waitsFor === 'no-worker' || waitsFor === 'type';
}
