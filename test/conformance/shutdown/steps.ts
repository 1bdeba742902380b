/**
 * The workers' handler with steps. After the point `start`, it runs the step `beside` together with `tool`, and then `last`.
 * `tool` runs the inner steps `first` and `second`, and emits "text" between them. Any error leads to the step `undo`.
 *
 * At `start` and in each step except `tool`, the handler appends the name to a file, and waits until the test opens it. In the
 * task `limited`, `tool` has a timeout of 0.7 grace periods.
 */
import { appendFileSync, readFileSync } from 'node:fs';
import { expect } from '@jest/globals';
import { until } from '../../support/inbox.ts';
import { Pod } from './pod.ts';
import type { WorkerProgram } from './workers.ts';

const STEPS = ['beside', 'first', 'last', 'second'];

/** A pod that runs that handler. */
export class StepsPod extends Pod {
  override start(worker: WorkerProgram, graceS: number): Promise<void> {
    return super.start(worker, graceS, { settings: { STEPS: '1' } });
  }

  /** Publishes a task, and waits until its handler is blocked at all these names. The other names are open. */
  async runUntil(id: string, ...names: string[]): Promise<void> {
    await this.publishBlocked(id, names);
    await until(() => names.every((name) => this.reached(id).includes(name)));
  }

  /** Publishes a task for which all other names are open. */
  publishBlocked(id: string, names: readonly string[]): Promise<void> {
    appendFileSync(`${this.gate}.${id}`, '');
    for (const name of ['start', 'undo', ...STEPS]) if (!names.includes(name)) this.open(id, name);
    return this.publish(id);
  }

  open(id: string, name: string): void {
    appendFileSync(`${this.gate}.${id}.${name}`, '');
  }

  /** Expects that the worker requeues each task after these steps, and that its successor runs only the others. */
  async expectHandedOver(tasks: Record<string, string[]>): Promise<void> {
    expect((await this.exited).stderr).toBe('');
    for (const [id, steps] of Object.entries(tasks)) {
      expect({ id, steps: this.stepsOf(id) }).toEqual({ id, steps });
      await this.expectQueued(id);
    }
    this.startWorker();
    for (const id of Object.keys(tasks)) await this.expectUndisturbed(id);
    this.exited.child.kill('SIGTERM');
    expect((await this.exited).stderr).toBe('');
  }

  async expectUndisturbed(id: string): Promise<void> {
    const events = this.hub.events({ mailbox: 'jobs', id });
    let result: string | undefined;
    for await (const event of events) if (event.kind === 'end') result = event.result.text();
    expect([id, result, events.text, this.stepsOf(id)]).toEqual([id, 'done', 'text', STEPS]);
  }

  private reached(id: string): string[] {
    return readFileSync(`${this.gate}.${id}`, 'utf8').match(/\w+/g) ?? [];
  }

  private stepsOf(id: string): string[] {
    return this.reached(id)
      .filter((name) => name !== 'start')
      .sort();
  }
}
